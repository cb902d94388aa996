import type { Page, PageQuery, PayloadView, UnavailableSource } from './common.js';
import type { DeadLetterCause, DeadLetterState, DeadLetterSummary, ReplaySkipReason } from './dead-letters.js';
import type { Pause } from './overview.js';
import type { DelayedItem, OutboxItem } from './waiting.js';

/**
 * Selects events of a subject by exactly one of `id`, `key`, `where` and `sequence`.
 * @publicApi
 */
export interface EventQuery extends PageQuery {
  readonly subject: string;
  /** The event's id, the field `id` of its payload, or the id of the schedule that it is an occurrence of. */
  readonly id?: string | undefined;
  /** The event's `key`, as its publisher set it. */
  readonly key?: string | undefined;
  /** A field of the payload, such as `user.name=Ann`. `items.sku=A` looks in all items of a list, `items[0].sku=A` in one. */
  readonly where?: string | undefined;
  readonly sequence?: number | undefined;
  /**
   * Where the search of the stream starts. With `newest` and no selector, every event matches.
   * @defaultValue 'oldest'
   */
  readonly order?: 'oldest' | 'newest' | undefined;
  /** Searches only this recent period of the stream. Unit: milliseconds. */
  readonly sinceMs?: number | undefined;
  /** The dead-letter subject to check. By default all are. */
  readonly queue?: string | undefined;
  /**
   * The payload fields that hold the entity's key and version, for the lookup in the event stores.
   * @defaultValue `{ key: 'id', version: 'version' }`
   */
  readonly entity?: { readonly key: string; readonly version: string } | undefined;
}

/**
 * The matches in all sources. `items` are those in the stream, in the query's `order`; the others are only on the first page.
 * @publicApi
 */
export interface EventPage extends Page<FoundEvent> {
  readonly outbox: readonly OutboxItem[];
  /** Those in the broker. The delayed events of an outbox are in `outbox`. */
  readonly delayed: readonly DelayedItem[];
  /** Open dead letters whose events have expired from their stream. Omitted if there are none. */
  readonly deadLetters?: readonly DeadLetterSummary[] | undefined;
  /** How many events of the stream were searched, and how many of them are not JSON. */
  readonly searched: number;
  readonly unreadable: number;
  readonly unavailable: readonly UnavailableSource[];
  readonly warnings: readonly string[];
}

/**
 * Selects events of several subjects by exactly one of `id`, `key` and `where`.
 * @publicApi
 */
export interface EventSearchQuery extends Pick<EventQuery, 'id' | 'key' | 'where' | 'sinceMs' | 'queue' | 'entity'> {
  /** If omitted or empty: all subjects, except those that the package uses internally. */
  readonly subjects?: readonly string[] | undefined;
  /**
   * The maximum number of stored events to return. The newest are kept.
   * @defaultValue 100
   */
  readonly limit?: number | undefined;
}

/**
 * The matches on several subjects. `items` are in time order, and `warnings` say what was left out.
 * @publicApi
 */
export interface EventSearchResult extends Omit<EventPage, 'next'> {
  /** The subjects that were searched. A wildcard stream is listed by its pattern. */
  readonly subjects: readonly string[];
}

/**
 * A stored event and its state at each service.
 * @publicApi
 */
export interface FoundEvent {
  readonly subject: string;
  readonly sequence: number;
  readonly storedAt: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly payload: PayloadView;
  /** With the option `traceUrl`, if it was published with a trace. */
  readonly traceUrl?: string;
  readonly services: readonly EventAtService[];
  readonly deadLetters: readonly EventDeadLetter[];
  /** Absent without `stores`. */
  readonly records?: readonly EventRecord[] | undefined;
}

/**
 * - `not-sent`: the subscription has not reached the event, or was paused before it.
 * - `never-sent`: the subscription started after the event.
 * - `sent`: handled or still unacked; neither the broker nor an instance reports which.
 * - `failing`: an instance reports that its handler fails, or it waits for a retry.
 * - `acked`: handled or dead-lettered; a dead-letter queue could not be read in full.
 * - `handled`: acked, and not dead-lettered, even if it is parked or was skipped. See also `mayPredateSubscription`.
 * - `dead-lettered`: its dead letter is open or dropped.
 * - `replayed`: its dead letter was replayed, and the replay is not known to be acked.
 * - `handled-after-replay`: the replay is acked.
 * @publicApi
 */
export type EventState =
  | 'not-sent'
  | 'never-sent'
  | 'sent'
  | 'failing'
  | 'acked'
  | 'handled'
  | 'dead-lettered'
  | 'replayed'
  | 'handled-after-replay';

/**
 * The state of an event at one subscription.
 * @publicApi
 */
export interface EventAtService {
  readonly service: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  /** The wildcard that the service subscribes with. */
  readonly pattern?: string | undefined;
  readonly state: EventState;
  /** The position of the subscription. */
  readonly lastSent: number;
  readonly unacked: number;
  readonly offline: boolean;
  /** Set if the subscription is paused, which also makes the broker report it as `offline`. */
  readonly pause?: Pick<Pause, 'by' | 'at' | 'until'> | undefined;
  /** Set for `handled-after-replay` if a running instance reports that it has acked the replay without a run. */
  readonly skipped?: ReplaySkipReason | undefined;
  /** Set after a replay to the subject: the new event, and its state here. Its ack does not prove that the handler ran. */
  readonly copy?: { readonly sequence: number; readonly state: EventState } | undefined;
  /**
   * Set for `sent`, `acked` and `handled` if the broker does not record where the subscription started, as on STAN. The
   * service never got the event if it subscribed later and did not start from the first event.
   */
  readonly mayPredateSubscription?: true | undefined;
  /** Only for `failing`. */
  readonly failure?: { readonly deliveries: number; readonly error: string } | undefined;
  /** Set if it waits in a long backoff, which the actions of `retries` end at once. */
  readonly canRetry?: true | undefined;
}

/**
 * A dead letter of an event.
 * @publicApi
 */
export interface EventDeadLetter {
  readonly queue: string;
  readonly sequence: number;
  readonly service: string;
  readonly state: DeadLetterState;
  /** Set if it was replayed with an edited payload. */
  readonly isEdited?: true | undefined;
  readonly error: DeadLetterCause;
}

/**
 * What an event store has recorded about an event. `service` is the service name, or its `inbox.consumer` option.
 * @publicApi
 */
export type EventRecord =
  | { readonly kind: 'inbox'; readonly service: string; readonly id: string; readonly handledAt: string }
  | {
      readonly kind: 'parked';
      readonly service: string;
      readonly stream: string;
      readonly key: string;
      readonly version: number;
      readonly since: string;
      readonly attempts: number;
      readonly error?: string | undefined;
    }
  | {
      readonly kind: 'version';
      readonly service: string;
      readonly stream: string;
      readonly key: string;
      /** The event's version, and the entity's. */
      readonly version: number;
      readonly storedVersion: number;
    };
