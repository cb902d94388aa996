import { spawn } from 'node:child_process';
import type { SpawnOptions } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cleanUpAfterTest, showWhenTestFails } from '../../support/cleanup.js';
import { freePort } from '../../support/free-port.js';
import { findRealServer } from '../../support/real-server.js';
import { eventually, withDeadline } from '../../support/wait.js';

interface Started {
  output(): string;
  kill(signal: NodeJS.Signals): void;
  /** Its exit code or signal. Fails after the Kubernetes grace period. */
  ended(): Promise<number | NodeJS.Signals | null>;
}

/** Starts a process that is killed after the test. Its output is printed if the test fails. */
export function startProcess(program: string, args: readonly string[], options: SpawnOptions = {}): Started {
  const child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  const exit = new Promise<number | NodeJS.Signals | null>((resolve) => {
    child.once('close', (code, signal) => resolve(signal ?? code));
  });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  showWhenTestFails(() => `--- ${program} ${args.join(' ')}\n${output}`);
  return {
    output: () => output,
    kill: (signal) => void child.kill(signal),
    ended: () => withDeadline(exit, { what: `${args.join(' ')} to exit`, timeoutMs: 30_000 }),
  };
}

/** Starts the real server with these arguments, on free ports and in a temporary folder. */
export async function startServer(args: readonly string[], others: Readonly<Record<string, string>> = {}) {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-infra-'));
  cleanUpAfterTest(() => rm(folder, { recursive: true, force: true }));
  const [port, monitoringPort] = [await freePort(), await freePort()];
  const own: Readonly<Record<string, string>> = {
    '-p': `${port}`,
    '-m': `${monitoringPort}`,
    '--dir': join(folder, 'stan'),
    '--cluster_log_path': join(folder, 'raft'),
    ...others,
  };
  const local = args.map((word, index) => own[args[index - 1] ?? ''] ?? word);
  const server = startProcess(findRealServer() ?? '', [...local, '-a', '127.0.0.1']);
  const ask = async (page: string): Promise<unknown> => {
    const response = await fetch(`http://127.0.0.1:${monitoringPort}/streaming/${page}`);
    return response.json();
  };
  await eventually(() => ask('serverz'), { what: 'the server to be ready' });
  return { ...server, ask, monitoringPort, url: `nats://127.0.0.1:${port}` };
}
