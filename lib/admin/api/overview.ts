import type { HandlerTiming } from '../../core/reports/handler-timing.js';
import type { UnavailableSource } from './common.js';

/**
 * The argument of `StanAdmin.overview()`.
 * @publicApi
 */
export interface OverviewQuery {
  /**
   * Reuses the replies of instances and databases from an earlier call for this long. After half of that time, a call
   * renews them in the background. Unit: milliseconds.
   * @defaultValue 0
   */
  readonly reuseMs?: number | undefined;
  /**
   * How long the call may watch an event that might be in a crash loop, which takes one redelivery to show. A caller that
   * polls does not need it, since each call continues the observation. Unit: milliseconds.
   * @defaultValue 0
   */
  readonly observeMs?: number | undefined;
  /**
   * Whether to read `oldestAt`, which takes a request for each row.
   * @defaultValue true
   */
  readonly withOldest?: boolean | undefined;
  /** Shell-quoted flags to add to the commands that remedies suggest, such as `--driver jetstream`. */
  readonly commandFlags?: readonly string[] | undefined;
  /** The same for the commands that need a database. */
  readonly databaseFlags?: readonly string[] | undefined;
}

/**
 * The state of a system. A source that fails is listed in `unavailable`, and the others are still read.
 * @publicApi
 */
export interface Overview {
  /** ISO 8601, like all times of this API. */
  readonly at: string;
  /** Errors first, and the worst of each rule first. */
  readonly findings: readonly Finding[];
  /** Worst first. Control channels, replay channels and the readers of this package are left out. */
  readonly subscriptions: readonly SubscriptionOverview[];
  readonly deadLetters: readonly DeadLetterQueueOverview[];
  /** The events in `stores`, and the delayed events in the broker. A count is absent if no source has it, or one fails. */
  readonly waiting: Partial<Readonly<Record<'outbox' | 'parked' | 'delayed', number>>>;
  readonly unavailable: readonly UnavailableSource[];
}

/**
 * A current or imminent problem.
 * @publicApi
 */
export interface Finding {
  /** `error`: events are lost or not handled. `warning`: that is likely to happen. `info`: probably intentional. */
  readonly severity: 'error' | 'warning' | 'info';
  /** Stable across releases. */
  readonly rule: string;
  readonly subject?: string;
  readonly service?: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  /** A few words that name the problem. Always set. */
  readonly title?: string;
  readonly finding: string;
  readonly remedy: string;
  /** The remedy without commands or code, if it has any. */
  readonly advice?: string;
  /** The failing, hanging or crashing event that it names. */
  readonly event?: Pick<FailingEventInfo, 'subject' | 'sequence'>;
  /** Set if the service is running, but has no handler for this durable. `forget()` removes it. */
  readonly isLeftover?: true;
}

/**
 * How far a service is behind on a subject. All counts are in events.
 * @publicApi
 */
export interface ServiceLag {
  readonly subject: string;
  /** Its group: the queue group, else the durable name, else the client id. By default that is the service's name. */
  readonly service: string;
  /** The service that owns the queue group in `service`. Omitted if both have the same name. */
  readonly owner?: string | undefined;
  /** Stored but not yet sent. */
  readonly behind: number;
  /** Sent but not acked. */
  readonly unacked: number;
  readonly members: number;
  readonly offline: boolean;
  /** Dropped by retention limits before they were sent. */
  readonly lost: number;
}

/**
 * Worst first. `losing`: events were recently lost. `failing`: events wait for another attempt, or an instance reports
 * a problem. `behind`: it has a backlog, which may be shrinking or growing.
 * @publicApi
 */
export type SubscriptionState = 'losing' | 'stalled' | 'offline' | 'failing' | 'paused' | 'behind' | 'ok';

/**
 * A subscription in the overview. Its backoff and rate limit are known only while an instance runs.
 * @publicApi
 */
export interface SubscriptionOverview extends ServiceLag, HandlerTiming {
  readonly state: SubscriptionState;
  /** Set if it is `offline` because its running service has no handler for it. */
  readonly isLeftover?: true;
  /** Set if it is paused and has no durable, so that the broker cannot count its backlog. */
  readonly isUnsubscribed?: true;
  /** Set if it has no durable, as with `broadcast()`, so that it loses its position when its instances stop. */
  readonly isTemporary?: true;
  /** Set if it delivers replayed dead letters to the service's handlers. */
  readonly isReplay?: true;
  /** The value for `durable` in `forget()`. Set for a durable that no instance reads. */
  readonly durable?: string | undefined;
  /** When the oldest unsent event was stored. Read for the 20 worst rows only. */
  readonly oldestAt?: string | undefined;
  readonly pause?: Pick<Pause, 'by' | 'at' | 'until'> | undefined;
  /** The running instances. Clients other than nestjs-stan do not report theirs. */
  readonly instances?: readonly SubscriptionInstance[] | undefined;
  /** How many events have failed, and wait for another attempt. */
  readonly failing?: number | undefined;
  /** Up to 20 of them, hanging ones first. An instance knows only of the failures since its start. */
  readonly failingEvents?: readonly FailingEventInfo[] | undefined;
  /** Grows by one with each new event; in a stream with several subjects also with each redelivery. */
  readonly received?: number | undefined;
}

/**
 * A running instance of a subscription. The counts are events.
 * @publicApi
 */
export interface SubscriptionInstance {
  readonly clientId: string;
  /** `Class.method` */
  readonly handler: string;
  readonly running: number;
  /** Delivered, and waiting for a slot, a lane or a rate limit. */
  readonly waiting: number;
  readonly failing: number;
}

/**
 * An event that waits for another attempt, or whose handler does not return.
 * @publicApi
 */
export interface FailingEventInfo {
  readonly subject: string;
  readonly sequence: number;
  readonly state: 'failing' | 'hanging';
  /** The start of the last error. */
  readonly error: string;
  readonly deliveries: number;
  readonly maxDeliveries?: number | undefined;
  readonly retryAt?: string | undefined;
  /** Whether it waits in a long backoff, which the actions of `retries` end at once. */
  readonly canRetry: boolean;
  /** Whether the handler has the option `deadLetter`. */
  readonly canDeadLetter: boolean;
}

/**
 * A dead-letter queue in the overview.
 * @publicApi
 */
export interface DeadLetterQueueOverview {
  readonly service: string;
  /** The dead-letter subject. */
  readonly queue: string;
  readonly open: number;
  /** `open` by the subject of the events, for the first 200 subjects. */
  readonly bySubject: Readonly<Record<string, number>>;
  /** The same for each of the first 50 services that have open dead letters here, since services may share a queue. */
  readonly byService: Readonly<Record<string, Pick<DeadLetterQueueOverview, 'open' | 'bySubject'>>>;
  /** True while the queue is still being indexed. */
  readonly partial: boolean;
}

/**
 * A paused subject of a service. A pause of a JetStream consumer has no author or start time.
 * @publicApi
 */
export interface Pause {
  readonly subject: string;
  readonly service: string;
  /** Set if the service has paused only this group. */
  readonly group?: string | undefined;
  readonly by?: string | undefined;
  readonly at?: string | undefined;
  /** Absent for a pause without an end. */
  readonly until?: string | undefined;
}

/**
 * The argument of `StanAdmin.resume()`.
 * @publicApi
 */
export interface ResumeRequest {
  /** A service, a group, or both, as in `orders/receipts`. */
  readonly service: string;
  /** Only this group of the service, as in an item of `paused()`. */
  readonly group?: string | undefined;
  /** The subject or pattern of the handler. */
  readonly subject: string;
  /** The service's option `control`. By default it is looked up. */
  readonly control?: string | undefined;
}

/**
 * The argument of `StanAdmin.pause()`.
 * @publicApi
 */
export interface PauseRequest extends Omit<ResumeRequest, 'group'> {
  /** Resumes automatically after this time. Unit: milliseconds. */
  readonly forMs?: number | undefined;
  /** @defaultValue `user@host` of this process */
  readonly by?: string | undefined;
}

/**
 * The argument of `StanAdmin.paused()`.
 * @publicApi
 */
export interface PausedQuery {
  readonly service?: string | undefined;
  /** A control channel that is not named after its service. */
  readonly control?: string | undefined;
}

/**
 * The result of `StanAdmin.paused()`.
 * @publicApi
 */
export interface PausedResult {
  readonly items: readonly Pause[];
  readonly unavailable: readonly UnavailableSource[];
}
