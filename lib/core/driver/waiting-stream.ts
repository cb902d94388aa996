/**
 * A service's stream for events that wait: a record for each failed event, and the points of its rate limits. Every
 * method has a time limit, and rejects if the server does not do what was asked.
 */
export interface WaitingStream {
  /**
   * Creates the stream unless it exists, and checks that this user may write, read and delete in it. An optional stream
   * is not created if it would leave the account no room for a stream of events.
   */
  open(isOptional: boolean): Promise<void>;
  /** The record of the event that has this ack subject. */
  read(event: Pick<RetryRecord, 'ack' | 'timestampNs'>): Promise<StoredRetry | undefined>;
  /** Whether the event and its consumer are older than the stream, so that it may have failed without a record. */
  predates(event: Pick<RetryRecord, 'ack' | 'timestampNs'>): Promise<boolean>;
  /** Stores a record, and then deletes the revision that it replaces. */
  write(record: RetryRecord, previous: StoredRetry | undefined): Promise<StoredRetry>;
  /** Never rejects: a record that stays is not listed once the ack floor has passed its event. */
  delete(stored: StoredRetry): Promise<void>;
  /** Resolves with true for the first caller with this id, in any instance. */
  claim(id: string): Promise<boolean>;
  /**
   * The records after a revision, oldest first, without those that are written meanwhile. Yields `record: undefined` for
   * one that does not match, was replaced or is known to be acked.
   */
  list(after: number, matches: (record: RetryRecord) => boolean): AsyncIterable<ListedRetry>;
  /** `undefined` if the service has no such stream. Call it before the methods below. */
  inspect(consumer?: ConsumerName): Promise<WaitingStreamState | undefined>;
  /** Reads all records in a range of revisions, oldest first. Each batch has the revision that it has reached. */
  scan(after: number, upTo: number): AsyncIterable<{ readonly revision: number; readonly records: StoredRetry[] }>;
  /** The record of one event of a consumer, or else its newest record. */
  readLast(consumer: ConsumerName, sequence?: number): Promise<StoredRetry | undefined>;
  /** Leaves out the records whose consumer is gone, or has an ack floor past their event. */
  omitAcked<Stored extends StoredRetry>(records: readonly Stored[]): Promise<Stored[]>;
  /** Has a waiting event redelivered now. Resolves with false if it may be running, or its record has changed. */
  redeliver(stored: StoredRetry, deadLetterBy: string | undefined): Promise<boolean>;
}

export interface ConsumerName {
  readonly stream: string;
  readonly name: string;
}

export interface WaitingStreamState {
  /** Changes if the stream is recreated. */
  readonly id: string;
  readonly lastRevision: number;
  /** The events that have a record, at the given consumer or at all. It includes those whose record was not deleted. */
  readonly count: number;
}

/** A stored format; see CONTRIBUTING.md. Times are milliseconds since 1970. */
export interface RetryRecord {
  readonly v: 1;
  readonly subject: string;
  readonly sequence: number;
  readonly timestampNs: number;
  /** The ack subject of the last failed delivery. */
  readonly ack: string;
  readonly key?: string | undefined;
  /** With the option `version`, the result of `toVersionName()`. */
  readonly version?: string | undefined;
  /** The failed deliveries that count as attempts. */
  readonly failures: number;
  readonly error: string;
  readonly since: number;
  readonly retryAt: number;
  /** False if the handler has no `deadLetter`. */
  readonly canDeadLetter: boolean;
  /** Who wants a dead letter instead of the next attempt. */
  readonly deadLetterBy?: string | undefined;
}

export interface StoredRetry {
  /** The same for all revisions of an event's record. */
  readonly id: string;
  readonly revision: number;
  readonly record: RetryRecord;
  /** The server's count of deliveries when it was written. */
  readonly deliveries: number;
}

type ListedRetry = StoredRetry | { readonly revision: number; readonly record: undefined };
