import { spawn } from 'node:child_process';
import { cpSync, mkdtempSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { versionAbove } from '../../lib/core/errors/installed-version.js';
import type { BrokerRow } from './brokers.js';
import { cleanUpAfterTest, showWhenTestFails } from './cleanup.js';
import { bundleProgram } from './processes/bundle.js';
import { eventually, withDeadline } from './wait.js';

export interface ServiceProcessOptions {
  readonly url: string;
  readonly clusterId: string;
  /** Selects the driver. @defaultValue 'real' */
  readonly broker?: BrokerRow['name'];
  readonly clientId: string;
  readonly subject: string;
  readonly group: string;
  /** How long each handler runs, in milliseconds. @defaultValue 5 */
  readonly workMs?: number;
  readonly subscription?: Record<string, unknown>;
  /** Distributes events over this many lanes by id. */
  readonly laneCount?: number;
  /** In each process, the first run of every nth event fails. */
  readonly failEvery?: number;
  /** Events are `{ id, expiresAt }`, and are handled when that time has come. */
  readonly waitsUntilDue?: boolean;
  /** Handlers begin their work only when the process gets SIGTERM. */
  readonly waitsForSigterm?: boolean;
  /** Starts an HTTP app with `StanModule.forRoot()` and `startService()`, instead of a microservice. */
  readonly usesModule?: boolean;
}

/** A handler has started, finished or failed, in wall time. */
export interface HandlerReport {
  readonly started?: number;
  readonly done?: number;
  readonly failed?: number;
  readonly atMs: number;
  /** With `waitsUntilDue`. */
  readonly lateMs?: number;
  /** With `waitsForSigterm`: Nest has called the controller's `onModuleDestroy()`. */
  readonly destroyed?: true;
}

/** A Nest service in a process of its own. */
export interface ServiceProcess {
  readonly nestVersion: string | undefined;
  /** Events whose handler has begun, in order. */
  readonly started: readonly number[];
  /** Events whose handler has finished, in order. */
  readonly done: readonly number[];
  /** All reports, with their times. */
  readonly facts: readonly HandlerReport[];
  /** All its output, including the log. */
  readonly output: string;
  kill(signal: NodeJS.Signals): void;
  /** Triggers `app.close()`, after which the process must exit by itself. */
  close(): void;
  /** How it ended: its exit code or the signal. */
  ended(): Promise<number | NodeJS.Signals>;
}

let preparedProgram: Promise<string> | undefined;

/** Starts the service from the built package (`npm run build` first) and waits until it listens. */
export async function startServiceProcess(options: ServiceProcessOptions): Promise<ServiceProcess> {
  const program = await (preparedProgram ??= prepareProgram());
  const child = spawn(process.execPath, [program, JSON.stringify(options)], { stdio: ['pipe', 'pipe', 'pipe'] });
  const output: string[] = [];
  const [started, done]: [number[], number[]] = [[], []];
  const facts: HandlerReport[] = [];
  let isReady = false;
  let nestUrl = '';
  let rest = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => output.push(text));
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) {
      output.push(line);
      // Nest's warnings go to stdout as well.
      if (!line.startsWith('{')) continue;
      const fact = JSON.parse(line) as HandlerReport & { readonly ready?: true; readonly nestUrl?: string };
      isReady ||= fact.ready === true;
      nestUrl = fact.nestUrl ?? nestUrl;
      if (fact.ready !== true) facts.push(fact);
      if (fact.started !== undefined) started.push(fact.started);
      if (fact.done !== undefined) done.push(fact.done);
    }
  });
  const exit = new Promise<number | NodeJS.Signals>((resolve) => {
    child.once('close', (code, signal) => resolve(signal ?? code ?? -1));
  });
  const describe = () => [`--- ${options.clientId}`, ...output.slice(-40), '---'].join('\n');
  // A process that has given up reconnecting has already exited.
  child.stdin.on('error', () => undefined);
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  showWhenTestFails(describe);
  await eventually(
    () => {
      if (isReady || child.exitCode === null) return isReady;
      throw new Error(`it ended with ${child.exitCode}\n${describe()}`);
    },
    { what: `${options.clientId} to listen`, timeoutMs: 90_000 },
  );
  return {
    nestVersion: versionAbove(dirname(fileURLToPath(nestUrl)), '@nestjs/microservices'),
    started,
    done,
    facts,
    get output() {
      return output.join('\n');
    },
    kill: (signal) => void child.kill(signal),
    close: () => void child.stdin.write('close\n'),
    ended: () => withDeadline(exit, { what: `${options.clientId} to exit`, timeoutMs: 20_000 }),
  };
}

/** If scripts/test-versions.mjs has installed other packages, the program and the build are copied to where Node finds them. */
async function prepareProgram(): Promise<string> {
  const root = join(import.meta.dirname, '..', '..');
  const program = 'test/support/processes/consumer.mjs';
  const otherVersions = process.env['TEST_DEPENDENCIES'];
  if (otherVersions === undefined) return bundleProgram(join(root, program));
  const copy = mkdtempSync(join(otherVersions, 'service-'));
  for (const path of ['package.json', 'dist/lib', program])
    cpSync(join(root, path), join(copy, path), { recursive: true });
  return join(copy, program);
}
