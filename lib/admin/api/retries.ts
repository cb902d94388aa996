import type { ActionResult, Page, PageQuery, UnavailableSource } from './common.js';
import type { FailingEventInfo } from './overview.js';

/**
 * The failed events of handlers with `backoffMs` or `perKey`, until they are acked. Needs JetStream. The actions skip an
 * event that is due within two seconds or overdue, since it may be running. They stop at `limits.timeMs` only with
 * `upTo`, because a repeated call would otherwise select the events that have failed again.
 * @publicApi
 */
export interface StanAdminRetries {
  /** By service, and then by the time of the last failure. */
  list(query?: RetryQuery): Promise<RetryPage>;
  /** Largest first. The first call reads all records, and later calls read what has changed. */
  groups(query?: RetryGroupQuery): Promise<RetryGroupPage>;
  /** Makes the next attempt due now. If it fails, it uses its step of `backoffMs`. */
  retry(request: RetryRequest): Promise<RetryActionResult>;
  /** Has the service store a dead letter instead of making the next attempt. */
  deadLetter(request: RetryRequest & { readonly by?: string | undefined }): Promise<RetryActionResult>;
}

/**
 * Selects the waiting events of a service that match all given filters.
 * @publicApi
 */
export interface RetryRequest {
  readonly service: string;
  /** A subject or a pattern. */
  readonly subject?: string | undefined;
  /** The result of `perKey.key`. */
  readonly key?: string | undefined;
  /** Any of these keys. */
  readonly keys?: readonly string[] | undefined;
  /** If events of several subjects have one of these sequences, `deadLetter()` also needs `subject`. */
  readonly sequences?: readonly number[] | undefined;
  /** Text to find in subject, key or error, ignoring case. */
  readonly q?: string | undefined;
  /** The `id` of a group. */
  readonly group?: string | undefined;
  /** The `upTo` of a group. It leaves out the events that have failed since the group was read. */
  readonly upTo?: number | undefined;
}

/** The result of `StanAdmin.retries.retry()` and `deadLetter()`. @publicApi */
export interface RetryActionResult extends ActionResult {
  /** Set if nothing matched and the server has no service of that name. */
  readonly isServiceUnknown?: true;
}

/** The argument of `StanAdmin.retries.list()`. @publicApi */
export interface RetryQuery extends Omit<RetryRequest, 'service'>, PageQuery {
  readonly service?: string | undefined;
}

/** A page of the events that wait for a retry. @publicApi */
export interface RetryPage extends Page<RetryItem> {
  readonly unavailable: readonly UnavailableSource[];
}

/** The argument of `StanAdmin.retries.groups()`. @publicApi */
export interface RetryGroupQuery extends RetryQuery {
  /** @defaultValue 'error' */
  readonly by?: 'error' | 'key' | undefined;
}

/** A page of the events that wait for a retry, grouped by error or by key. @publicApi */
export interface RetryGroupPage extends Page<RetryGroup> {
  /** The matching events in the groups of all pages. */
  readonly total: number;
  /** True if the call has reached `limits.timeMs` before the last record. The next call continues there. */
  readonly partial: boolean;
  readonly unavailable: readonly UnavailableSource[];
}

/**
 * The waiting events of one service and subject that have the same error, or the same key.
 * @publicApi
 */
export interface RetryGroup {
  /** The same in every process. */
  readonly id: string;
  readonly service: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  readonly subject: string;
  readonly count: number;
  /** The latest error, masked like that of a `DeadLetterGroup`, and the number of different ones. */
  readonly error: string;
  readonly errors: number;
  /** The key if all events have the same, and the number of different ones. */
  readonly key: string | undefined;
  readonly keys: number;
  /** The earliest first failure, and the earliest next attempt. */
  readonly since: string;
  readonly retryAt: string;
  readonly canDeadLetter: boolean;
  /** Pass it to an action along with `id`. */
  readonly upTo: number;
}

/**
 * An event that waits for its next attempt. Times are ISO 8601, in UTC.
 * @publicApi
 */
export interface RetryItem {
  readonly service: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  readonly subject: string;
  readonly sequence: number;
  readonly key: string | undefined;
  /** The attempts that it has used. */
  readonly failures: number;
  /** The start of its last error. */
  readonly error: string;
  /** When it first failed or was deferred. */
  readonly since: string;
  readonly retryAt: string;
  /** Set if it becomes a dead letter at its next delivery. */
  readonly deadLetterBy?: string | undefined;
}

/** The argument of `StanAdmin.redeliveries()`. @publicApi */
export type RedeliveryQuery = Pick<RetryQuery, 'service' | 'subject'>;

/**
 * The result of `StanAdmin.redeliveries()`.
 * @publicApi
 */
export interface RedeliveryList {
  /** By service, subject and sequence. */
  readonly items: readonly RedeliveryItem[];
  /** Where the list may be incomplete or outdated. */
  readonly warnings: readonly string[];
}

/**
 * A failing event without a retry record. The actions of `retries` do not apply to it.
 * @publicApi
 */
export interface RedeliveryItem extends FailingEventInfo, Pick<RetryItem, 'service' | 'owner'> {}
