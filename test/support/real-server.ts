import type { ChildProcess } from 'node:child_process';
import { execFileSync, spawn } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { TestRunner } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from './cleanup.js';
import { freePort } from './free-port.js';
import { fresh } from './fresh.js';
import { ServerDatabase, sqlStoreUrl } from './postgres/server-database.js';
import { findStackProgram } from './stack-program.js';
import { reportStartRetry } from './start-retries.js';
import { eventually } from './wait.js';

export type ServerKind = 'stan' | 'jetstream';

export interface RealServerOptions {
  /** @defaultValue 'stan' */
  readonly kind?: ServerKind;
  /** The path of another version of the server, which `upgrade()` replaces. */
  readonly binary?: string | undefined;
  /** Runs nats-server with core NATS only. @defaultValue false */
  readonly withoutJetStream?: boolean;
  /** `given`: configured by `args`. @defaultValue 'file' in a temporary folder, or a database with `TEST_STORE=sql` */
  readonly store?: 'file' | 'memory' | 'given';
  /** @defaultValue a unique name */
  readonly clusterId?: string;
  /** Port for clients; a restart keeps it. @defaultValue a free one */
  readonly port?: number;
  /** Server heartbeats as Go durations (`'5s'`). @defaultValue the server's own: 30s, 10s, 10 */
  readonly heartbeat?: { readonly interval?: string; readonly timeout?: string; readonly failCount?: number };
  /**
   * The log line that signals readiness. A cluster follower never prints the default. @defaultValue 'Streaming Server
   * is ready'
   */
  readonly readyWhen?: string;
  /** Extra server flags. Channels are unlimited unless `-mc` is given. */
  readonly args?: readonly string[];
  /** Lines for which this returns true are left out of the log, since traces are too large to keep. */
  readonly takeLine?: (line: string, server: RealServer) => boolean;
}

/**
 * The state after a restart. `older` restores the backup of `copyFiles()`. `fewer events` restores only the JetStream
 * streams from it, not their consumers.
 */
export type ServerState = 'kept' | 'lost' | 'older' | 'fewer events';

const binaries = {
  stan: { name: 'nats-streaming-server', version: '0.25.6', readyWhen: 'Streaming Server is ready' },
  jetstream: { name: 'nats-server', version: '2.15.4', readyWhen: 'Server is ready' },
} as const;

/** The minor version of nats-streaming-server: 17 for 0.17.0. */
export function stanServerMinor(): number {
  return readVersion('stan').minor;
}

/** The minor version of nats-server: 11 for 2.11.3. */
export function natsServerMinor(): number {
  return readVersion('jetstream').minor;
}

/** How the nats-server of this run delivers delayed events. */
export function natsServerDelaySupport(): 'none' | 'plain' | 'broken' | 'durable' {
  const { minor, patch } = readVersion('jetstream');
  if (minor === 12) return patch < 8 ? 'plain' : 'broken';
  return minor < 12 ? 'none' : 'durable';
}

/** Both numbers are 0 if the server is not installed. */
function readVersion(kind: ServerKind): { minor: number; patch: number } {
  const server = findRealServer(kind);
  const output = server && execFileSync(server, ['--version'], { encoding: 'utf8' });
  const [, minor = 0, patch = 0] = /\d+\.(\d+)\.(\d+)/.exec(output ?? '')?.map(Number) ?? [];
  return { minor, patch };
}

/** The server's binary from `.cache/bin` or the PATH, if any. `TEST_NATS_SERVER` selects another nats-server. */
export function findRealServer(kind: ServerKind = 'stan'): string | undefined {
  const { name } = binaries[kind];
  const chosen = findStackProgram(name) ?? (kind === 'jetstream' ? process.env['TEST_NATS_SERVER'] : undefined);
  return chosen ? resolve(chosen) : findInstalledServer(kind);
}

function findInstalledServer(kind: ServerKind): string | undefined {
  const { name, version } = binaries[kind];
  for (let folder = import.meta.dirname; folder !== dirname(folder); folder = dirname(folder)) {
    // Searches upwards, because the nemesis runs a compiled copy of this file from `.cache`.
    const cached = join(folder, '.cache', 'bin', name);
    if (existsSync(cached)) return cached;
  }
  try {
    const said = execFileSync(name, ['--version'], { encoding: 'utf8', stdio: 'pipe' });
    // Tests compare texts, flags and fields with this version. Another one would fail in confusing ways.
    return said.includes(version) ? name : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Starts a real server on loopback and waits until it serves. In a test it is closed when the test ends, and its log
 * is printed when the test fails; elsewhere the caller closes it.
 * @throws Error when there is no binary, or with the server's log when it does not come up
 */
export async function startRealServer(options: RealServerOptions = {}): Promise<RealServer> {
  const { kind = 'stan' } = options;
  if (process.env['TEST_BROKERS'] === 'embedded-jetstream')
    TestRunner.getCurrentTest()?.context.skip('starts a real server of its own, so it runs in contract-jetstream');
  const binary = options.binary ?? findRealServer(kind);
  if (!binary) throw new Error(`no ${binaries[kind].name}: run \`npm run server:install\` (needs Go)`);
  const server = new RealServer(binary, options, options.port ?? (await freePort()), await freePort());
  cleanUpAfterTest(() => server.close());
  showWhenTestFails(() => server.describeLog());
  await server.start();
  return server;
}

const running = new Set<RealServer>();
process.on('exit', () => {
  for (const server of running) server.killNow();
});

/** A server process that keeps its ports across restarts. */
export class RealServer {
  readonly clusterId: string;
  private readonly kind: ServerKind;
  private binary: string;
  private readonly options: RealServerOptions;
  private readonly folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-server-'));
  private database: ServerDatabase | undefined;
  private clientPort: number;
  private monitoringPort: number;
  private child: ChildProcess | undefined;
  private exited: Promise<void> = Promise.resolve();
  private lines: string[] = [];
  private generation = 0;

  constructor(binary: string, options: RealServerOptions, port: number, monitoringPort: number) {
    this.kind = options.kind ?? 'stan';
    this.binary = binary;
    this.options = options;
    this.clientPort = port;
    this.monitoringPort = monitoringPort;
    // Unique, so that while this server is down its clients cannot connect to another run's server on the same port.
    this.clusterId = options.clusterId ?? fresh('cluster');
  }

  get port(): number {
    return this.clientPort;
  }

  get url(): string {
    return `nats://127.0.0.1:${this.clientPort}`;
  }

  /** Where `/streaming/…` is served. */
  get monitoringUrl(): string {
    return `http://127.0.0.1:${this.monitoringPort}`;
  }

  get pid(): number | undefined {
    return this.child?.pid;
  }

  isRunning(): boolean {
    return this.child !== undefined;
  }

  /** Every line the server has written, oldest first. */
  get log(): readonly string[] {
    return this.lines;
  }

  describeLog(lines = 60): string {
    return [
      `--- ${binaries[this.kind].name} on ${this.clientPort}, last lines`,
      ...this.lines.slice(-lines),
      '---',
    ].join('\n');
  }

  /** Starts the process. If the port is taken, only the first start picks another one. */
  async start(): Promise<void> {
    await this.makeDatabase();
    const isFirstStart = this.generation === 0 && this.options.port === undefined;
    let repairFlags: readonly string[] = [];
    for (let attempt = 1; ; attempt += 1) {
      this.spawn(repairFlags);
      const outcome = await this.cameUp();
      if (outcome === 'ready') return;
      await this.kill();
      if (outcome === 'failed' || attempt === 20) throw new Error(`the server did not start\n${this.describeLog()}`);
      reportStartRetry(binaries[this.kind].name, outcome);
      // SIGKILL can cut a write at a page boundary. The server rejects this flag on two starts in a row.
      repairFlags = outcome === 'store cut short' ? ['--file_truncate_bad_eof'] : [];
      if (outcome !== 'port in use') continue;
      if (isFirstStart) this.clientPort = await freePort();
      this.monitoringPort = await freePort();
    }
  }

  /**
   * Sends SIGTERM and waits for the exit, or kills the server after `killAfterMs`. Resolves with whether it exited by
   * itself.
   */
  async stop({ killAfterMs }: { readonly killAfterMs?: number } = {}): Promise<boolean> {
    const child = this.child;
    const kill = killAfterMs === undefined ? undefined : setTimeout(() => child?.kill('SIGKILL'), killAfterMs);
    await this.signalAndWait('SIGTERM').finally(() => clearTimeout(kill));
    return child?.signalCode !== 'SIGKILL';
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    await this.signalAndWait('SIGKILL');
  }

  /**
   * Sends SIGSTOP, which leaves the sockets open. Waits until every thread has stopped, since the server keeps
   * responding until then.
   */
  async freeze(): Promise<void> {
    this.child?.kill('SIGSTOP');
    await eventually(() => this.standsStill(), { what: 'the server to freeze', intervalMs: 1 });
  }

  /** Makes the next start use the current version, even if this run has selected an older one. */
  upgrade(): void {
    this.binary = findInstalledServer(this.kind) ?? this.binary;
  }

  /** Resumes a frozen server. */
  thaw(): void {
    this.child?.kill('SIGCONT');
  }

  /** Kills it if it is running, optionally drops its state, and restarts it on the same port. */
  async restart({ state = 'kept' }: { state?: ServerState } = {}): Promise<void> {
    // A graceful stop flushes the consumer positions.
    await (state === 'fewer events' ? this.stop() : this.kill());
    if (state === 'fewer events') this.setStreamsBack();
    else if (state !== 'kept') await this.forget();
    if (state === 'older') cpSync(join(this.folder, 'copy'), join(this.folder, 'store'), { recursive: true });
    await this.start();
  }

  /** Stops it to take the backup that `restart({ state: 'older' })` restores. */
  async copyFiles(): Promise<void> {
    await this.stop();
    cpSync(join(this.folder, 'store'), join(this.folder, 'copy'), { recursive: true });
    await this.start();
  }

  private setStreamsBack(): void {
    const streams = join('jetstream', '$G', 'streams');
    for (const name of readdirSync(join(this.folder, 'copy', streams))) {
      const events = join(streams, name, 'msgs');
      rmSync(join(this.folder, 'store', events), { recursive: true });
      cpSync(join(this.folder, 'copy', events), join(this.folder, 'store', events), { recursive: true });
    }
  }

  /** Kills it and removes its files. Idempotent. */
  async close(): Promise<void> {
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
    await this.database?.drop();
  }

  /** Synchronous, for exit handlers. */
  killNow(): void {
    this.child?.kill('SIGKILL');
    rmSync(this.folder, { recursive: true, force: true });
  }

  private async makeDatabase(): Promise<void> {
    const url = sqlStoreUrl();
    const { store = 'file' } = this.options;
    if (url === undefined || this.kind !== 'stan' || store !== 'file') return;
    this.database ??= await ServerDatabase.create(url);
  }

  private async forget(): Promise<void> {
    rmSync(join(this.folder, 'store'), { recursive: true, force: true });
    await this.database?.clear();
  }

  private standsStill(): boolean {
    const threads = `/proc/${this.pid ?? 0}/task`;
    // Only Linux exposes the thread states.
    if (!existsSync(threads)) return true;
    return readdirSync(threads).every((thread) =>
      / T [^)]*$/.test(readFileSync(join(threads, thread, 'stat'), 'utf8')),
    );
  }

  private spawn(extraFlags: readonly string[]): void {
    this.generation += 1;
    const child = spawn(this.binary, [...this.flags(), ...extraFlags], { stdio: ['ignore', 'pipe', 'pipe'] });
    this.lines.push(`--- process ${this.generation}, pid ${child.pid ?? 0}`);
    this.child = child;
    running.add(this);
    const { takeLine } = this.options;
    collectLines(child, (line) => {
      if (!takeLine?.(line, this)) this.lines.push(line);
    });
    this.exited = new Promise((resolve) => {
      const gone = () => {
        if (this.child === child) {
          this.child = undefined;
          running.delete(this);
        }
        resolve();
      };
      child.once('exit', gone);
      child.once('error', gone);
    });
  }

  private flags(): string[] {
    if (this.kind === 'jetstream') return this.jetStreamFlags();
    const { store = 'file', heartbeat = {}, args = [] } = this.options;
    const flags = ['-a', '127.0.0.1', '-p', String(this.clientPort), '-m', String(this.monitoringPort)];
    flags.push('-cid', this.clusterId);
    if (this.database) flags.push(...this.database.flags);
    else if (store === 'file') flags.push('-st', 'FILE', '--dir', join(this.folder, 'store'));
    if (!args.includes('-mc')) flags.push('-mc', '0');
    if (heartbeat.interval) flags.push('-hbi', heartbeat.interval);
    if (heartbeat.timeout) flags.push('-hbt', heartbeat.timeout);
    if (heartbeat.failCount) flags.push('-hbf', String(heartbeat.failCount));
    return [...flags, ...args];
  }

  private jetStreamFlags(): string[] {
    const { args = [], withoutJetStream = false } = this.options;
    const ports = ['-a', '127.0.0.1', '-p', String(this.clientPort), '-m', String(this.monitoringPort)];
    if (withoutJetStream) return [...ports, ...args];
    return [...ports, '-js', '-sd', join(this.folder, 'store'), ...args];
  }

  private async cameUp(): Promise<'ready' | 'port in use' | 'store cut short' | 'failed'> {
    const from = this.lines.length - 1;
    const said = (text: string) => this.lines.slice(from).some((line) => line.includes(text));
    try {
      return await eventually(
        () => {
          if (said('address already in use')) return 'port in use';
          if (said(this.options.readyWhen ?? binaries[this.kind].readyWhen)) return 'ready';
          if (this.isRunning()) return false;
          return this.kind === 'stan' && said('unexpected EOF') ? 'store cut short' : 'failed';
        },
        { what: 'the server to be ready', timeoutMs: 20_000, intervalMs: 5 },
      );
    } catch {
      return 'failed';
    }
  }

  private async signalAndWait(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.child?.kill('SIGCONT');
    this.child?.kill(signal);
    await this.exited;
  }
}

function collectLines(child: ChildProcess, onLine: (line: string) => void): void {
  for (const stream of [child.stdout, child.stderr]) {
    let rest = '';
    stream?.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = (rest + chunk).split('\n');
      rest = lines.pop() ?? '';
      lines.forEach(onLine);
    });
  }
}
