/** The values of {@link FactKind}. @publicApi */
export const factKinds = ['emitted', 'delivered', 'redelivered', 'handled', 'failed', 'acked'] as const;

/**
 * What a test can wait for:
 * - `emitted`: the broker stored the event.
 * - `delivered`, `redelivered`: it was sent to a subscription for the first time, or again.
 * - `handled`, `failed`: a handler of the app succeeded, or threw.
 * - `acked`: the broker received an ack for it.
 * @publicApi
 */
export type FactKind = (typeof factKinds)[number];

/**
 * One thing that happened to one event.
 * @publicApi
 */
export interface HarnessFact<T = unknown> {
  readonly kind: FactKind;
  readonly subject: string;
  /** The event's sequence number, from 1. */
  readonly sequence: number;
  /** The decoded payload, or its bytes if decoding fails. */
  readonly data: T;
  /** The event's headers, including `id` and `key`. */
  readonly headers: ReadonlyMap<string, string>;
  /** The publisher's client id (`emitted`), else the subscriber's; empty for `handled` and `failed`. */
  readonly clientId: string;
  /** `group`, or `durable:group`; empty for none. */
  readonly queueGroup: string;
  /** 0 for a first delivery. */
  readonly redeliveryCount: number;
  /** Why a handler failed. */
  readonly error: unknown;
  /** Real milliseconds since the harness started. */
  readonly atMs: number;
  /** The sum of the calls to `advance()` by then, including all of the current one, in milliseconds. */
  readonly clockMs: number;
  /** How far the broker's clock had moved at that moment, in milliseconds. */
  readonly virtualMs: number;
}

/**
 * Selects the fact to wait for.
 * @publicApi
 */
export type FactPredicate<T> = (data: T, fact: HarnessFact<T>) => boolean;
