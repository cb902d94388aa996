import { InboxOptions } from './exactly-once.js';
import { getDefaults, readOptionGroup } from './read-options.js';
import { ExpectGroup, ExpectWholeNumber } from './rules.js';

/**
 * Options of a `StanBatch`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanBatchOptions {
  /**
   * The maximum number of items in one write. A write does not wait until there are this many.
   * Unit: count, 1 to 1000.
   * @defaultValue 100
   */
  @ExpectWholeNumber({ min: 1, max: 1_000 })
  readonly size?: number = 100;
  /**
   * The maximum number of batches that are written at the same time.
   * Unit: count, 1 to 2147483647.
   * @defaultValue 2
   */
  @ExpectWholeNumber({ min: 1 })
  readonly concurrency?: number = 2;
  /**
   * Makes each event take effect exactly once: the write runs in a transaction of the server's `store`, which also records
   * the event ids. Has the fields of the handler option `inbox`; a function `id` receives the item.
   * @defaultValue none: a redelivered event is written again
   */
  @ExpectGroup(InboxOptions)
  readonly inbox?: InboxOptions;
}

export interface ResolvedBatchOptions {
  readonly size: number;
  readonly concurrency: number;
  readonly inbox: InboxOptions | undefined;
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function resolveBatchOptions(input: StanBatchOptions): ResolvedBatchOptions {
  const owner = 'StanBatch';
  const given = readOptionGroup(StanBatchOptions, input, { owner });
  const { size, concurrency } = { ...getDefaults(StanBatchOptions), ...given };
  if (given.inbox === undefined) return { size, concurrency, inbox: undefined };
  // The rules of `InboxOptions` require `id`.
  const inbox = readOptionGroup(InboxOptions, given.inbox, { owner, path: 'inbox' }) as InboxOptions;
  return { size, concurrency, inbox };
}
