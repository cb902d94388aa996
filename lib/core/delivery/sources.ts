import type { DriverMessage } from '../driver/driver.js';
import type { EventClaims } from '../instances/event-claims.js';
import type { SkipReason } from '../instances/instance-query.js';

/**
 * Where an event comes from, and so who keeps it until it is settled.
 * - `delivered`: the server, which redelivers it after the ack wait.
 * - `ackedOnArrival`: nobody, so it runs even during a pause or a shutdown. An ack on start also sets this source.
 * - `parked`: the event store, which also schedules its retries.
 * - `replayed`: the server, as a dead letter on the replay subject.
 */
export interface Source {
  readonly kind: 'delivered' | 'ackedOnArrival' | 'parked' | 'replayed';
  /** For a replayed event, the delivery of its dead letter. */
  readonly carrier?: PendingMessage;
  /** The claims of the subscription that has delivered the `carrier`. */
  readonly claims?: EventClaims | undefined;
  /**
   * Keeps a parked event for another run after a failure. Never rejects.
   * @param deferMs - the minimum delay, if the handler asked for one
   * @param isUncounted - true if the run was no attempt
   */
  postpone?(error: unknown, deliveries: number, deferMs: number | undefined, isUncounted?: boolean): Promise<void>;
  /** Called when the event is dead-lettered or dropped undecoded. Never rejects. */
  remove?(): Promise<void>;
  /** Called when a gate settles the event without running its handler. */
  skipped?(reason: SkipReason): void;
  /** Called when the event leaves the pipeline. If it is not settled, it stays at its source. */
  left?(isSettled: boolean): void;
}

/** A message that is unacked on the server. */
export interface PendingMessage {
  readonly message: DriverMessage;
  /** When the server may give it to another process, by the delivery clock. */
  readonly ackDeadlineMs: number;
  /** Call it when the server has restarted the ack wait. */
  extended(fromMs: number): void;
}

export const delivered: Source = { kind: 'delivered' };

export const ackedOnArrival: Source = { kind: 'ackedOnArrival' };
