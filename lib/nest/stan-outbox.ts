import type { OnApplicationBootstrap, OnModuleDestroy } from '@nestjs/common';
import { AsyncResource } from 'node:async_hooks';
import type { Subscription } from 'rxjs';

import { getPublishingSchedule } from '../core/cron/cron-event.js';
import { OutboxScheduler } from '../core/cron/outbox-scheduler.js';
import type { NewSchedule } from '../core/cron/outbox-scheduler.js';
import { NoTransactionError } from '../core/errors/delivery.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { InvalidHeadersError, PayloadTooLargeError } from '../core/errors/publish.js';
import { assertObjectIfSet } from '../core/options/read-options.js';
import { isObject } from '../core/options/rules.js';
import { isEventStore } from '../core/options/server-and-client.js';
import type { DatabaseTime } from '../core/outbox/database-clock.js';
import { OutboxMonitor } from '../core/outbox/outbox-monitor.js';
import { OutboxRelay } from '../core/outbox/relay.js';
import type { StanOutboxOptions } from '../core/payload/headers.js';
import type { StanRecord } from '../core/publishing/outgoing-event.js';
import { assertCancelable } from '../core/publishing/publish-timing.js';
import type { EncodedEvent } from '../core/publishing/publisher.js';
import { describeProblem } from '../core/reports/problems.js';
import type { Problem } from '../core/reports/problems.js';
import type { StanEventStore } from '../core/store/event-store.js';
import { resolveTransaction, trackOutboxCall } from '../core/store/outbox-calls.js';
import { findOutboxIds } from '../core/store/outbox-ids.js';
import type { OutboxIds } from '../core/store/outbox-ids.js';
import type { OutboxSchedules } from '../core/store/outbox-schedules.js';
import type { OutboxCallQueue } from '../core/store/outbox-call-queue.js';
import type { NewOutboxEvent, OutboxStats, OutboxStore } from '../core/store/outbox-store.js';
import { scanTimeoutMs, waitForPrepare, withStoreTimeout } from '../core/store/store-timeout.js';
import { systemClock } from '../core/util/clock.js';
import type { Clock } from '../core/util/clock.js';
import { hideInternals } from '../core/util/hide-internals.js';
import type { ClientStan } from './client-stan.js';
import { checkStoreSetup } from './diagnostics/store-setup.js';
import type { PayloadOf, SubjectOf } from './event-contract.js';
import { SafeLogger } from './log/log.js';
import { assertPattern } from './metadata/handler-metadata.js';

/**
 * The transactional outbox of a service: an event is stored in the app's own transaction, and published if and only if that
 * transaction commits. Provided by `StanModule.forRoot({ store, outbox: true })`.
 * @example
 * ```ts
 * await dataSource.transaction(async (tx) => {
 *   await tx.save(ticket);
 *   await outbox.add(tx, 'ticket:created', { id: ticket.id }, { key: ticket.id });
 * });
 * ```
 * @publicApi
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- without a contract any event is accepted
export class StanOutbox<TEvents extends Record<string, any> = any, Tx = unknown>
  implements OnApplicationBootstrap, OnModuleDestroy
{
  static {
    hideInternals(this.prototype);
  }

  private readonly logger = new SafeLogger(StanOutbox.name);
  /** The last pending call on each transaction. */
  private readonly lastCalls = new WeakMap<
    object,
    { readonly call: Promise<unknown>; readonly queue: OutboxCallQueue }
  >();
  /** The first `add()` may prepare the outbox. In its async context, nestjs-cls would join the app's transaction. */
  private readonly startContext = new AsyncResource(StanOutbox.name);
  private readonly scheduler = new OutboxScheduler({
    now: () => this.now(),
    onNextDueTime: (dueAtMs) => this.clock.stopAt?.(dueAtMs),
    warn: (text) => this.logger.warn(text),
  });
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

  /** @internal */
  constructor(private readonly setup: StanOutboxSetup) {}

  /**
   * Stores an event in the transaction `tx`, to be published after the commit. Takes the options of `emitAsync()`. Events with
   * the same `key` are published in the order of their commits, then of the calls. `delayMs` and `at` work on both brokers.
   * With `cron` and `id`, it saves a schedule that publishes the event at each due time.
   * @returns the event's id: the given one, or a UUID. In a handler with `inbox` or `version`, a rerun gets the same UUID.
   * @throws NoTransactionError (STAN_NO_TRANSACTION), or the error with which a publish rejects invalid input
   * @throws InvalidOptionError (STAN_INVALID_OPTION) in an application context without `outboxRelay`, or for a transaction of
   * a database that no relay reads; with `option` set to `cron` or `timeZone` if that is invalid or ambiguous
   */
  async add<Subject extends SubjectOf<TEvents>>(
    tx: Tx,
    subject: Subject,
    data: PayloadOf<TEvents, Subject> | StanRecord<PayloadOf<TEvents, Subject>>,
    options?: StanOutboxOptions,
  ): Promise<{ readonly id: string }> {
    this.assertEnabled();
    this.assertRelayIsChosen();
    const [added] = await this.store(
      tx,
      this.encode('StanOutbox.add()', subject, data, options).then((event) => [event] as const),
    );
    return { id: added.id };
  }

  /**
   * Like `add()` for many events, in the given order: with one statement on Postgres, and at most four operations on MongoDB. If
   * one event is invalid, none is stored. Schedules take two more.
   * @returns the id of each event
   * @throws the errors of `add()`
   */
  async addMany(tx: Tx, events: readonly StanOutboxEvent<TEvents>[]): Promise<{ readonly id: string }[]> {
    this.assertEnabled();
    this.assertRelayIsChosen();
    const method = 'StanOutbox.addMany()';
    const expected = 'an array of objects with subject, data and optionally options';
    const given: unknown = events;
    if (!Array.isArray(given)) throw new InvalidOptionError('events', expected, given, { owner: method });
    const encodings = Array.from(events, async (event, index) => {
      if (!isObject(event)) throw new InvalidOptionError(`events[${index}]`, 'an object', event, { owner: method });
      // `key` or `delayMs` next to `data` would otherwise be ignored silently.
      const stray = Object.keys(event).find((name) => !['subject', 'data', 'options'].includes(name));
      if (stray !== undefined)
        throw new InvalidOptionError('events', expected, `events[${index}].${stray}`, { owner: method });
      return this.encode(method, event.subject, event.data, event.options);
    });
    const [first, ...rest] = encodings;
    if (first === undefined) return [];
    return (await this.store(tx, Promise.all([first, ...rest]))).map(({ id }) => ({ id }));
  }

  /**
   * Cancels, in the transaction `tx`, the schedule and the delayed event with this `id`. Resolves with false if there is
   * neither: the event has been published or is about to be, or it never existed. An occurrence that is due is still published.
   * @throws NoTransactionError (STAN_NO_TRANSACTION), InvalidSubjectError, InvalidOptionError
   */
  async cancel(tx: Tx, subject: SubjectOf<TEvents>, id: string): Promise<boolean> {
    this.assertEnabled();
    const name = assertPattern(subject);
    assertCancelable(name, id, false);
    assertIndexable(name, 'id', id);
    return this.inCallOrder(tx, async (queue, assertSameTransaction) => {
      const { store } = this.open();
      await this.prepareWrite(tx, name);
      assertSameTransaction(name);
      const wasDelayed = await store.cancel(tx, name, id, queue);
      assertSameTransaction(name);
      const [schedule] = (await store.schedules?.lock(tx, [{ subject: name, id }])) ?? [];
      if (schedule === undefined) return wasDelayed;
      const occurrences = await this.scheduler.getDueOccurrences([schedule], this.now());
      assertSameTransaction(name);
      await store.schedules?.delete(tx, schedule, queue);
      await this.writeEvents(tx, occurrences, queue, () => assertSameTransaction(name));
      return true;
    });
  }

  /**
   * Reads the schedule that `add()` has saved with `cron` and this `id`. Resolves with `undefined` if there is none.
   * @param tx - reads in this transaction, which sees its own changes; by default the committed schedule is read
   * @throws InvalidSubjectError, InvalidOptionError, StoreTimeoutError
   */
  async getSchedule(subject: SubjectOf<TEvents>, id: string, tx?: Tx): Promise<StanSchedule | undefined> {
    this.assertEnabled();
    const name = { subject: assertPattern(subject), id };
    assertCancelable(name.subject, id, false, 'StanOutbox.getSchedule()');
    assertIndexable(name.subject, 'id', id);
    const schedules = this.getSchedules('StanOutbox.getSchedule()');
    const readCommitted = async (): ReturnType<OutboxSchedules['get']> => {
      await this.prepare();
      return withStoreTimeout(({ signal }) => schedules.get(name, { signal }));
    };
    const found = await (tx === undefined
      ? this.startContext.runInAsyncScope(readCommitted)
      : this.inCallOrder(tx, () => this.prepareWrite(tx, name.subject).then(() => schedules.get(name, { tx }))));
    if (found === undefined) return undefined;
    const { expression = '', timeZone = '' } = getPublishingSchedule(found) ?? {};
    return { ...name, cron: expression, timeZone, nextDueAt: new Date(found.dueAtMs) };
  }

  /** Counts the committed events of all instances of the service. Rejects if the database does, or takes over 60 s. */
  async stats(): Promise<OutboxStats> {
    this.assertEnabled();
    await this.prepare();
    return this.startContext.runInAsyncScope(() => this.readStats());
  }

  /** Why events are held up, as of at most five seconds ago. While there are any, `StanHealthIndicator.check()` is `degraded`. */
  problems(): readonly string[] {
    return this.listProblems().map(describeProblem);
  }

  /** The records behind `problems()`. @internal */
  listProblems(): readonly Problem[] {
    return this.opened?.monitor.problems ?? [];
  }

  /** Nest's hook: creates or checks the tables, and starts the relay. */
  async onApplicationBootstrap(): Promise<void> {
    if (!this.isEnabled) return;
    await waitForPrepare(this.prepare(), (text) => this.logger.warn(text));
    const { eventStore, monitor } = this.open();
    checkStoreSetup(eventStore, (text) => this.logger.warn(text));
    if (this.stopping !== undefined || !this.setup.hasRealClient) return;
    this.hasBootstrapped = true;
    this.setup.app.onTransportStart = () => this.startRelay();
    this.startRelay();
    void this.startContext.runInAsyncScope(() => monitor.refresh());
  }

  /** Nest's hook: publishes for at most two more seconds. What is left stays in the outbox for other instances. */
  onModuleDestroy(): Promise<void> {
    this.stopping ??= this.stop();
    return this.stopping;
  }

  /** Whether the option `outbox` is set. @internal */
  get isEnabled(): boolean {
    return this.setup.isEnabled;
  }

  /** For the test harness: waits until the relay is idle, and returns whether it has published since the last call. @internal */
  async flush(): Promise<boolean> {
    const now = this.now();
    await this.opened?.relay.flush();
    await this.stopAtNextSchedule(now);
    const { hasPublished } = this;
    this.hasPublished = false;
    return hasPublished;
  }

  /** Makes delayed events fall due by the clock of a test. @internal */
  followClock(clock: Clock): void {
    this.clock = clock;
    this.getClockAheadMs = () => clock.epochMs() - Date.now();
  }

  /** Makes the test's clock stop for schedules that an earlier app has saved. */
  private async stopAtNextSchedule(afterMs: number): Promise<void> {
    const schedules = this.opened?.store.schedules;
    if (schedules === undefined || this.clock.stopAt === undefined || this.stopping !== undefined) return;
    // The relay reports a database that fails.
    const dueAtMs = await withStoreTimeout(({ signal }) => schedules.findNextDueTime(afterMs, signal)).catch(
      () => undefined,
    );
    if (dueAtMs !== undefined) this.clock.stopAt(dueAtMs);
  }

  private getSchedules(method: string): OutboxSchedules {
    const { store, eventStore } = this.open();
    if (store.schedules !== undefined) return store.schedules;
    const conflict = `has no schedules in its outbox, which ${method} needs; implement OutboxStore.schedules, or use a built-in store`;
    throw new InvalidOptionError('store', 'a store whose outbox has schedules', eventStore, { owner, conflict });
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

  /** Only the app knows whether a script has the service's broker, or whether another process will publish its events. */
  private assertRelayIsChosen(): void {
    if (!this.hasBootstrapped || this.setup.outboxRelay !== undefined || this.hasRelay()) return;
    const conflict =
      'is not set, so this application context runs no relay and adds no events; set it to false to leave them to the running ' +
      "service, or to true if this process has the service's broker and should publish them";
    throw new InvalidOptionError('outboxRelay', 'true or false in an application context', undefined, {
      owner,
      conflict,
    });
  }

  private now(): number {
    return Math.round(this.clock.epochMs() + this.setup.databaseClock.skewMs);
  }

  private assertEnabled(): void {
    if (!this.isEnabled)
      throw new InvalidOptionError('outbox', 'true, in order to use StanOutbox', undefined, {
        owner,
        conflict: 'is off, so StanOutbox cannot be used; set outbox: true and store',
      });
  }

  private async encode(
    method: string,
    pattern: unknown,
    data: unknown,
    options: StanOutboxOptions | undefined,
  ): Promise<AddedEvent> {
    assertObjectIfSet(options, method);
    const { publisher, getMaxDataBytes } = this.setup.client.outboxAccess;
    const event = await publisher.encodeForOutbox(pattern, data, options);
    const { subject, id, key, headerText, payload } = event;
    assertIndexable(subject, 'id', id);
    assertIndexable(subject, 'key', key ?? '');
    const limitBytes = getMaxDataBytes(subject, headerText.length) ?? Infinity;
    if (payload.length > limitBytes) throw new PayloadTooLargeError(subject, payload.length, Math.max(0, limitBytes));
    if (event.cron === undefined) return event;
    this.getSchedules('the option "cron"');
    return { ...event, schedule: await this.scheduler.prepare({ ...event, ttlMs: roundTtl(event.ttlMs) }, event.cron) };
  }

  private store(tx: Tx, encoding: Promise<EncodedEvents>): Promise<EncodedEvents> {
    // It is awaited only after earlier calls, and must not count as unhandled until then.
    encoding.catch(() => undefined);
    const ids = findOutboxIds(tx);
    return this.inCallOrder(tx, async (queue, assertSameTransaction) => {
      const [first, ...rest] = await encoding;
      const encoded = [this.withDefaultId(first, ids), ...rest.map((event) => this.withDefaultId(event, ids))] as const;
      const [{ subject }] = encoded;
      await this.prepareWrite(tx, subject);
      const assertOpen = (): void => assertSameTransaction(subject);
      const schedules = encoded.flatMap(({ schedule }) => schedule ?? []);
      if (schedules.length > 0) await this.saveSchedules(tx, schedules, queue, assertOpen);
      const events = encoded.filter(({ schedule }) => schedule === undefined).map((event) => this.toNewEvent(event));
      await this.writeEvents(tx, events, queue, assertOpen);
      return encoded;
    });
  }

  private async saveSchedules(
    tx: Tx,
    added: readonly NewSchedule[],
    queue: OutboxCallQueue,
    assertOpen: () => void,
  ): Promise<void> {
    const store = this.getSchedules('the option "cron"');
    assertOpen();
    const { schedules, occurrences } = await this.scheduler.planSave(store, tx, added);
    assertOpen();
    await store.save(tx, schedules, queue);
    await this.writeEvents(tx, occurrences, queue, assertOpen);
  }

  private async writeEvents(
    tx: Tx,
    events: readonly NewOutboxEvent[],
    queue: OutboxCallQueue,
    assertOpen: () => void,
  ): Promise<void> {
    const { store, relay } = this.open();
    const write = async (statement: () => Promise<unknown> | undefined): Promise<void> => {
      assertOpen();
      const transaction = await statement();
      if (transaction !== undefined) relay.watch(transaction);
    };
    if (events.length > 1 && store.addMany !== undefined) await write(() => store.addMany?.(tx, events, queue));
    else for (const event of events) await write(() => store.add(tx, event, queue));
    for (const { addedAtMs } of events) this.clock.stopAt?.(addedAtMs);
  }

  /** A derived id depends on the payload, which is encoded after the headers, so it replaces the random one there. */
  private withDefaultId(event: AddedEvent, ids: OutboxIds | undefined): AddedEvent {
    if (ids === undefined || event.hasOwnId) return event;
    const id = ids.next(this.setup.service, event);
    return { ...event, id, headerText: event.headerText.replace(event.id, id) };
  }

  private toNewEvent({ subject, id, key, headerText, payload, atMs, hasDate, ttlMs }: EncodedEvent): NewOutboxEvent {
    const now = this.now();
    // A delay was added to this process's clock, whereas a date is the same on every clock.
    const shiftMs = this.getClockAheadMs() + (hasDate ? 0 : this.setup.databaseClock.skewMs);
    const dueAtMs = atMs === undefined ? undefined : Math.round(atMs + shiftMs);
    return {
      subject,
      id,
      key: dueAtMs === undefined ? key : undefined,
      headerText,
      payload,
      ttlMs: roundTtl(ttlMs),
      addedAtMs: Math.max(dueAtMs ?? 0, now),
      dueAtMs,
    };
  }

  /** Prepares the outbox if the app has not started yet. It uses `tx`, since the pool may have no second connection. */
  private async prepareWrite(tx: Tx, subject: string): Promise<void> {
    const { store } = this.open();
    if (!this.isPrepared) await (store.prepareInTransaction?.(tx, subject) ?? this.prepare());
    if (!this.setup.databaseClock.isSynchronized) await this.synchronizeClock({ tx, subject });
  }

  private async synchronizeClock(within: Parameters<NonNullable<OutboxStore['readClock']>>[0]): Promise<void> {
    const { store } = this.open();
    const readClock = store.readClock?.bind(store, within);
    if (readClock !== undefined) await this.setup.databaseClock.synchronize(readClock);
  }

  private readStats(): Promise<OutboxStats> {
    return withStoreTimeout(({ signal }) => this.open().store.stats(this.now(), signal), { timeoutMs: scanTimeoutMs });
  }

  /**
   * Runs concurrent calls on one transaction one after the other, as in `Promise.all()`. Calls that are queued behind a failed
   * one fail with it: the app is rolling back by then, and their statements could end up in the connection's next transaction.
   */
  private inCallOrder<T>(
    tx: Tx,
    work: (queue: OutboxCallQueue, assertSameTransaction: (subject: string) => void) => Promise<T>,
  ): Promise<T> {
    const store = this.opened?.store;
    const identify = (): unknown => store?.identify?.(tx) ?? resolveTransaction(tx);
    const identity = identify();
    const assertSameTransaction = (subject: string): void => {
      if (identify() !== identity) throw new NoTransactionError(subject, { outboxTx: { received: tx } });
    };
    // A Knex transaction is a function.
    if (!isObject(identity) && typeof identity !== 'function') return work({}, assertSameTransaction);
    const previous = this.lastCalls.get(identity);
    const queue = previous?.queue ?? {};
    const run = (): Promise<T> => work(queue, assertSameTransaction);
    const call = previous === undefined ? run() : previous.call.then(run);
    const forget = (): void => {
      if (this.lastCalls.get(identity)?.call === call) this.lastCalls.delete(identity);
    };
    call.then(forget, forget);
    this.lastCalls.set(identity, { call, queue });
    trackOutboxCall(tx, call, queue);
    return call;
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

  private open(): OpenOutbox {
    this.opened ??= this.startContext.runInAsyncScope(() => this.openStore());
    return this.opened;
  }

  private openStore(): OpenOutbox {
    const { service, client, store: given } = this.setup;
    const eventStore: unknown = typeof given === 'function' ? given() : given;
    if (!isEventStore(eventStore) || eventStore.openOutbox === undefined) {
      const expected = 'a StanEventStore with openOutbox(), such as PostgresEventStore, which the option outbox needs';
      throw new InvalidOptionError('store', expected, eventStore, { owner });
    }
    const name = this.setup.nameOutbox?.(service, eventStore) ?? service;
    const store = eventStore.openOutbox(name, () => this.opened?.relay.onCommit());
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

  private async stop(): Promise<void> {
    this.opened?.monitor.stop();
    await this.opened?.relay.stop();
    this.statusSubscription?.unsubscribe();
  }
}

/**
 * An event for {@link StanOutbox.addMany}: the arguments of `add()`.
 * @publicApi
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- without a contract any event is accepted
export type StanOutboxEvent<TEvents extends Record<string, any> = any> = {
  [Subject in SubjectOf<TEvents>]: {
    readonly subject: Subject;
    readonly data: PayloadOf<TEvents, Subject> | StanRecord<PayloadOf<TEvents, Subject>>;
    readonly options?: StanOutboxOptions | undefined;
  };
}[SubjectOf<TEvents>];

/**
 * A schedule in the outbox, as {@link StanOutbox.getSchedule} returns it.
 * @publicApi
 */
export interface StanSchedule {
  readonly subject: string;
  readonly id: string;
  readonly cron: string;
  readonly timeZone: string;
  /** In the past until the relay has taken that occurrence. */
  readonly nextDueAt: Date;
}

interface AddedEvent extends EncodedEvent {
  /** Set if it has the option `cron`. */
  readonly schedule?: NewSchedule;
}

type EncodedEvents = readonly [AddedEvent, ...AddedEvent[]];

interface StanOutboxSetup {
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

/** Together with the service and the subject, each has to fit into an index entry of Postgres (2704 bytes). */
const maxIndexedBytes = { id: 512, key: 2_048 };

function roundTtl(ttlMs: number | undefined): number | undefined {
  return ttlMs === undefined ? undefined : Math.round(ttlMs);
}

function assertIndexable(subject: string, name: 'id' | 'key', value: string): void {
  const bytes = Buffer.byteLength(value);
  if (bytes > maxIndexedBytes[name])
    throw new InvalidHeadersError(
      subject,
      `"${name}" has ${bytes} bytes, the outbox takes at most ${maxIndexedBytes[name]}`,
    );
  if (value.includes('\0'))
    throw new InvalidHeadersError(subject, `"${name}" contains a NUL character, which the outbox cannot store`);
}
