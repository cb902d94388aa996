import { execFileSync, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { MongoClient } from 'mongodb';
import type { Db } from 'mongodb';
import { afterAll, beforeAll, describe } from 'vitest';
import { freePort } from '../free-port.js';
import { fresh } from '../fresh.js';
import { findStackProgram } from '../stack-program.js';
import { retryStart } from '../start-retries.js';
import { eventually } from '../wait.js';

/** Declares a suite that needs a `mongod`. Without one it is shown as skipped; with `CI=true` that is an error. */
export function describeWithMongo(title: string, suite: () => void): void {
  if (findMongod() !== undefined) return void describe(title, suite);
  const reason = 'no mongod here, see `npm run server:install`';
  if (process.env['CI'] === 'true') throw new Error(`${title}: ${reason}`);
  describe.skip(`${title} (skipped: ${reason})`, suite);
}

export interface UsedMongo {
  readonly server: MongoServer;
  readonly client: MongoClient;
  /** A database name that no other test uses. */
  database(): string;
}

/** Starts a `mongod` for the suite that calls this at its top, and stops it after it. */
export function useMongo(): UsedMongo {
  let server: MongoServer | undefined;
  let client: MongoClient | undefined;
  beforeAll(async () => {
    server = await MongoServer.start();
    client = await new MongoClient(server.url).connect();
  });
  afterAll(async () => {
    await client?.close();
    await server?.close();
  });
  return {
    get server() {
      if (server === undefined) throw new Error('mongod is started in beforeAll: use it inside of a test');
      return server;
    },
    get client() {
      if (client === undefined) throw new Error('mongod is started in beforeAll: use it inside of a test');
      return client;
    },
    database: () => fresh('db'),
  };
}

/** From `.cache/mongodb`, where `npm run server:install` puts it, or the PATH. */
export function findMongod(): string | undefined {
  const chosen = findStackProgram('mongod');
  if (chosen) return chosen;
  for (let folder = import.meta.dirname; folder !== dirname(folder); folder = dirname(folder)) {
    const cached = join(folder, '.cache', 'mongodb', 'bin', 'mongod');
    if (existsSync(cached)) return cached;
  }
  try {
    execFileSync('mongod', ['--version'], { stdio: 'ignore' });
    return 'mongod';
  } catch {
    return undefined;
  }
}

const running = new Set<MongoServer>();
process.on('exit', () => {
  for (const server of running) server.killNow();
});

export interface MongoServerOptions {
  /** `standalone` and `notInitiated` do not support transactions. @defaultValue 'primary' */
  readonly as?: 'primary' | 'standalone' | 'notInitiated';
  readonly args?: readonly string[];
}

/** A `mongod` in a temporary folder, by default a replica set of one; a restart keeps its port and its data. */
export class MongoServer {
  private readonly folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-mongodb-'));
  private child: ChildProcess | undefined;
  private log = '';

  private constructor(
    private readonly options: MongoServerOptions,
    readonly port: number,
  ) {}

  static async start(options: MongoServerOptions = {}): Promise<MongoServer> {
    return retryStart('mongod', async () => {
      const server = new MongoServer(options, await freePort());
      try {
        await server.start();
        if (options.as === undefined || options.as === 'primary') await server.initiate();
        return server;
      } catch (error) {
        await server.close();
        throw error;
      }
    });
  }

  get url(): string {
    return `mongodb://127.0.0.1:${this.port}/`;
  }

  async start(): Promise<void> {
    const binary = findMongod();
    if (binary === undefined) throw new Error('no mongod: run `npm run server:install`');
    const { as, args = [] } = this.options;
    const flags = [
      ...['--port', String(this.port), '--bind_ip', '127.0.0.1', '--nounixsocket', '--dbpath', this.folder],
      ...['--wiredTigerCacheSizeGB', '0.25', '--setParameter', 'diagnosticDataCollectionEnabled=false'],
      ...(as === 'standalone' ? [] : ['--replSet', 'rs0']),
    ];
    const child = spawn(binary, [...flags, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    this.child = child;
    running.add(this);
    const isReady = new Promise<void>((resolve, reject) => {
      child.stdout.on('data', (text: Buffer) => {
        this.log = `${this.log}${String(text)}`.slice(-20_000);
        if (this.log.includes('Waiting for connections')) resolve();
      });
      child.once('exit', (code) => reject(new Error(`mongod ended with ${String(code)}\n${this.log}`)));
    });
    this.log = '';
    await isReady;
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(): Promise<void> {
    const { child } = this;
    if (child === undefined) return;
    this.child = undefined;
    running.delete(this);
    const isGone = child.exitCode !== null || child.signalCode !== null ? undefined : once(child, 'exit');
    child.kill('SIGKILL');
    await isGone;
  }

  /** Kills it if it is running and starts it again. Resolves once it accepts writes. */
  async restart(): Promise<void> {
    await this.kill();
    await this.start();
    await this.becomePrimary(async () => undefined);
  }

  /** Kills it and removes its files. Idempotent. */
  async close(): Promise<void> {
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Synchronous, for exit handlers. */
  killNow(): void {
    this.child?.kill('SIGKILL');
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** Initiates a single-node replica set. */
  private async initiate(): Promise<void> {
    const members = [{ _id: 0, host: `127.0.0.1:${this.port}` }];
    await this.becomePrimary((admin) => admin.command({ replSetInitiate: { _id: 'rs0', members } }));
  }

  private async becomePrimary(prepare: (admin: Db) => Promise<unknown>): Promise<void> {
    const client = await new MongoClient(`${this.url}?directConnection=true`).connect();
    try {
      const admin = client.db('admin');
      await prepare(admin);
      await eventually(async () => (await admin.command({ hello: 1 }))['isWritablePrimary'] === true, {
        what: 'the replica set to have a primary',
        timeoutMs: 60_000,
      });
    } finally {
      await client.close();
    }
  }
}
