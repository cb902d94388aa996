import type { DeadLetter, DoneMarker } from '../../core/dead-letters/dead-letter.js';
import type { ActionResult, Page, PageQuery, PayloadView } from './common.js';

/**
 * Names dead letters: those in all queues of a service, or those in one queue. At least one field is required. Each
 * queue has its own sequences; one that several have means that of `<service>:dead`, and otherwise needs `queue`.
 * @publicApi
 */
export interface DeadLetterQueueQuery {
  readonly service?: string | undefined;
  /** Only this dead-letter subject. */
  readonly queue?: string | undefined;
}

/** A dead letter is `'open'` until it is replayed or dropped. @publicApi */
export type DeadLetterState = 'open' | 'replayed' | 'dropped';

/**
 * The error of a dead letter, without its stack.
 * @publicApi
 */
export interface DeadLetterCause {
  readonly name: string;
  readonly message: string;
  /** The innermost `cause`, as `name: message`, if the message does not contain it. */
  readonly cause?: string | undefined;
}

/**
 * The argument of `deadLetters.list()`.
 * @publicApi
 */
export interface DeadLetterListQuery extends DeadLetterQueueQuery, PageQuery {
  /** The `id` of a group. */
  readonly group?: string | undefined;
  /** @defaultValue 'open' */
  readonly state?: DeadLetterState | 'all' | undefined;
  /** Text to find in subject, handler, error, headers or payload, ignoring case. */
  readonly q?: string | undefined;
}

/**
 * A page of a dead-letter queue.
 * @publicApi
 */
export interface DeadLetterPage<Item> extends Page<Item> {
  /** True while a queue is still being indexed, if it exceeds `limits.indexedEntries`, or if one may be missing. */
  readonly partial: boolean;
}

/**
 * A dead letter without stack and payload. An unreadable message has the error name `Unreadable`, and empty names.
 * @publicApi
 */
export interface DeadLetterSummary {
  /** The dead-letter subject and its sequence there, by which all methods select it. */
  readonly queue: string;
  readonly sequence: number;
  readonly state: DeadLetterState;
  /** Set if it was replayed with an edited payload. */
  readonly isEdited?: true | undefined;
  readonly service: string;
  readonly handler: string;
  /** The subject and sequence of the event. */
  readonly subject: string;
  readonly eventSequence: number;
  readonly eventId?: string | undefined;
  /** The `id` of its group. */
  readonly group: string;
  /** The size of the payload. */
  readonly bytes: number;
  readonly deliveries: number;
  readonly failedAt: string;
  readonly error: DeadLetterCause;
}

/**
 * A whole dead letter.
 * @publicApi
 */
export interface DeadLetterDetails extends DeadLetterSummary {
  readonly publishedAt: string;
  readonly stack?: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly payload: PayloadView;
  /** With the option `traceUrl`, if the event was published with a trace. */
  readonly traceUrl?: string;
  /** What an edited replay has sent. Omitted if that was too large to record, or sent by an earlier release. */
  readonly editedPayload?: PayloadView | undefined;
  /** Who replayed or dropped it. `to` is the subject of the replay. */
  readonly done?: { readonly at: string; readonly by: string; readonly to?: string | undefined } | undefined;
}

/**
 * Open dead letters with the same subject, handler and error. Words with a digit or `@` are masked as `*`, except
 * an HTTP status.
 * @publicApi
 */
export interface DeadLetterGroup {
  /** The same in every process. Groups beyond the first 200 are merged into `other`. */
  readonly id: string;
  readonly queue: string;
  readonly subject: string;
  readonly handler: string;
  readonly error: DeadLetterCause;
  readonly open: number;
  readonly firstAt: string;
  readonly lastAt: string;
  /** Pass it as `upTo`, so that later dead letters stay open. */
  readonly lastSequence: number;
  /** Its open dead letters in each of the last 60 minutes, oldest first. */
  readonly perMinute: readonly number[];
}

/**
 * Selects dead letters by exactly one of: `sequences`, `group` with `upTo`, `all`, or a range of `from` and `upTo`.
 * @publicApi
 */
export interface DeadLetterActionRequest extends DeadLetterQueueQuery {
  readonly sequences?: readonly number[] | undefined;
  readonly group?: string | undefined;
  readonly all?: boolean | undefined;
  readonly from?: number | undefined;
  readonly upTo?: number | undefined;
  /**
   * What to do with an entry that is already replayed or dropped. `reject` applies only to `sequences`.
   * @defaultValue 'skip'
   */
  readonly ifDone?: 'skip' | 'reject' | 'repeat' | undefined;
  /** Returns the steps without taking them. */
  readonly dryRun?: boolean | undefined;
  /** @defaultValue `user@host` of this process */
  readonly by?: string | undefined;
  /** Called before the first batch and after each. */
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
  /** Stops after the current batch, so that nothing is sent twice when the call is repeated. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The argument of `deadLetters.replay()`.
 * @publicApi
 */
export interface DeadLetterReplayRequest extends DeadLetterActionRequest {
  /**
   * `handler`: only the handler that failed. `subject`: every service that reads the event's subject.
   * @defaultValue 'handler'
   */
  readonly target?: 'handler' | 'subject' | undefined;
  /**
   * An edit of the `payload.text` of `entry()`, to send instead of the original. JSON must stay valid, and a redacted field
   * keeps its stored value unless it is replaced. Other text must have been shown whole and unchanged. Needs exactly one
   * of `sequences`.
   */
  readonly payload?: string | undefined;
  /** Returns the payload to send instead of the original. Needs exactly one of `sequences`. */
  readonly edit?:
    ((payload: Buffer, event: { subject: string; maxBytes: number }) => Buffer | Promise<Buffer>) | undefined;
}

/**
 * The outcome of a replay or a drop.
 * @publicApi
 */
export interface DeadLetterActionResult extends ActionResult {
  readonly steps: readonly DeadLetterStep[];
}

/**
 * What became of dead letters that were replayed to their handler.
 * @publicApi
 */
export interface DeadLetterReplayOutcome {
  readonly handled: number;
  /** Those that were acked without a run of the handler, as far as the running instances know. Omitted if none was. */
  readonly skipped?: Partial<Readonly<Record<ReplaySkipReason, number>>> | undefined;
  /** These are dead letters again, under a new sequence. */
  readonly failedAgain: number;
  readonly pending: number;
  /** The queue groups that the pending replays wait for. Omitted if none is pending. */
  readonly pendingGroups?: readonly string[] | undefined;
}

/**
 * `stale`: its version was already applied or skipped. `duplicate`: its id is in the inbox. `parked`: it waits for an
 * earlier version.
 * @publicApi
 */
export type ReplaySkipReason = 'stale' | 'duplicate' | 'parked';

/**
 * A dead letter that was replayed or dropped.
 * @publicApi
 */
export interface DeadLetterStep {
  readonly queue: string;
  readonly sequence: number;
  readonly action: 'replayed' | 'dropped';
  /** The subject and size of the replay. */
  readonly to: string | undefined;
  readonly bytes: number;
}

/**
 * The argument of `deadLetters.add()`.
 * @publicApi
 */
export interface DeadLetterAddRequest {
  readonly service: string;
  /** The subject and sequences of the events. */
  readonly subject: string;
  readonly sequences: readonly number[];
  /** The service's option `control`. By default it is looked up. */
  readonly control?: string | undefined;
  /** @defaultValue `user@host` of this process */
  readonly by?: string | undefined;
}

/**
 * A message of a dead-letter queue as it is stored, and its state.
 * @publicApi
 */
export interface StoredDeadLetter {
  readonly queue: string;
  readonly sequence: number;
  /** The sequence of its first part, if it is too large for one message. */
  readonly firstSequence?: number;
  readonly storedAt: Date;
  /** The raw message, or the joined parts. */
  readonly bytes: Buffer;
  /** `undefined` if this release cannot parse the message as a dead letter. */
  readonly deadLetter: DeadLetter | undefined;
  /** The latest done marker; `undefined` while the entry is open. */
  readonly done: DoneMarker | undefined;
}

/**
 * The result of `deadLetters.export()`.
 * @publicApi
 */
export interface DeadLetterExport {
  /** The first of `queues`. */
  readonly queue: string;
  readonly queues: readonly string[];
  /** Why a queue of the service may be missing. */
  readonly warnings: readonly string[];
  readonly open: number;
  readonly done: number;
  /** By queue, and then oldest first. They are loaded in chunks, so the queue may be larger than memory. */
  readonly entries: AsyncIterable<StoredDeadLetter>;
}

/**
 * `StanAdmin.deadLetters`
 * @publicApi
 */
export interface StanAdminDeadLetters {
  /** Newest first. */
  list(query: DeadLetterListQuery): Promise<DeadLetterPage<DeadLetterSummary>>;
  /** Largest first. */
  groups(query: DeadLetterQueueQuery & PageQuery): Promise<DeadLetterPage<DeadLetterGroup>>;
  entry(query: DeadLetterQueueQuery & { readonly sequence: number }): Promise<DeadLetterDetails>;
  /** The open entries, or with `all` every one, without redaction. */
  export(query: DeadLetterQueueQuery & { readonly all?: boolean | undefined }): Promise<DeadLetterExport>;
  /**
   * One entry without redaction, and without building the index. Its state is recorded by later messages, which are all
   * read unless `withState` is false.
   */
  exportEntry(
    query: DeadLetterQueueQuery & { readonly sequence: number; readonly withState?: boolean | undefined },
  ): Promise<StoredDeadLetter>;
  /**
   * Sends dead letters back in order. An interrupted replay may send some twice when repeated, but loses none. Entries
   * whose queue group is gone stay open with a warning; if no others are selected, the call rejects.
   */
  replay(request: DeadLetterReplayRequest): Promise<DeadLetterActionResult>;
  /**
   * The outcome of the `last` replays to a handler. Pass the `done` of `replay()` and its selection, without which
   * somebody else's replays count too. On STAN it needs `monitoring`.
   */
  outcome(
    query: DeadLetterQueueQuery &
      Pick<DeadLetterActionRequest, 'sequences' | 'group' | 'upTo'> & { readonly last: number },
  ): Promise<DeadLetterReplayOutcome>;
  /** Marks dead letters as done without sending them. */
  drop(request: DeadLetterActionRequest): Promise<DeadLetterActionResult>;
  /**
   * Asks a service to dead-letter events at their next delivery, without running the handler. A running handler is aborted
   * at once; `warnings` names its event, since the run may still succeed.
   */
  add(request: DeadLetterAddRequest): Promise<ActionResult>;
}
