import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { projectFolder } from './project-folder.js';

/** A nats-server that runs for the shop. */
export interface NatsServer {
  readonly url: string;
  /** Resolves when the server has ended, for any reason. */
  readonly exited: Promise<unknown>;
  stop(): Promise<void>;
}

const startTimeoutMs = 10_000;

/** The nats-server that `npm run server:install` has built, or the first one on the PATH. */
export function findNatsServer(): string | undefined {
  const folders = [join(projectFolder(), '.cache', 'bin'), ...(process.env['PATH']?.split(delimiter) ?? [])];
  const name = process.platform === 'win32' ? 'nats-server.exe' : 'nats-server';
  return folders.map((folder) => join(folder, name)).find((path) => existsSync(path));
}

/**
 * Starts nats-server with JetStream, which begins empty. With port 0 the server picks a free one.
 * @throws Error that says what to install, or contains the server's output
 */
export async function startNatsServer(port: number): Promise<NatsServer> {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-shop-'));
  const binary = findNatsServer() ?? 'nats-server';
  const server = spawn(binary, ['-a', '127.0.0.1', '-p', String(port === 0 ? -1 : port), '-js', '-sd', folder], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const ended = once(server, 'exit').catch(() => undefined);
  // It must not outlive the shop, whichever way that ends.
  const kill = (): void => void server.kill('SIGKILL');
  process.once('exit', kill);
  const stop = async (): Promise<void> => {
    process.off('exit', kill);
    server.kill('SIGTERM');
    if (server.pid !== undefined && server.exitCode === null) await ended;
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  };
  try {
    return { url: `nats://${await untilReady(server)}`, exited: ended, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** Resolves with the address that the server listens on. */
function untilReady(server: ReturnType<typeof spawn>): Promise<string> {
  return new Promise((resolve, reject) => {
    let log = '';
    const fail = (reason: string): void => {
      clearTimeout(timer);
      reject(new Error(`nats-server did not start: ${reason}${log === '' ? '' : `\n${log}`}`));
    };
    const timer = setTimeout(() => fail(`not ready within ${startTimeoutMs} ms`), startTimeoutMs);
    server.once('error', () => fail('not found; run `npm run server:install`, or set NATS_URL'));
    server.once('exit', () => fail('it ended'));
    server.stderr?.setEncoding('utf8').on('data', (text: string) => {
      if (log.length < 10_000) log += text;
      const address = /client connections on (\S+)[^]*Server is ready/.exec(log)?.[1];
      if (address === undefined) return;
      clearTimeout(timer);
      resolve(address);
    });
  });
}
