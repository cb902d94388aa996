import type { OutboxStore } from './outbox-store.js';

/**
 * Records which events have counted, in the transaction that their handlers write in. The class is also the injection
 * token. `PostgresEventStore` is in `nestjs-stan/postgres`; `eventStoreContract()` of `nestjs-stan/testing`
 * examines a store of your own.
 * @publicApi
 */
export abstract class StanEventStore<Tx = unknown> {
  /** How long the ids of handled events are kept. Unit: milliseconds. */
  readonly retentionMs: number = 30 * 24 * 3_600_000;
  /** How often each process looks for parked events that are due. Unit: milliseconds. */
  readonly sweepMs: number = 1_000;

  /** Called once before the server subscribes: make or check the tables here. Idempotent. */
  prepare(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Rejects if the database takes no writes, as after a fail-over. Called every few seconds while no event counts, so that health
   * says it without one.
   */
  assertWritable?(): Promise<void>;

  /** How long the database lets a transaction live; undefined if there is no limit. */
  transactionLimit?(): Promise<TransactionLimit | undefined>;

  /**
   * Runs `work` in one READ COMMITTED transaction: all of it is stored, or, when it rejects, nothing.
   * Rejects with the error of `work`, and whenever the transaction was not committed: also if a statement failed and `work`
   * resolved nevertheless.
   */
  abstract transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;

  /** Records the id of an event; false if this consumer has recorded it before. Waits for another transaction that does. */
  abstract recordInbox(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean>;

  /**
   * `recordInbox()` for the events of a `StanBatch`, in as few round trips as possible. Resolves with the ids that were new,
   * in any order. Without this method, `recordInbox()` is called for each id.
   * @param messageIds - 1 to 1,000 distinct ids, sorted. Insert them in this order, or two instances can deadlock
   */
  recordInboxMany?(tx: Tx, consumer: string, messageIds: readonly string[], now: number): Promise<string[]>;

  /**
   * Like `recordInbox()`, for the runs of a handler that has `maxDeliveries`: `runId` is a string of any length, and `prune()`
   * removes it too. Without this method the broker's delivery count is used, which includes deliveries that another process
   * received while the store was down.
   */
  recordRun?(tx: Tx, consumer: string, runId: string, now: number): Promise<boolean>;

  /** Takes an event's turn, by one conditional write. Of several transactions with one version exactly one gets `next`. */
  abstract advance(tx: Tx, entity: VersionedEntity): Promise<Advance>;

  /**
   * Keeps an early event; also true if it is kept already. False if its predecessor has counted meanwhile, checked under the
   * lock that the predecessor's `advance` takes, or if another transaction has that lock: do not wait for it, since the waiting
   * connection may be the one that this transaction needs. The event is tried again later.
   */
  abstract park(tx: Tx, parked: ParkedEvent, first: number): Promise<boolean>;

  /** Takes a parked event out; undefined if there is none, or another transaction has it. */
  abstract takeParked(tx: Tx, entity: EntityVersion): Promise<ParkedEvent | undefined>;

  /**
   * Parked events whose predecessor has been counted and whose time has come.
   * @param exceptSubjects - events on these are left out, since enough of them wait for their handlers. A store may ignore it
   */
  abstract dueParked(
    consumers: readonly string[],
    now: number,
    limit: number,
    exceptSubjects?: readonly string[],
  ): Promise<EntityVersion[]>;

  /** Reads these parked events with one statement, without taking them. Without it each is read by `listParked()`. */
  listParkedVersions?(entities: readonly EntityVersion[]): Promise<ParkedEvent[]>;

  /** Counts a failed run of a parked event. */
  abstract failParked(tx: Tx, entity: EntityVersion, failure: ParkedFailure): Promise<void>;

  /** Lists parked events of one consumer, without taking them. */
  abstract listParked(consumer: string, query: ParkedQuery): Promise<ParkedEvent[]>;

  /** Gaps whose first parked event was parked before `parkedBefore`. */
  abstract gaps(consumers: readonly string[], parkedBefore: number): Promise<ParkedGap[]>;

  /** Counts parked events by stream; streams without one are left out. */
  abstract parkedByStream(consumers: readonly string[]): Promise<ParkedStream[]>;

  /** Gives versions up: raises the stored version to at least `entity.version`, and removes the events parked up to it. */
  abstract skip(tx: Tx, entity: EntityVersion): Promise<void>;

  /** Makes the parked events of an entity due at once; returns how many there are. */
  abstract retryParked(tx: Tx, entity: Omit<EntityVersion, 'version'>): Promise<number>;

  /**
   * Forgets ids of events that were handled before `handledBefore`, all or a batch of them; returns how many. Called until none is
   * left.
   */
  abstract prune(handledBefore: number): Promise<number>;

  /**
   * Returns the outbox of a service. Only needed for the option `outbox`.
   * @param onCommit - call it after `transaction()` has committed an event of this outbox, to wake the relay
   */
  openOutbox?(service: string, onCommit: () => void): OutboxStore<Tx>;

  /** True for a failure that only means "run the transaction again": a serialization failure or a deadlock. */
  isConflict(_error: unknown): boolean {
    return false;
  }
}

/**
 * A setting by which the database ends transactions that take long.
 * @publicApi
 */
export interface TransactionLimit {
  readonly setting: string;
  /** As the database writes it. */
  readonly value: string;
  /** Unit: milliseconds. */
  readonly ms: number;
}

/**
 * One version of one entity, as one service sees it.
 * @publicApi
 */
export interface EntityVersion {
  /** The service: its queue group, else its durable name, else its client id. Each service counts for itself. */
  readonly consumer: string;
  /** What kind of entity it is; shared by all subjects that report on it. */
  readonly stream: string;
  readonly key: string;
  readonly version: number;
}

/**
 * An event that asks for its turn, with the rules of its handler.
 * @publicApi
 */
export interface VersionedEntity extends EntityVersion {
  /** The number of the first version of every entity of the stream. */
  readonly first: number;
  /** `'every'`: a version runs only after the one before it. `'latest'`: any version above the stored one runs. */
  readonly mode: 'every' | 'latest';
  /** `'first'`: an unknown key begins with `first`. `'any'`: it begins with whatever version comes first. */
  readonly unknownKey: 'first' | 'any';
}

/**
 * What an event is to the stored version of its entity. `next`: its turn, and the stored version is now its own, within
 * the transaction. `nextAndParked`: the same, and events that build on it may be parked. `stale`: it, or a later one, was
 * counted before. `early`: at least one version between the stored one and this is missing.
 * @publicApi
 */
export type Advance = 'next' | 'nextAndParked' | 'stale' | 'early';

/**
 * An early event that is kept in the store, and acked, until its predecessor has been counted.
 * @publicApi
 */
export interface ParkedEvent extends EntityVersion {
  /** The handler's method. */
  readonly handler: string;
  /** The subject the event was published on, its sequence there, and when the server stored it. */
  readonly subject: string;
  readonly sequence: number;
  /** Unit: nanoseconds since 1970, as a double. */
  readonly timestampNs: number;
  /** The event's headers in their text form; empty for none. */
  readonly headerText: string;
  readonly payload: Buffer;
  /** Unit: milliseconds since 1970. */
  readonly parkedAtMs: number;
  /** Runs of its handler that failed since it was parked. */
  readonly attempts: number;
  /** Not to be run before. Unit: milliseconds since 1970. */
  readonly notBeforeMs: number;
  /** What the last run failed with. */
  readonly lastError: string | undefined;
}

/**
 * A parked event whose handler has failed.
 * @publicApi
 */
export interface ParkedFailure {
  readonly notBeforeMs: number;
  readonly lastError: string;
}

/**
 * Parked events of one entity that wait for a version which has not been counted.
 * @publicApi
 */
export interface ParkedGap {
  readonly consumer: string;
  readonly stream: string;
  readonly key: string;
  /** The version that is missing. */
  readonly expected: number;
  /** Events that are parked behind it. */
  readonly parked: number;
  /** When the first of them was parked. Unit: milliseconds since 1970. */
  readonly sinceMs: number;
}

/**
 * The parked events of one kind of entity.
 * @publicApi
 */
export interface ParkedStream {
  readonly stream: string;
  /** Unit: events. */
  readonly parked: number;
  /** When the first of them was parked. Unit: milliseconds since 1970. */
  readonly sinceMs: number;
}

/**
 * Which parked events to list.
 * @publicApi
 */
export interface ParkedQuery {
  readonly stream?: string | undefined;
  readonly key?: string | undefined;
  /** The most that are returned, in order of stream, key and version. */
  readonly limit: number;
}
