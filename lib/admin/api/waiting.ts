import type { ActionResult, Page, PageQuery, UnavailableSource } from './common.js';

/**
 * Filters outbox, parked or delayed events.
 * @publicApi
 */
export interface WaitingQuery extends PageQuery {
  readonly service?: string | undefined;
  readonly subject?: string | undefined;
}

/**
 * A page of events from several sources. If every source fails, the call rejects instead.
 * @publicApi
 */
export interface WaitingPage<Item> extends Page<Item> {
  /** How many outboxes, stores or brokers were read. */
  readonly sources: number;
  readonly unavailable: readonly UnavailableSource[];
}

/**
 * An event that is not published yet.
 * @publicApi
 */
export interface OutboxItem {
  readonly service: string;
  readonly subject: string;
  /** An id that `redact` hides becomes an alias, which `retry()` and `discard()` accept. */
  readonly id: string;
  /** `later`: a delayed event that is not due yet. */
  readonly state: 'waiting' | 'refused' | 'later';
  readonly bytes: number;
  readonly refusals: number;
  readonly error?: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
  /** Only for `later`. */
  readonly dueAt?: string | undefined;
  /** For `waiting` and `refused`. */
  readonly waitingSince?: string | undefined;
  /** Only for `refused`. */
  readonly retryAt?: string | undefined;
}

/**
 * Selects events in an outbox.
 * @publicApi
 */
export interface OutboxRequest {
  readonly service?: string | undefined;
  readonly subject?: string | undefined;
  readonly id?: string | undefined;
}

/**
 * The argument of `outbox.discard()`.
 * @publicApi
 */
export interface OutboxDiscardRequest extends OutboxRequest {
  readonly id: string;
  /** Receives the event before it is deleted. If it throws, nothing is deleted. */
  readonly confirm?: ((event: OutboxItem, payload: Buffer) => void | Promise<void>) | undefined;
}

/**
 * The argument of `outbox.discardAll()`.
 * @publicApi
 */
export interface OutboxDiscardAllRequest {
  readonly subject: string;
  readonly service?: string | undefined;
  /** Receives the numbers of matching events before they are deleted. If it throws, nothing is deleted. */
  readonly confirm?:
    | ((counts: Readonly<Record<OutboxItem['state'], number>>, services: readonly string[]) => void | Promise<void>)
    | undefined;
  /** For the command's question: spares the events that are added or rescheduled during `confirm`. @internal */
  readonly keepsNew?: boolean | undefined;
}

/**
 * `StanAdmin.outbox`
 * @publicApi
 */
export interface StanAdminOutbox {
  /** Refused events first, then waiting and delayed ones, each oldest first. */
  list(query?: WaitingQuery): Promise<WaitingPage<OutboxItem>>;
  /** Retries refused events now instead of after their backoff. */
  retry(request?: OutboxRequest): Promise<ActionResult>;
  /** Deletes one event, so that later events of its key are published. */
  discard(request: OutboxDiscardRequest): Promise<ActionResult>;
  /**
   * Deletes all events of a subject, including delayed ones and any that are added during `confirm`. The events of a
   * service that `confirm` did not receive stay, with a warning.
   */
  discardAll(request: OutboxDiscardAllRequest): Promise<ActionResult>;
}

/**
 * The parked events of one entity.
 * @publicApi
 */
export interface ParkedItem {
  readonly service: string;
  readonly stream: string;
  readonly key: string;
  /** `missing`: version `expected` has not arrived. `failing`: it is parked, and its handler fails. `due`: it runs next. */
  readonly state: 'missing' | 'failing' | 'due';
  /** The version that must be applied next. */
  readonly expected: number;
  /** The lowest parked version. Skip up to the version before it to release the events. */
  readonly version: number;
  /** The subject, failed runs and last error of that version. */
  readonly subject: string;
  readonly attempts: number;
  readonly error?: string | undefined;
  /** How many events are parked, and since when. */
  readonly parked: number;
  readonly since: string;
}

/**
 * Names an entity with parked events.
 * @publicApi
 */
export interface ParkedRequest {
  readonly service: string;
  readonly stream: string;
  readonly key: string;
}

/**
 * `StanAdmin.parked`
 * @publicApi
 */
export interface StanAdminParked {
  /** One item per entity, oldest first. */
  list(query?: WaitingQuery): Promise<WaitingPage<ParkedItem>>;
  /** Retries the failed parked events of an entity now. */
  retry(request: ParkedRequest): Promise<ActionResult>;
  /**
   * Records the versions up to `upTo` as applied, so that later ones run. `done` counts the versions. If one of them
   * is parked, the call rejects and changes nothing; with `ifParked: 'delete'`, such events are deleted with a warning.
   */
  skip(
    request: ParkedRequest & { readonly upTo: number; readonly ifParked?: 'delete' | 'reject' | undefined },
  ): Promise<ActionResult>;
}

/**
 * An event that is not due yet.
 * @publicApi
 */
export interface DelayedItem {
  readonly source: 'broker' | 'outbox';
  /** Only an outbox records the service, so the filter `service` leaves out the broker's events. */
  readonly service?: string | undefined;
  readonly subject: string;
  readonly id: string;
  readonly dueAt: string;
  readonly bytes: number;
  readonly headers: Readonly<Record<string, string>>;
}

/**
 * `StanAdmin.delayed`
 * @publicApi
 */
export interface StanAdminDelayed {
  /** The events in outboxes by due time, then those in the broker in the order in which they were scheduled. */
  list(query?: WaitingQuery): Promise<WaitingPage<DelayedItem>>;
}
