import { InvalidOptionError } from '../core/errors/options.js';
import type { ParkedEvent, StanEventStore } from '../core/event-store.js';
import { inTransaction } from '../core/inbox/gated-handler.js';

/**
 * Lists the events of one service that are parked because an earlier version is missing, and ends gaps that do not
 * close by themselves. Works from any process that reaches the store; a running member of the service handles events
 * that have become due within the store's `sweepMs`.
 * @publicApi
 */
export class StanParked {
  /**
   * @param store - the store that the service's `ServerStan` has
   * @param consumer - the service: its queue group, else its durable name, else its client id
   */
  constructor(
    private readonly store: StanEventStore,
    private readonly consumer: string,
  ) {}

  /** The parked events, in order of stream, key and version. */
  list({ stream, key, limit = defaultLimit }: StanParkedQuery = {}): Promise<ParkedEvent[]> {
    return this.store.listParked(this.consumer, { stream, key, limit });
  }

  /**
   * Gives up the versions of an entity up to `upTo`: they count as done, their parked events are removed, and the next
   * ones run. If events of these versions still come, they are stale.
   * @throws InvalidOptionError (STAN_INVALID_OPTION), EventStoreError (STAN_EVENT_STORE_FAILED)
   */
  async skip(stream: string, key: string, upTo: number): Promise<void> {
    if (!Number.isSafeInteger(upTo)) {
      throw new InvalidOptionError('upTo', 'a safe integer', upTo, { owner: 'StanParked.skip()' });
    }
    const entity = { consumer: this.consumer, stream, key, version: upTo };
    await inTransaction(this.store, 'skip versions', (tx) => this.store.skip(tx, entity));
  }

  /**
   * Makes the parked events of an entity due at once, if their last run has failed; returns how many are parked.
   * @throws EventStoreError (STAN_EVENT_STORE_FAILED)
   */
  retry(stream: string, key: string): Promise<number> {
    const entity = { consumer: this.consumer, stream, key };
    return inTransaction(this.store, 'retry parked events', (tx) => this.store.retryParked(tx, entity));
  }
}

/** How many events `list()` returns by default. */
const defaultLimit = 100;

/**
 * What to list.
 * @publicApi
 */
export interface StanParkedQuery {
  readonly stream?: string;
  readonly key?: string;
  /**
   * The most events that are returned.
   * @defaultValue 100
   */
  readonly limit?: number;
}
