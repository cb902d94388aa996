import { AsyncResource } from 'node:async_hooks';
import type { Subscription } from 'rxjs';

import { OutboxScheduler } from '../../core/cron/outbox-scheduler.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { isEventStore } from '../../core/options/server-and-client.js';
import type { DatabaseTime } from '../../core/outbox/database-clock.js';
import { OutboxMonitor } from '../../core/outbox/outbox-monitor.js';
import { OutboxRelay } from '../../core/outbox/relay.js';
import type { Problem } from '../../core/reports/problems.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import { resolveTransaction } from '../../core/store/outbox-calls.js';
import { endedMs } from '../../core/store/outbox-schedules.js';
import type { OutboxSchedules } from '../../core/store/outbox-schedules.js';
import type { OutboxStats, OutboxStore } from '../../core/store/outbox-store.js';
import { scanTimeoutMs, waitForPrepare, withStoreTimeout } from '../../core/store/store-timeout.js';
import { systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import type { ClientStan } from '../client-stan.js';
import { checkStoreSetup } from '../diagnostics/store-setup.js';
import { SafeLogger } from '../log/log.js';

/** Opens and prepares the outbox of a service, keeps its time, and runs its relay and its monitor. */
export class OutboxHost {
  readonly scheduler = new OutboxScheduler({
    now: () => this.now(),
    onNextDueTime: (dueAtMs) => this.stopClockAt(dueAtMs),
    warn: (text) => this.logger.warn(text),
  });
  private readonly logger = new SafeLogger('StanOutbox');
  /** The first `add()` may prepare the outbox. In its async context, nestjs-cls would join the app's transaction. */
  private readonly startContext = new AsyncResource('StanOutbox');
  private opened: OpenOutbox | undefined;
  private preparing: Promise<void> | undefined;
  private isPrepared = false;
  /** Stays false with a mock of the client, which never has a relay. */
  private hasBootstrapped = false;
  private statusSubscription: Subscription | undefined;
  private stopping: Promise<void> | undefined;
  private clock = systemClock;
  /** How far `clock` is ahead of the `Date` from which a delay is computed. */
  private getClockAheadMs = (): number => 0;
  private hasPublished = false;

  constructor(readonly setup: OutboxSetup) {}

  get problems(): readonly Problem[] {
    return this.opened?.monitor.problems ?? [];
  }

  /** Whether `prepareInTransaction()` has nothing left to do. */
  get isReady(): boolean {
    return this.isPrepared && this.setup.databaseClock.isSynchronized;
  }

  /** Creates or checks the tables, and starts the relay. */
  async start(): Promise<void> {
    await waitForPrepare(this.prepare(), (text) => this.logger.warn(text));
    const { eventStore, monitor } = this.open();
    checkStoreSetup(eventStore, (text) => this.logger.warn(text));
    if (this.stopping !== undefined || !this.setup.hasRealClient) return;
    this.hasBootstrapped = true;
    this.setup.app.onTransportStart = () => this.startRelay();
    this.startRelay();
    void this.startContext.runInAsyncScope(() => monitor.refresh());
  }

  stop(): Promise<void> {
    this.stopping ??= this.stopOnce();
    return this.stopping;
  }

  /** @throws InvalidOptionError (STAN_INVALID_OPTION) if the store has no outbox */
  open(): OpenOutbox {
    this.opened ??= this.startContext.runInAsyncScope(() => this.openStore());
    return this.opened;
  }

  /** @param user - the method or feature that needs them, for the error */
  getSchedules(user: string): OutboxSchedules {
    return this.open().store.schedules ?? this.rejectStore('OutboxStore.schedules', user);
  }

  /** For a custom store that lacks an optional member. */
  rejectStore(member: string, user: string): never {
    const conflict = `lacks ${member}, which ${user} needs; implement it, or use a built-in store`;
    throw new InvalidOptionError('store', `a store with ${member}`, this.open().eventStore, { owner, conflict });
  }

  /** The transaction that `tx` stands for at this moment. */
  identify(tx: unknown): unknown {
    return this.open().store.identify?.(tx) ?? resolveTransaction(tx);
  }

  /** Prepares the outbox if the app has not started yet. It uses `tx`, since the pool may have no second connection. */
  async prepareInTransaction(tx: unknown, subject: string): Promise<void> {
    const { store } = this.open();
    if (!this.isPrepared) await (store.prepareInTransaction?.(tx, subject) ?? this.prepare());
    if (!this.setup.databaseClock.isSynchronized) await this.synchronizeClock({ tx, subject });
  }

  /** Runs a read outside of the app's transactions. */
  readCommitted<T>(read: (within: { readonly signal: AbortSignal }) => Promise<T>): Promise<T> {
    return this.startContext.runInAsyncScope(async () => {
      await this.prepare();
      return withStoreTimeout(({ signal }) => read({ signal }));
    });
  }

  async getStats(): Promise<OutboxStats> {
    await this.prepare();
    return this.startContext.runInAsyncScope(() => this.readStats());
  }

  /** Only the app knows whether a script has the service's broker, or whether another process will publish its events. */
  assertRelayIsChosen(): void {
    if (!this.hasBootstrapped || this.setup.outboxRelay !== undefined || this.hasRelay()) return;
    const conflict =
      'is not set, so this application context runs no relay and adds no events; set it to false to leave them to the running ' +
      "service, or to true if this process has the service's broker and should publish them";
    throw new InvalidOptionError('outboxRelay', 'true or false in an application context', undefined, {
      owner,
      conflict,
    });
  }

  /** The time by which events become due. Unit: milliseconds since 1970. */
  now(): number {
    return Math.round(this.clock.epochMs() + this.setup.databaseClock.skewMs);
  }

  /** Converts an event's due time to the clock of `now()`. */
  toDueTime(atMs: number, hasDate: boolean): number {
    // A delay was added to this process's clock, whereas a date is the same on every clock.
    return Math.round(atMs + this.getClockAheadMs() + (hasDate ? 0 : this.setup.databaseClock.skewMs));
  }

  /** Makes delayed events fall due by the clock of a test. */
  followClock(clock: Clock): void {
    this.clock = clock;
    this.getClockAheadMs = () => clock.epochMs() - Date.now();
  }

  /** Makes the clock of a test stop when stored work falls due. */
  stopClockAt(dueAtMs: number): void {
    this.clock.stopAt?.(dueAtMs);
  }

  /** For the test harness: waits until the relay is idle, and returns whether it has published since the last call. */
  async flush(): Promise<boolean> {
    const now = this.now();
    await this.opened?.relay.flush();
    await this.stopAtNextSchedule(now);
    const { hasPublished } = this;
    this.hasPublished = false;
    return hasPublished;
  }

  /** Makes the test's clock stop for schedules that an earlier app has saved. */
  private async stopAtNextSchedule(afterMs: number): Promise<void> {
    const schedules = this.opened?.store.schedules;
    if (schedules === undefined || this.clock.stopAt === undefined || this.stopping !== undefined) return;
    // The relay reports a database that fails.
    const dueAtMs = await withStoreTimeout(({ signal }) => schedules.findNextDueTime(afterMs, signal)).catch(
      () => undefined,
    );
    if (dueAtMs !== undefined && dueAtMs < endedMs) this.stopClockAt(dueAtMs);
  }

  private hasRelay(): boolean {
    return this.setup.outboxRelay ?? !this.setup.app.isContext;
  }

  private startRelay(): void {
    if (this.stopping !== undefined || this.statusSubscription !== undefined || !this.hasRelay()) return;
    const { store, relay } = this.open();
    if (store.warning !== undefined) this.logger.warn(store.warning);
    this.statusSubscription = this.setup.client.status.subscribe((status) => relay.setStatus(status));
    this.startContext.runInAsyncScope(() => relay.start());
  }

  private async synchronizeClock(within: Parameters<NonNullable<OutboxStore['readClock']>>[0]): Promise<void> {
    const { store } = this.open();
    const readClock = store.readClock?.bind(store, within);
    if (readClock !== undefined) await this.setup.databaseClock.synchronize(readClock);
  }

  private readStats(): Promise<OutboxStats> {
    return withStoreTimeout(({ signal }) => this.open().store.stats(this.now(), signal), { timeoutMs: scanTimeoutMs });
  }

  private prepare(): Promise<void> {
    this.preparing ??= this.startContext
      .runInAsyncScope(async () => {
        const { eventStore, store } = this.open();
        await eventStore.prepare();
        await store.prepare();
        this.isPrepared = true;
      })
      .catch((error: unknown) => {
        this.preparing = undefined;
        throw error;
      });
    return this.preparing;
  }

  private openStore(): OpenOutbox {
    const { service, client, store: given } = this.setup;
    const eventStore: unknown = typeof given === 'function' ? given() : given;
    if (!isEventStore(eventStore) || eventStore.openOutbox === undefined) {
      const expected = 'a StanEventStore with openOutbox(), such as PostgresEventStore, which the option outbox needs';
      throw new InvalidOptionError('store', expected, eventStore, { owner });
    }
    const name = this.setup.nameOutbox?.(service, eventStore) ?? service;
    const store = eventStore.openOutbox(name, (transaction?: unknown) => this.opened?.relay.onCommit(transaction));
    const { publisher, maxPendingBytes } = client.outboxAccess;
    const relay: OutboxRelay = new OutboxRelay({
      store,
      sweepMs: eventStore.sweepMs,
      // The app's own publishes share the client's buffer.
      maxBytes: Math.min(maxBytesInMemory, Math.ceil(maxPendingBytes / 2)),
      publish: (event, done) => {
        this.hasPublished = true;
        publisher.publishEncoded(event, { settle: done });
      },
      connect: () => client.connect(),
      fireSchedules: (round, limit) => this.scheduler.fire(round, limit),
      now: () => this.now(),
      synchronizeClock: (signal) =>
        this.setup.databaseClock.isSynchronized ? undefined : this.synchronizeClock({ signal }),
      onTrouble: () => void monitor.refresh(),
    });
    const monitor = new OutboxMonitor({
      readStats: async () => {
        await withStoreTimeout(({ signal }) => this.synchronizeClock({ signal }));
        return this.readStats();
      },
      eventClock: this.clock,
      hasRelay: () => this.hasRelay(),
      getFailure: () => relay.failure,
      logger: this.logger,
    });
    return { eventStore, store, relay, monitor };
  }

  private async stopOnce(): Promise<void> {
    this.opened?.monitor.stop();
    await this.opened?.relay.stop();
    this.statusSubscription?.unsubscribe();
  }
}

export interface OutboxSetup {
  readonly isEnabled: boolean;
  readonly service: string;
  readonly store: StanEventStore | (() => StanEventStore) | undefined;
  readonly client: ClientStan;
  /** False if a test has replaced the client with a mock. Events then stay in the store. */
  readonly hasRealClient: boolean;
  readonly outboxRelay: boolean | undefined;
  /** An `AppKind`; see there. */
  readonly app: { readonly isContext: boolean; onTransportStart: (() => void) | undefined };
  readonly databaseClock: DatabaseTime;
  /** Set in the test harness; see `TestEnvironment`. */
  readonly nameOutbox?: ((service: string, store: object) => string) | undefined;
}

interface OpenOutbox {
  readonly eventStore: StanEventStore;
  readonly store: OutboxStore;
  readonly relay: OutboxRelay;
  readonly monitor: OutboxMonitor;
}

const owner = 'StanModule.forRoot()';

const maxBytesInMemory = 8_000_000;
