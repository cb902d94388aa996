import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Logger } from '@nestjs/common';
import { ClientStan, ServerStan } from 'nestjs-stan';
import type { OutboxStore } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { freePort } from '../../support/free-port.js';
import { fresh } from '../../support/fresh.js';
import type { MongoServer } from '../../support/mongodb/use-mongodb.js';
import type { RealServer } from '../../support/real-server.js';
import { TcpProxy } from '../../support/tcp-proxy.js';
import { quietFor, withDeadline } from '../../support/wait.js';
import { createMongoDatabase, createPostgresDatabase, setStreamReadOnly } from './dependencies.js';
import type { Database } from './dependencies.js';

export const roles = ['consumer', 'publisher', 'inbox', 'relay', 'batch'] as const;
export const dependencies = ['stan', 'jetstream', 'postgres', 'mongodb'] as const;
export const faults = [
  'down at the start',
  'silent',
  'accepts and closes',
  'slow',
  'read-only',
  'pool exhausted',
] as const;

export interface Cell {
  readonly role: (typeof roles)[number];
  readonly dependency: (typeof dependencies)[number];
  readonly fault: (typeof faults)[number];
}

export const isBroker = ({ dependency }: Cell) => dependency === 'stan' || dependency === 'jetstream';

/** What health has to mention while the fault stops the work. */
export function expectedCause(cell: Cell): RegExp {
  if (isBroker(cell)) return /connecting|connection|could not connect|broker refuses/;
  return /database|event store|ECONN|no write has finished/;
}

export interface Servers {
  readonly stan: RealServer;
  readonly jetstream: RealServer;
  readonly postgresUrl: string;
  readonly mongo: MongoServer;
}

export interface Timeouts {
  /** The service's options. */
  readonly options: object;
  /** The time within which health has to notice that work has stopped. */
  readonly detectionMs: number;
  /** How long a dependency is slow, or down at the start: longer than three ack waits and the first connect timeout. */
  readonly holdMs: number;
  readonly recoveryMs: number;
}

/** What a cell has observed. Rates are per second, measured at the end of the fault. */
export interface Outcome {
  /** The first health result during the fault that was not `up`, and when it came. */
  readonly alarm: { readonly afterMs: number; readonly health: string } | undefined;
  /** Health and progress in the last seconds of the fault. */
  readonly lastHealth: string;
  readonly wasUpAtTheEnd: boolean;
  readonly wasWorking: boolean;
  /** `undefined` if health was not `up`, with all work done, in time. */
  readonly recoveryMs: number | undefined;
  readonly lost: readonly number[];
  readonly repeatedEffects: number;
  readonly rates: { readonly connections: number; readonly logLines: number; readonly cpuMs: number };
  readonly finalHealth: string;
  readonly log: readonly string[];
}

const tickMs = 500;
const measureMs = 6_000;
const slowMs = 50;

/** Runs a service in its own process, gives it two events a second, and breaks and repairs one of its dependencies. */
export class CellRun {
  private readonly name = fresh('cell').replaceAll('-', '_');
  private readonly broker: RealServer;
  private readonly cleanups: (() => unknown)[] = [];
  private proxy!: TcpProxy;
  private proxyPort = 0;
  private database: Database | undefined;
  private service!: ChildProcess;
  private feed!: (id: number) => Promise<unknown>;
  private lastId = 0;
  /** Events that were acked or committed, so the service must finish them. */
  private readonly accepted = new Set<number>();
  private readonly published = new Set<number>();
  private finished: readonly number[] = [];
  private health = { status: 'down' };
  private cpuMs = 0;
  private readonly log: string[] = [];

  constructor(
    private readonly cell: Cell,
    private readonly servers: Servers,
    private readonly timeouts: Timeouts,
  ) {
    this.broker = cell.dependency === 'stan' ? servers.stan : servers.jetstream;
  }

  async run(): Promise<Outcome> {
    try {
      return await this.observe();
    } catch (cause) {
      throw new Error(`${String(cause)}\nhealth: ${JSON.stringify(this.health)}\n${this.log.slice(-20).join('\n')}`, {
        cause,
      });
    } finally {
      for (const cleanUp of this.cleanups.reverse()) await cleanUp();
    }
  }

  private async observe(): Promise<Outcome> {
    const { detectionMs, holdMs, recoveryMs: recoveryLimitMs } = this.timeouts;
    const isAtStart = this.cell.fault === 'down at the start';
    const isUp = () => this.health.status === 'up';
    await this.setUp();
    if (!isAtStart) await this.proxy.listen(this.proxyPort);
    await this.startService();
    if (
      !isAtStart &&
      (await this.tickUntil(
        120_000,
        () => isUp() && this.finished.length >= 2 && this.findUnfinished().length <= 1,
      )) === undefined
    )
      throw new Error('the service did not get healthy before the fault');

    await this.setFault(true);
    const afterMs = await this.tickUntil(this.cell.fault === 'slow' ? holdMs : detectionMs, () => !isUp());
    const alarm = afterMs === undefined ? undefined : { afterMs, health: JSON.stringify(this.health) };
    if (isAtStart) await this.tickUntil(holdMs, () => false);
    const before = this.readCounters();
    // Events from before the fault may still finish, so only new ones count as work.
    const lastOld = this.lastId;
    const isWorking = () => this.finished.some((id) => id > lastOld);
    const isExplained = () => (isUp() ? isWorking() : expectedCause(this.cell).test(JSON.stringify(this.health)));
    const startMs = performance.now();
    await this.tickUntil(measureMs, () => false);
    if (!isExplained()) await this.tickUntil(detectionMs, isExplained);
    const elapsedMs = performance.now() - startMs;
    const after = this.readCounters();
    const rate = (key: keyof typeof before) => ((after[key] - before[key]) * 1_000) / elapsedMs;
    const [lastHealth, wasUpAtTheEnd, wasWorking] = [JSON.stringify(this.health), isUp(), isWorking()];

    await this.setFault(false);
    // Also an event from after the fault, in case the service has accepted none during it.
    const lastOfFault = this.lastId;
    const isFinished = () => {
      const firstNew = Math.min(...[...this.accepted].filter((id) => id > lastOfFault));
      return firstNew < Infinity && this.findUnfinished().every((id) => id > firstNew);
    };
    const recoveryMs = await this.tickUntil(recoveryLimitMs, () => isUp() && isFinished());
    await this.tickUntil(
      recoveryMs === undefined ? 0 : recoveryLimitMs,
      () => this.findUnfinished().length === 0,
      false,
    );
    return {
      alarm,
      lastHealth,
      wasUpAtTheEnd,
      wasWorking,
      recoveryMs,
      lost: this.findUnfinished(),
      repeatedEffects: this.finished.length - new Set(this.finished).size,
      rates: { connections: rate('connections'), logLines: rate('logLines'), cpuMs: rate('cpuMs') },
      finalHealth: JSON.stringify(this.health),
      log: this.log,
    };
  }

  private async setUp(): Promise<void> {
    const { role, dependency, fault } = this.cell;
    const { name, servers } = this;
    if (dependency === 'mongodb')
      this.database = await createMongoDatabase(fault === 'read-only' ? undefined : servers.mongo, name);
    else if (role !== 'consumer' && role !== 'publisher')
      this.database = await createPostgresDatabase(servers.postgresUrl, name);
    this.cleanups.push(() => this.database?.close());
    this.proxy = new TcpProxy(() => (this.isBrokerFault ? this.broker.port : this.database!.port));
    this.proxyPort = await freePort();
    this.cleanups.push(() => this.proxy.close());
    if (role === 'publisher' || role === 'relay') await this.subscribe();
    if (role === 'publisher') this.feed = async (id) => this.service.send({ emit: id });
    else if (role === 'relay') await this.feedThroughOutbox();
    else this.feedThroughBroker();
  }

  private get isBrokerFault(): boolean {
    return isBroker(this.cell);
  }

  private directConnection(purpose: string) {
    const { url: servers, clusterId } = this.broker;
    const driver = this.cell.dependency === 'stan' ? undefined : jetstream();
    return { servers, clusterId, driver, clientId: fresh(purpose) };
  }

  private async subscribe(): Promise<void> {
    const server = new SilentServer({ ...this.directConnection('observer'), subscription: { durableName: false } });
    this.cleanups.push(() => server.close());
    server.addHandler(this.name, async (id: number) => void this.published.add(id), true);
    await new Promise<void>((resolve, reject) => {
      void server.listen((error) =>
        error === undefined ? resolve() : reject(new Error('the observer did not start', { cause: error })),
      );
    });
  }

  private feedThroughBroker(): void {
    const client = new ClientStan(this.directConnection('feeder'));
    this.cleanups.push(() => client.close());
    this.feed = async (id) => {
      await client.emitAsync(this.name, id, { id: String(id) });
      this.accepted.add(id);
    };
  }

  /** Commits events as another instance would, so that the relay has work even if its own process cannot add any. */
  private async feedThroughOutbox(): Promise<void> {
    const { store } = this.database!;
    const outbox: OutboxStore = store.openOutbox!(this.name, () => undefined);
    await store.prepare();
    await outbox.prepare();
    this.feed = async (id) => {
      const event = { subject: this.name, id: String(id), key: undefined, ttlMs: undefined, dueAtMs: undefined };
      const content = {
        headerText: `stan-headers/1?id=${id}`,
        payload: Buffer.from(String(id)),
        addedAtMs: Date.now(),
      };
      await store.transaction((tx) => outbox.add(tx, { ...event, ...content }));
      this.accepted.add(id);
    };
  }

  private async startService(): Promise<void> {
    const { name, database, broker, isBrokerFault, proxyPort } = this;
    const config = {
      role: this.cell.role,
      name,
      database: { kind: database?.kind ?? 'none', url: database?.urlAt(isBrokerFault ? database.port : proxyPort) },
      options: this.timeouts.options,
    };
    const env = {
      NATS_URL: isBrokerFault ? `nats://127.0.0.1:${proxyPort}` : broker.url,
      NATS_CLUSTER_ID: broker.clusterId,
      NATS_DRIVER: this.cell.dependency === 'stan' ? 'stan' : 'jetstream',
    };
    const stdio = ['ignore', 'ignore', 'pipe', 'ipc'] as const;
    const service = fork(join(import.meta.dirname, 'service.mjs'), [JSON.stringify(config)], {
      env,
      execArgv: [],
      stdio: [...stdio],
    });
    service.stderr!.on('data', (text) => this.log.push(String(text)));
    service.on('error', (error) => this.log.push(String(error)));
    this.service = service;
    const exited = once(service, 'exit');
    this.cleanups.push(() => (service.kill('SIGKILL'), exited));
    await withDeadline(once(service, 'message'), { what: 'the service to load', timeoutMs: 120_000 });
  }

  private async setFault(isOn: boolean): Promise<void> {
    const { proxy, database } = this;
    const { fault } = this.cell;
    if (fault === 'down at the start') {
      if (!isOn) await proxy.listen(this.proxyPort);
    } else if (fault === 'read-only') {
      await (this.isBrokerFault ? setStreamReadOnly(this.broker.url, this.name, isOn) : database!.setReadOnly(isOn));
    } else if (fault === 'pool exhausted') {
      this.service.send(isOn ? 'exhaust' : 'release');
      if (!isOn) await database!.endBlockingOperations();
    } else if (!isOn) proxy.restore();
    else if (fault === 'silent') proxy.swallow();
    else if (fault === 'slow') proxy.delay(slowMs);
    else proxy.refuse();
  }

  /** Adds an event and reads the service's state at each tick. Resolves with the time taken, or `undefined` at the limit. */
  private async tickUntil(limitMs: number, isDone: () => boolean, addsEvents = true): Promise<number | undefined> {
    const startMs = performance.now();
    while (performance.now() - startMs < limitMs) {
      if (addsEvents) await this.feed((this.lastId += 1));
      await quietFor(tickMs);
      await this.readStatus();
      if (isDone()) return performance.now() - startMs;
    }
    return undefined;
  }

  private async readStatus(): Promise<void> {
    const reply = once(this.service, 'message');
    this.service.send('status');
    const [status] = await withDeadline(reply, { what: 'the health check to respond', timeoutMs: 30_000 });
    ({ health: this.health, cpuMs: this.cpuMs } = status);
    this.log.push(...status.log);
    for (const id of status.acked) this.accepted.add(id);
    const { role } = this.cell;
    if (role === 'inbox' || role === 'batch') this.finished = await this.database!.readEffects();
    else this.finished = role === 'consumer' ? status.handled : [...this.published];
  }

  private findUnfinished(): number[] {
    const finished = new Set(this.finished);
    return [...this.accepted].filter((id) => !finished.has(id));
  }

  private readCounters() {
    const { proxy, log, cpuMs } = this;
    return { connections: proxy.acceptedCount, logLines: log.length, cpuMs };
  }
}

class SilentServer extends ServerStan {
  protected override readonly logger = { log() {}, warn() {}, error() {}, debug() {} } as unknown as Logger;
}
