import { InvalidOptionError } from '../core/errors/options.js';
import { inTransaction } from '../core/exactly-once/gated-handler.js';
import { assertObjectIfSet } from '../core/options/read-options.js';
import type { EntityVersion, ParkedEvent, StanEventStore } from '../core/store/event-store.js';
import { toStoreKey } from '../core/store/store-keys.js';

/**
 * Lists the events of one service that are parked because an earlier version is missing, and resolves gaps that will
 * not close by themselves. Works from any process that can reach the store; a running instance of the service handles
 * the released events within the store's `sweepMs`.
 * @publicApi
 */
export class StanParked {
  /**
   * @param store - the store of the service's `ServerStan`
   * @param consumer - the service: its queue group, else its durable name, else its client id
   */
  constructor(
    private readonly store: StanEventStore,
    private readonly consumer: string,
  ) {}

  /**
   * The parked events, in order of stream, key and version.
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  async list(filter: StanParkedQuery = {}): Promise<ParkedEvent[]> {
    const owner = 'StanParked.list()';
    assertObjectIfSet(filter, owner, 'filter');
    const { stream, key, limit = defaultLimit } = filter;
    const query = {
      stream: stream === undefined ? undefined : toStoreKey(stream, 'stream', owner),
      key: key === undefined ? undefined : toStoreKey(key, 'key', owner),
      limit: toLimit(limit, owner),
    };
    // MongoDB reads a limit of 0 as no limit.
    return query.limit === 0 ? [] : this.store.listParked(toStoreKey(this.consumer, 'consumer', owner), query);
  }

  /**
   * Skips the versions of an entity up to `upTo`: they are recorded as applied, their parked events are removed, and
   * the following events run. Events of these versions that arrive later are stale.
   * @throws InvalidOptionError (STAN_INVALID_OPTION), EventStoreError (STAN_EVENT_STORE_FAILED)
   */
  async skip(stream: string, key: string, upTo: number): Promise<void> {
    if (!Number.isSafeInteger(upTo)) {
      throw new InvalidOptionError('upTo', 'a safe integer', upTo, { owner: 'StanParked.skip()' });
    }
    const entity = { ...this.toEntity(stream, key, 'StanParked.skip()'), version: upTo };
    await inTransaction(this.store, 'skip versions', (tx) => this.store.skip(tx, entity));
  }

  /**
   * Retries the failed parked events of an entity without waiting for their backoff; returns how many are parked.
   * @throws InvalidOptionError (STAN_INVALID_OPTION), EventStoreError (STAN_EVENT_STORE_FAILED)
   */
  async retry(stream: string, key: string): Promise<number> {
    const entity = this.toEntity(stream, key, 'StanParked.retry()');
    return inTransaction(this.store, 'retry parked events', (tx) => this.store.retryParked(tx, entity));
  }

  /** The arguments often come straight from an HTTP request, whatever their declared types. */
  private toEntity(stream: unknown, key: unknown, owner: string): Omit<EntityVersion, 'version'> {
    return {
      consumer: toStoreKey(this.consumer, 'consumer', owner),
      stream: toStoreKey(stream, 'stream', owner),
      key: toStoreKey(key, 'key', owner),
    };
  }
}

function toLimit(limit: unknown, owner: string): number {
  const count = typeof limit === 'string' && /^\d+$/.test(limit) ? Number(limit) : limit;
  if (typeof count === 'number' && count >= 0 && Math.floor(count) === count) return Math.min(count, 2 ** 31 - 1);
  throw new InvalidOptionError('limit', 'a whole number from 0', limit, { owner });
}

/** How many events `list()` returns by default. */
const defaultLimit = 100;

/**
 * The filter of `StanParked.list()`.
 * @publicApi
 */
export interface StanParkedQuery {
  readonly stream?: string;
  readonly key?: string;
  /**
   * The maximum number of events to return.
   * @defaultValue 100
   */
  readonly limit?: number;
}
