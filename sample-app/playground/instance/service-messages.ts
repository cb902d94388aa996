/**
 * The outcome of an event at one instance. `counted`: it was applied, exactly once. `parked`: it arrived before its
 * predecessor, and waits in the database for it. `stale`: it had already been applied. `dead`: it was dead-lettered.
 */
export type FlowOutcome = 'published' | 'counted' | 'parked' | 'stale' | 'failed' | 'dead';

/** One line of the live flow: an instance published an event, or one was delivered to it. */
export interface FlowEntry {
  readonly instance: string;
  readonly subject: string;
  readonly outcome: FlowOutcome;
  /** The ticket that the event is about. */
  readonly id: string;
  readonly version: number;
  /** The server's number of the message. A publisher does not learn it. */
  readonly sequence?: number;
  /** How often it had been delivered before. */
  readonly redeliveries?: number;
  /** The trace that it belongs to. */
  readonly traceId?: string;
  /** Why it was not handled. */
  readonly reason?: string;
  /** Unix time in milliseconds. */
  readonly at: number;
}

export type Position = Pick<FlowEntry, 'id' | 'version'>;

/** Carries an event's `Position`, as JSON, to the relay and into a dead letter, which have its payload only as bytes. */
export const positionHeader = 'shop-position';

/** The faults injected into one instance. */
export interface Faults {
  /** Every event waits this long before it is handled. Unit: milliseconds; 0 is off. */
  readonly slowMs: number;
  /** How many of the next events fail in the handler. */
  readonly failNext: number;
  /** The next event fails permanently, and becomes a dead letter. */
  readonly poison: boolean;
  /** Every event is published twice, as after a crash between publishing it and deleting it from the outbox. */
  readonly twice: boolean;
}

export const noFaults: Faults = { slowMs: 0, failNext: 0, poison: false, twice: false };

/** A message from an instance to its supervisor. */
export type MessageFromService =
  | { readonly type: 'ready'; readonly url: string }
  | { readonly type: 'deadLettered' }
  | { readonly type: 'flow'; readonly entry: FlowEntry }
  | { readonly type: 'faults'; readonly faults: Faults };

/** A message from the supervisor to an instance. */
export type MessageToService =
  { readonly type: 'faults'; readonly faults: Partial<Faults> } | { readonly type: 'stop' };
