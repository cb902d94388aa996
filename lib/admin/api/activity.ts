import type { ActionResult, Page, PageQuery } from './common.js';

/**
 * The argument of `StanAdmin.throughput()`.
 * @publicApi
 */
export interface ThroughputQuery {
  /** Limits `history` to this recent period. Unit: milliseconds. */
  readonly sinceMs?: number | undefined;
}

/**
 * Runs of handlers that have succeeded and failed. A `RetryLaterException` is neither.
 * @publicApi
 */
export interface Rates {
  readonly handledPerSecond: number;
  readonly failedPerSecond: number;
}

/**
 * The rates of the whole system over the last 30 seconds, or since the first call.
 * @publicApi
 */
export interface Throughput extends Rates {
  /** The subscriptions with an instance that has replied. */
  readonly subscriptions: readonly SubscriptionThroughput[];
  /** The first call of this `StanAdmin`, where the history begins. */
  readonly startedAt: string;
  /** Up to 120 consecutive periods between the calls, oldest first. */
  readonly history: readonly ThroughputPeriod[];
}

/** The rates of one service on one subject. @publicApi */
export interface SubscriptionThroughput extends Rates {
  readonly service: string;
  readonly subject: string;
}

/** The rates of the whole system in one period of `Throughput.history`. @publicApi */
export interface ThroughputPeriod extends Rates {
  readonly from: string;
  readonly to: string;
}

/**
 * The events whose handler has been running for at least three seconds.
 * @publicApi
 */
export interface StanAdminRunning {
  /** Longest first. Each instance reports up to 20 per handler. */
  list(query?: RunningQuery): Promise<Page<RunningEvent>>;
  /**
   * Aborts the handler's `context.signal`, and dead-letters the event. A handler that ignores the signal may still succeed.
   * @throws AdminError (STAN_NOT_FOUND) if `list()` does not have the event; (STAN_REJECTED) unless it has `canCancel`
   */
  cancel(request: CancelRequest): Promise<ActionResult>;
}

/** The argument of `StanAdmin.running.list()`. @publicApi */
export interface RunningQuery extends PageQuery {
  readonly service?: string | undefined;
  /** A subject or a pattern. */
  readonly subject?: string | undefined;
}

/** An event whose handler has been running for at least three seconds. @publicApi */
export interface RunningEvent {
  readonly service: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  readonly subject: string;
  readonly sequence: number;
  /** The result of `perKey.key`. */
  readonly key?: string | undefined;
  /** `Class.method` */
  readonly handler: string;
  /** The instance. */
  readonly clientId: string;
  readonly startedAt: string;
  /** False without the option `deadLetter` or a control channel, and for an event that its handler has acked. */
  readonly canCancel: boolean;
  /** Set if it was cancelled, and its handler has not returned yet. */
  readonly cancelledBy?: string | undefined;
}

/**
 * The argument of `running.cancel()`.
 * @publicApi
 */
export interface CancelRequest extends Pick<RunningEvent, 'service' | 'subject' | 'sequence'> {
  /** @defaultValue `user@host` of this process */
  readonly by?: string | undefined;
}
