import type { NewSchedule } from '../../core/cron/outbox-scheduler.js';
import { NoTransactionError } from '../../core/errors/delivery.js';
import { ignoreRejection } from '../../core/errors/describe.js';
import { isObject } from '../../core/options/rules.js';
import type { EncodedEvent } from '../../core/publishing/publisher.js';
import type { OutboxCallQueue } from '../../core/store/outbox-call-queue.js';
import { trackOutboxCall } from '../../core/store/outbox-calls.js';
import { findOutboxIds } from '../../core/store/outbox-ids.js';
import type { OutboxIds } from '../../core/store/outbox-ids.js';
import { endedMs } from '../../core/store/outbox-schedules.js';
import type { NewOutboxEvent } from '../../core/store/outbox-store.js';
import { isPromise } from '../../core/util/is-promise.js';
import type { OutboxHost } from './outbox-host.js';

/** Runs one call of `StanOutbox` in a transaction of the app, after the earlier calls on that transaction. */
export class OutboxWriter {
  /** The transaction that `tx` stood for when the call was made. */
  private readonly identity: unknown;
  private queue: OutboxCallQueue = {};

  constructor(
    private readonly host: OutboxHost,
    private readonly tx: unknown,
  ) {
    this.identity = host.identify(tx);
  }

  /** Stores the events and schedules once they are encoded, and resolves with their final ids. */
  add(encodings: readonly [Encoding, ...Encoding[]]): Promise<AddedEvents> {
    const { host, tx } = this;
    // eslint-disable-next-line @typescript-eslint/await-thenable -- only some of them may be promises
    const pending = encodings.some(isPromise) ? Promise.all(encodings) : undefined;
    // It is awaited only after earlier calls, and must not count as unhandled until then.
    if (pending !== undefined) ignoreRejection(pending);
    const ids = findOutboxIds(tx);
    return this.inCallOrder(async () => {
      const encoded = pending === undefined ? (encodings as AddedEvents) : await pending;
      if (ids !== undefined) for (const event of encoded) this.deriveId(event, ids);
      const { subject } = encoded[0];
      if (!host.isReady) await host.prepareInTransaction(tx, subject);
      const schedules = encoded.flatMap(({ schedule }) => schedule ?? []);
      if (schedules.length > 0) await this.saveSchedules(subject, schedules);
      const events = encoded.filter(({ schedule }) => schedule === undefined).map((event) => this.toNewEvent(event));
      await this.writeEvents(subject, events);
      return encoded;
    });
  }

  /** Deletes the delayed event and the schedule with this id. Resolves with whether there was one. */
  cancel(subject: string, id: string): Promise<boolean> {
    const { host, tx } = this;
    return this.inCallOrder(async () => {
      const { store } = host.open();
      await host.prepareInTransaction(tx, subject);
      this.assertSameTransaction(subject);
      // Like `add()`, it locks the schedule before the delayed event.
      const [schedule] = (await store.schedules?.lock(tx, [{ subject, id }])) ?? [];
      this.assertSameTransaction(subject);
      const wasDelayed = await store.cancel(tx, subject, id, this.queue);
      if (schedule === undefined) return wasDelayed;
      const occurrences = await host.scheduler.planCancel(schedule);
      this.assertSameTransaction(subject);
      await store.schedules?.delete(tx, schedule, this.queue);
      await this.writeEvents(subject, occurrences);
      return wasDelayed || schedule.dueAtMs < endedMs;
    });
  }

  /** Runs a read that sees what the earlier calls have written. */
  read<T>(subject: string, read: (within: { readonly tx: unknown }) => Promise<T>): Promise<T> {
    const { host, tx } = this;
    return trackOutboxCall(tx, () =>
      this.inCallOrder(() => host.prepareInTransaction(tx, subject).then(() => read({ tx }))),
    );
  }

  /**
   * Runs concurrent calls on one transaction one after the other, as in `Promise.all()`. Calls that are queued behind a failed
   * one fail with it: the app is rolling back by then, and their statements could end up in the connection's next transaction.
   */
  private inCallOrder<T>(work: () => Promise<T>): Promise<T> {
    const { identity } = this;
    // A Knex transaction is a function.
    if (!isObject(identity) && typeof identity !== 'function') return work();
    const lastCalls = lastCallsByHost.getOrInsertComputed(this.host, () => new WeakMap());
    const previous = lastCalls.get(identity);
    if (previous !== undefined) this.queue = previous.queue;
    const call = previous === undefined ? work() : previous.call.then(work);
    const forget = (): void => {
      if (lastCalls.get(identity)?.call === call) lastCalls.delete(identity);
    };
    call.then(forget, forget);
    lastCalls.set(identity, { call, queue: this.queue });
    return call;
  }

  private assertSameTransaction(subject: string): void {
    if (this.host.identify(this.tx) !== this.identity)
      throw new NoTransactionError(subject, { outboxTx: { received: this.tx } });
  }

  private async saveSchedules(subject: string, added: readonly NewSchedule[]): Promise<void> {
    const store = this.host.getSchedules('a schedule');
    this.assertSameTransaction(subject);
    const { schedules, ended, occurrences } = await this.host.scheduler.planSave(store, this.tx, added);
    this.assertSameTransaction(subject);
    if (schedules.length > 0) await store.save(this.tx, schedules, this.queue);
    for (const name of ended) {
      this.assertSameTransaction(subject);
      await store.delete(this.tx, name, this.queue);
    }
    await this.writeEvents(subject, occurrences);
  }

  private async writeEvents(subject: string, events: readonly NewOutboxEvent[]): Promise<void> {
    const { tx, queue } = this;
    const { store, relay } = this.host.open();
    const watch = (transaction: unknown): void => {
      if (transaction !== undefined) relay.watch(transaction);
    };
    if (events.length > 1 && store.addMany !== undefined) {
      this.assertSameTransaction(subject);
      watch(await store.addMany(tx, events, queue));
    } else {
      for (const event of events) {
        this.assertSameTransaction(subject);
        watch(await store.add(tx, event, queue));
      }
    }
    for (const { addedAtMs } of events) this.host.stopClockAt(addedAtMs);
  }

  /** A derived id depends on the payload, which is encoded after the headers, so it replaces the random one there. */
  private deriveId(event: AddedEvent, ids: OutboxIds): void {
    if (event.hasOwnId) return;
    const id = ids.next(this.host.setup.service, event);
    event.headerText = event.headerText.replace(event.id, id);
    event.id = id;
  }

  private toNewEvent({ subject, id, key, headerText, payload, atMs, hasDate, ttlMs }: EncodedEvent): NewOutboxEvent {
    const now = this.host.now();
    const dueAtMs = atMs === undefined ? undefined : this.host.toDueTime(atMs, hasDate);
    return {
      subject,
      id,
      key: dueAtMs === undefined ? key : undefined,
      headerText,
      payload,
      ttlMs,
      addedAtMs: Math.max(dueAtMs ?? 0, now),
      dueAtMs,
    };
  }
}

/** A promise if the event is invalid, is a schedule, or has an asynchronous schema or serializer. */
export type Encoding = AddedEvent | Promise<AddedEvent>;

interface AddedEvent extends EncodedEvent {
  id: string;
  headerText: string;
  /** Set if it has `cron` or `every`. */
  readonly schedule?: NewSchedule;
}

type AddedEvents = readonly [AddedEvent, ...AddedEvent[]];

interface PendingCall {
  readonly call: Promise<unknown>;
  readonly queue: OutboxCallQueue;
}

/** For each outbox, the last pending call on each transaction. */
const lastCallsByHost = new WeakMap<OutboxHost, WeakMap<object, PendingCall>>();
