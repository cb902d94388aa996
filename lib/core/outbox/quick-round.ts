import type { OutboxQuery, OutboxState, OutboxStore, StoredOutboxEvent } from '../store/outbox-store.js';

/** An outbox that may be able to run a routine round of the relay in one round trip. Not part of the public interface. */
export interface QuickRoundStore<Tx = unknown> extends OutboxStore<Tx> {
  /**
   * Takes or renews the lease, deletes acked events, reads the next ones, and releases the lease if no work is left.
   * @param getRequest - called once the round has a connection; returns `undefined` to cancel the round
   * @returns `undefined` if nothing was changed, and `round()` is needed
   */
  quickRound?(
    getRequest: () => QuickRoundRequest | undefined,
    signal: AbortSignal,
  ): Promise<QuickRoundResult | undefined>;
}

export interface QuickRoundRequest extends Pick<OutboxQuery, 'limit' | 'maxBytes' | 'exceptRefs'> {
  readonly owner: string;
  readonly leaseMs: number;
  readonly renewBelowMs: number;
  readonly transactions: readonly unknown[];
  readonly acked: readonly string[];
}

/** `lease` is its state after the round. */
export interface QuickRoundResult extends Pick<OutboxState, 'ended' | 'lease'> {
  readonly events: readonly StoredOutboxEvent[];
}
