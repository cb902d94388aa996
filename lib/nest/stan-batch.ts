import { AsyncResource } from 'node:async_hooks';
import { isObservable, lastValueFrom } from 'rxjs';
import type { Observable } from 'rxjs';

import { setImmediate } from '../core/clock.js';
import type { HandlerDelivery } from '../core/delivery/delivery.js';
import { InvalidOptionError } from '../core/errors/options.js';
import type { BatchFailure, InboxRecord } from '../core/inbox/batch-inbox.js';
import { getMessageId } from '../core/inbox/gated-handler.js';
import { checkForRoundedKey } from '../core/inbox/rounded-keys.js';
import { resolveBatchOptions } from '../core/options/batch.js';
import type { ResolvedBatchOptions, StanBatchOptions } from '../core/options/batch.js';
import { isStanContext } from './stan-context.js';
import type { StanContext } from './stan-context.js';

/**
 * Collects items from concurrently running handlers and writes them together. Each handler still receives one event, and
 * awaits `add()`. There is no timer: a batch is whatever has accumulated while the previous writes were running.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor
 * @publicApi
 */
export class StanBatch<Item, Tx = unknown> {
  private readonly options: ResolvedBatchOptions;
  private readonly queue: Entry<Item>[] = [];
  private runningCount = 0;
  private isScheduled = false;

  constructor(
    private readonly write: StanBatchWrite<Item, Tx>,
    options: StanBatchOptions = {},
  ) {
    if (typeof write !== 'function')
      throw new InvalidOptionError('write', 'a function (items, tx) => Promise', write, { owner: 'StanBatch' });
    this.options = resolveBatchOptions(options);
  }

  /**
   * Resolves once the write that contains the item has finished and, with `inbox`, is committed. A failed write is split
   * in halves and repeated, so this rejects only with the error of a write of this item alone, or if the event store is down.
   * @param context - the handler's `@Ctx()`
   * @throws InvalidOptionError (STAN_INVALID_OPTION): rejects with it if the handler has `inbox` or `version` itself, if
   * `inbox` is set and the server has no `store`, or if one run of the handler adds the same inbox id twice
   */
  add(item: Item, context: StanContext): Promise<void> {
    return new Promise((resolve, reject) => {
      this.queue.push({ item, record: this.createRecord(item, context), resolve, reject });
      this.schedule();
    });
  }

  private createRecord(item: Item, context: StanContext): InboxRecord | undefined {
    const { inbox } = this.options;
    const target = isStanContext(context) ? context.batchScope?.resolveTarget(inbox) : undefined;
    // Without an inbox, a unit test may pass a stub for the context.
    if (inbox === undefined) return undefined;
    if (target === undefined)
      throw new InvalidOptionError('context', "the handler's @Ctx() argument", context, { owner: 'StanBatch.add()' });
    const delivery = context.getArgByIndex(0) as HandlerDelivery;
    const id = getMessageId(inbox, item, delivery);
    const record: InboxRecord = { target, id, message: delivery.message, isDuplicate: false, hasFailed: false };
    context.batchRecords ??= [];
    assertNotAdded(record, context.batchRecords);
    context.batchRecords.push(record);
    return record;
  }

  private schedule(): void {
    if (this.isScheduled || this.queue.length === 0 || this.runningCount >= this.options.concurrency) return;
    this.isScheduled = true;
    rootContext.runInAsyncScope(() => setImmediate(() => void this.runNext()));
  }

  private async runNext(): Promise<void> {
    const entries = this.dequeue();
    this.isScheduled = false;
    this.runningCount += 1;
    this.schedule();
    await this.writeOrBisect(entries);
    this.runningCount -= 1;
    this.schedule();
  }

  /** The oldest entries. Handlers of servers with different stores cannot share a transaction. */
  private dequeue(): Entry<Item>[] {
    const { queue } = this;
    const inbox = queue[0]?.record?.target.inbox;
    const limit = Math.min(this.options.size, queue.length);
    let count = 1;
    while (count < limit && queue[count]?.record?.target.inbox === inbox) count += 1;
    return queue.splice(0, count);
  }

  /** Never rejects. */
  private async writeOrBisect(entries: readonly Entry<Item>[]): Promise<void> {
    const failure = await this.tryWrite(entries);
    if (failure !== undefined && !failure.isOutage && entries.length > 1) {
      const middle = Math.ceil(entries.length / 2);
      await Promise.all([this.writeOrBisect(entries.slice(0, middle)), this.writeOrBisect(entries.slice(middle))]);
      return;
    }
    for (const entry of entries) this.settle(entry, failure);
  }

  private settle({ item, record, resolve, reject }: Entry<Item>, failure: BatchFailure | undefined): void {
    const derive = this.options.inbox?.id;
    if (failure === undefined && record?.isDuplicate === true && typeof derive === 'function') {
      try {
        const error = checkForRoundedKey({ option: 'inbox.id', derive, key: record.id }, item, record.message);
        if (error !== undefined) throw error;
      } catch (error) {
        failure = { error, isOutage: false };
      }
    }
    if (record !== undefined) record.hasFailed = failure !== undefined;
    if (failure === undefined) resolve();
    else reject(failure.error);
  }

  private async tryWrite(entries: readonly Entry<Item>[]): Promise<BatchFailure | undefined> {
    const write = async (selected: readonly Entry<Item>[], tx?: unknown): Promise<void> => {
      const items = selected.map(({ item }) => item);
      const result = await this.write(items, tx as Tx);
      // An observable does nothing until it is subscribed to.
      if (isObservable(result)) await lastValueFrom(result, { defaultValue: undefined });
    };
    const inbox = entries[0]?.record?.target.inbox;
    if (inbox !== undefined) return inbox.write(entries as readonly (Entry<Item> & { record: InboxRecord })[], write);
    try {
      await write(entries);
      return undefined;
    } catch (error) {
      return { error, isOutage: false };
    }
  }
}

/**
 * Writes the items of a `StanBatch`. It is called again with fewer items after a failure, so without `inbox` it must be
 * atomic or idempotent. It does not run in the async context of any handler.
 * @param items - at least one, oldest first; with `inbox`, only those whose id is new
 * @param tx - the transaction of the event store; undefined without `inbox`
 * @publicApi
 */
export type StanBatchWrite<Item, Tx = unknown> = (
  items: Item[],
  tx: Tx,
  // eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- a synchronous write returns nothing
) => PromiseLike<unknown> | Observable<unknown> | void;

interface Entry<Item> {
  readonly item: Item;
  /** Undefined without `inbox`. */
  readonly record: InboxRecord | undefined;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** Captured at import: the tenant, trace or transaction of the first event must not apply to the rest of its batch. */
const rootContext = new AsyncResource('StanBatch');

/** A failed `add()` may be repeated, for example by an interceptor that retries. */
function assertNotAdded({ id, target }: InboxRecord, added: readonly InboxRecord[]): void {
  if (!added.some((other) => other.id === id && other.target.consumer === target.consumer && !other.hasFailed)) return;
  const expected =
    'an id that this run of the handler has not added yet, since the item would be skipped as a duplicate; ' +
    'add one item per event, derive a distinct id from each item, or give each batch its own inbox.consumer';
  throw new InvalidOptionError('inbox.id', expected, id, { owner: 'StanBatch' });
}
