import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from '../../support/cleanup.js';
import { createDataDirectory } from '../../support/postgres/data-directory.js';
import { eventually, withDeadline } from '../../support/wait.js';
import { programs } from './test-shop.js';

/** The shop as a user runs it in a terminal. */
export interface RunningShop {
  /** The URL of the page. */
  readonly url: string;
  readonly pid: number;
  /** Everything printed so far. */
  printed(): string;
  signal(signal: NodeJS.Signals): void;
  /** The exit code, once the process has ended. */
  ended(): Promise<number | null>;
  /** Stops it and removes its folder. */
  remove(): Promise<void>;
}

/**
 * Runs what `npm start` runs, on free ports and with its own data folder. It is cleaned up when the test ends; outside
 * a test the caller must do that. `env` can point it at existing servers.
 */
export async function startShopProcess(
  args: readonly string[] = [],
  env: Readonly<Record<string, string>> = {},
): Promise<RunningShop> {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-shop-'));
  // Under root, Postgres runs as another user.
  await chmod(folder, 0o755);
  // The tutorial starts without a data directory.
  await createDataDirectory(join(folder, 'postgres'));
  const child = spawn(process.execPath, [join(programs, 'playground', 'main.js'), '--port', '0', ...args], {
    env: { ...process.env, DATA_DIR: folder, NATS_URL: '', DATABASE_URL: '', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const exited = new Promise<number | null>((resolve) => child.once('exit', resolve));
  const remove = async () => {
    child.kill('SIGINT');
    await withDeadline(exited, { what: 'the shop to stop', timeoutMs: 30_000 }).finally(() => child.kill('SIGKILL'));
    await rm(folder, { recursive: true, force: true, maxRetries: 20 });
  };
  cleanUpAfterTest(remove);
  const printed = collect(child);
  showWhenTestFails(printed);
  // Waits for the last line of the banner, since its lines can arrive one at a time.
  const findUrl = () => /page +(http:\S+)[^]*Ctrl-C stops everything/.exec(printed())?.[1];
  // The error below has the output, which explains more than a timeout does.
  await eventually(() => findUrl() !== undefined || child.exitCode !== null, { timeoutMs: 110_000 }).catch(() => false);
  const url = findUrl();
  if (url === undefined)
    throw new Error(`the shop did not start (exit code ${String(child.exitCode)}):\n${printed().slice(-2_000)}`);
  const ended = () => withDeadline(exited, { what: 'the shop to exit', timeoutMs: 30_000 });
  return { url, pid: child.pid ?? 0, printed, signal: (signal) => void child.kill(signal), ended, remove };
}

/** Sends a request through the page's gateway, and expects it to succeed. */
export async function ask<T>(shop: RunningShop, method: string, path: string, body?: object): Promise<T> {
  const response = await fetch(`${shop.url}/api/${path}`, {
    method,
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  });
  expect(response.ok, `${method} ${path}: ${response.status}`).toBe(true);
  return (await response.json()) as T;
}

function collect(child: ChildProcess): () => string {
  let text = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
  }
  return () => text;
}
