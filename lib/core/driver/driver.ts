import type { Clock } from '../clock.js';
import type { StanError } from '../errors/base.js';
import { driverFactoryKey } from '../options/connection.js';
import type { ResolvedConnectionOptions, StanDriverChoice } from '../options/connection.js';
import type { StartAt } from '../options/subscription.js';
import type { EncodedData } from '../encoded-data.js';
import type { ChannelSource } from '../channel-info.js';

/**
 * What a connection to a broker can do: the port between the rules (`core/`) and one broker's client (`drivers/*`).
 *
 * The driver owns its sessions: it opens the first one, notices that one has died, opens the next with the same client
 * id and makes every open subscription again. What it does not own are the rules: it never retries a publish, never
 * decides whether a delivery is handled, and never acks by itself except for `manualAck: false`.
 *
 * No method throws synchronously and no event is emitted from inside a call of the caller's, unless said so.
 */
export interface Driver {
  /**
   * True if the broker keeps each subject by itself, so that acks keep the order of the publishes of one subject only. Left
   * out: a server acks all publishes in their order, and while it acks nothing newer it is only slow, or silent.
   */
  readonly ordersAcksBySubject?: boolean;

  /** Maps subjects to streams, if one stream can store several subjects. Without it, each subject is ordered on its own. */
  readonly streamRouter?: StreamRouter;

  /** True while a session is up and its transport is connected: a publish now is sent at once. */
  isReady(): boolean;

  /**
   * Most bytes that the data of an event may have which goes to `subject` with `headerBytes` of headers, what the wire
   * needs beside them already taken off; may be negative. `undefined` while the server's limit is not known: before the
   * first session.
   */
  maxDataBytes(subject: string, headerBytes: number): number | undefined;

  /**
   * Opens the first session, waiting for an absent broker with jittered back-off.
   * Idempotent: concurrent and later callers get the same promise.
   * Rejects with a `StanError` when the broker stayed away for `reconnect.firstConnectTimeoutMs`, on an error that no
   * retry can mend (e.g. authorization), and with `StanClosedError` when `close()` came first. After a rejection
   * nothing stays open.
   */
  connect(): Promise<void>;

  /**
   * Sends one message in the current session; one attempt, never repeated by the driver.
   *
   * `done` is called exactly once, never synchronously: without an error once the server has acknowledged that the
   * message is stored (`guid` is its id), else with a `StanError` that says whether it may have been stored
   * ({@link PublishAttemptError}). A session that dies calls `done` of all its open attempts, in order of sending.
   * A transport that is lost for a moment calls nothing: the ack may still come after `transportRestored`.
   *
   * Does not block and does not bound: the caller keeps the window. Call it only while `isReady()`; otherwise `done`
   * gets a `not-sent` error. `headerText` are the event's headers as text (`core/payload/headers`), empty for none. `id` is
   * the publish's own number in this process, the same for every attempt: by it a broker can recognize duplicates.
   * `isRepeated`: the event was stored before, and is to be stored once more all the same, as when a dead letter is replayed.
   * `terms` are never given to a driver of STAN; a server that cannot keep them refuses the event.
   */
  publish(
    subject: string,
    data: EncodedData,
    done: PublishAttemptDone,
    headerText: string,
    id: number,
    isRepeated?: boolean,
    schedule?: PublishSchedule,
  ): void;

  /**
   * Takes back an event that was to go out later; resolves with false if none of this id waits. Tries for `limitMs`, and
   * rejects with a `StanError`. Left out by a broker that keeps no event for later.
   */
  cancel?(subject: string, id: string, limitMs: number): Promise<boolean>;

  /**
   * Checks the server now instead of at the next ping, because publishes to `subject` get no acks. The result is reported
   * through events. A driver without pings may omit it.
   */
  checkServer?(subject: string): void;

  /**
   * Subscribes; resolves once the server has confirmed. While the session is being rebuilt it waits for the next one.
   * The subscription then outlives sessions until it is closed: the driver makes it again in each new one and asks
   * `request.resumeAt()` where to start.
   * `onMessage` is called synchronously as messages arrive, in order, never after `close()` of the subscription has
   * been called, and must not throw.
   * Rejects with a `StanError` when the server refuses for good (a configuration error) or the driver is closed.
   * `duplicate durable registration` is retried with back-off, since a dead session may still hold it.
   */
  subscribe(
    request: DriverSubscriptionRequest,
    onMessage: (message: DriverMessage) => void,
  ): Promise<DriverSubscription>;

  /**
   * Talks to the clients that are connected now, by a subject of NATS itself: nothing is stored, and what permissions forbid
   * is neither said nor heard, without a word. `onMessage` also gets what this client says. Returns the function that says
   * something. To be called once connected.
   */
  openDiscovery(subject: string, onMessage: (data: Uint8Array) => void): (data: Buffer) => void;

  /** Makes the channel of a subject if there is none, as its first subscription would. Rejects as `subscribe()` does. */
  ensureChannel(subject: string): Promise<void>;

  /**
   * Closes every subscription (close, never unsubscribe: a durable survives), then the session, then the transport.
   * Idempotent, bounded by the connect timeout per step or by `withinMs` if that is less, callable in every state (during connect and reconnect too).
   * Open publish attempts are reported as `unknown` with `StanClosedError`. Never rejects: what could not be said
   * to the server is reported as an event.
   */
  close(withinMs?: number): Promise<void>;

  /**
   * Checks that what is published to this subject is kept until somebody deletes it, as dead letters must be. Rejects with a
   * `StanError` that says what to change. A broker that always keeps it leaves this out.
   */
  assertKept?(subject: string): Promise<void>;

  /**
   * The stream that answers requests to a subject, by the ack of what it stores; `undefined` for none. Left out by a broker
   * that stores nothing of other clients. Rejects if the server does not tell.
   */
  findRespondingStream?(subject: string): Promise<string | undefined>;

  /**
   * What keeps events from being handled or stored although the connection works: a sentence with its remedy for each
   * lasting problem, gone once it is over. Each was reported once, by an event.
   */
  problems?(): readonly string[];

  /** The broker in words, for what a person reads about it. */
  describe(): BrokerDescription;

  /** Adds a listener for everything that happens to the connection; returns the function that removes it. */
  on(listener: DriverEventListener): () => void;

  /** What the broker says about its channels. Left out for STAN, whose monitoring port says it. */
  readonly channels?: ChannelSource;

  /** The broker client's own connection object of the current session, for `unwrap()`; `undefined` without a session. */
  native(): unknown;
}

/** Finds the stream that stores a subject. Publishes to one stream are sent in call order. */
export interface StreamRouter {
  /** Increases whenever a stream is found that is not partial. */
  readonly version: number;
  /** The cached stream of a subject; `undefined` if it has to be looked up. */
  getStream(subject: string): StreamRoute | undefined;
  /** Finds or creates the stream of a subject and caches it. Resolves with the error if that fails; never rejects. */
  lookUp(subject: string, schedule: PublishSchedule | undefined): Promise<StanError | undefined>;
}

export interface StreamRoute {
  readonly name: string;
  /** True if the stream may have subjects that the router does not know. */
  readonly isPartial: boolean;
}

/** What a broker is called. */
export interface BrokerNames {
  /** In errors and logs. */
  readonly broker: string;
  /** In telemetry: OpenTelemetry's `messaging.system`. The conventions have no registered value for either broker. */
  readonly messagingSystem: string;
  /** Whether `subscribe()` takes a pattern, such as `orders.*.created`, and a message then has a subject of its own. */
  readonly hasPatterns?: boolean;
}

/** What is said about a broker in logs. */
export interface BrokerDescription extends Pick<BrokerNames, 'broker'> {
  /** What a lost connection means for the client's registration with the broker; the end of a sentence. */
  readonly afterTransportLost: string;
}

/** What a publisher asks of the broker besides storing the event. */
export interface PublishSchedule {
  /** When it goes out, in milliseconds since 1970; left out: at once. */
  readonly atMs?: number;
  /** Of an event that goes out later: the one that waits under the same id is replaced. */
  readonly id?: string;
  /** How long it is kept from then on. */
  readonly ttlMs?: number;
}

/** Called with the outcome of one publish attempt. */
export type PublishAttemptDone = (error: PublishAttemptError | undefined, guid: string, isDuplicate?: boolean) => void;

/**
 * Why one publish attempt did not succeed, and what that says about the message.
 * `not-sent`: it never left this process. `refused`: the server answered that it did not store it.
 * `unknown`: no answer; it may or may not be stored.
 */
export interface PublishAttemptError {
  readonly outcome: 'not-sent' | 'refused' | 'unknown';
  readonly cause: StanError;
}

/** What to subscribe to, complete and validated. */
export interface DriverSubscriptionRequest {
  readonly subject: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
  /** Where the first session starts; the server ignores it when a durable resumes. */
  readonly startAt: StartAt;
  readonly ackWaitMs: number;
  readonly maxInFlight: number;
  /** Only one member of the queue group gets events at a time, in the order of the channel, also after a change of the member. */
  readonly singleActive?: boolean;
  /** Called when another member gets the events: what has not begun here is to be given back. */
  onPinLost?(): void;
  /** False: the client acks on arrival, before the handler has run. */
  readonly manualAck: boolean;
  /**
   * Where to start when a later session subscribes again. With `serverChanged` another server process may answer, and its
   * sequences may have started over. Asked once per attempt to subscribe again; the server ignores it when a durable
   * resumes. Without a durable this is what keeps events from being skipped.
   */
  resumeAt(serverChanged: boolean): StartAt;
  /** Told if limits have dropped events behind `lastSent` before it got them, by a broker that says so when one subscribes. */
  onLost?(loss: { readonly lastSent: number; readonly lost: number }): void;
}

/** One arrival of one message. */
export interface DriverMessage {
  readonly subject: string;
  readonly sequence: number;
  /** When the server stored it, in nanoseconds since 1970 as a double (precise to about 256 ns). */
  readonly timestampNs: number;
  readonly redelivered: boolean;
  /** How often the server has sent it again: 0 for the first delivery. */
  readonly redeliveryCount: number;
  /** The payload; decoded on first use. */
  readonly data: Buffer;
  /** The payload read as UTF-8, where the driver can do that without a buffer of its own; U+FFFD for what is none. */
  readonly text?: string;
  /** The event's headers as text (`core/payload/headers`), read on first use; empty, or another client's text, if it has none. */
  readonly headerText: string;
  /** The broker client's own message object. */
  readonly native: unknown;
  /**
   * Tells the server that this delivery is done. Returns whether the ack was handed to the transport of the very
   * session and subscription that delivered it: false after either has gone. Never throws, never reaches another
   * session. More than one call sends more than one ack, which the server ignores.
   */
  ack(): boolean;
  /**
   * Whether an event that was handled here is to be handled again, since somebody has set the subscription back on the server.
   * Asked only of such events. A broker whose subscriptions cannot be set back leaves it out.
   */
  isWantedAgain?(): boolean;
  /**
   * Asks the server to send it again after this many milliseconds, to whichever member. Returns whether that was handed to
   * the transport. A broker that cannot be asked leaves it out: it sends again after ack wait.
   */
  retryAfter?(ms: number): boolean;
  /**
   * Tells the server that the event is still here, so that ack wait starts over. Resolves with whether the server has heard
   * it; never rejects. Present only if the options ask for it; the pipeline then calls it three times per ack wait.
   */
  extend?(): Promise<boolean>;
  /** Has the server send the event to another member at once. Present if only one member gets events at a time. */
  release?(): boolean;
}

/** A subscription that lives across sessions. */
export interface DriverSubscription {
  /** Whether there were events for it when it began; `undefined` if the server does not say so. */
  readonly hasEvents?: boolean | undefined;
  /** Whether its consumer is paused on the server; `undefined` if the broker has no such pauses. */
  readonly isPausedOnServer?: boolean;
  /**
   * Takes the subscription from the server (a durable stays, offline). No message arrives after the call; acks sent
   * before it are honoured, acks after it are not. Idempotent; never rejects; bounded by the connect timeout.
   */
  close(): Promise<void>;
}

/**
 * The states of a connection, in the words of Nest's `status` observable.
 * `connecting`: the first session is being opened. `connected`: a session is up. `reconnecting`: the transport or the
 * session was lost and is being made again. `disconnected`: given up; nothing more is tried. `closed`: closed by us.
 * @publicApi
 */
export type StanStatus = 'connecting' | 'connected' | 'reconnecting' | 'disconnected' | 'closed';

/**
 * Everything that can happen to a driver's connection. Events are emitted in the order in which things happen; `status`
 * follows the event that explains it.
 */
export type DriverEvent =
  | { readonly type: 'status'; readonly status: StanStatus }
  /** One attempt to open a session failed; the next comes after `retryInMs`. */
  | {
      readonly type: 'connectAttemptFailed';
      readonly attempt: number;
      readonly retryInMs: number;
      readonly error: StanError;
      /** True if the attempt before failed with the same words. */
      readonly isRepeated?: boolean;
    }
  /** The transport was lost; the session may survive it. */
  | { readonly type: 'transportLost' }
  /** The transport is back in the same session. What was on its way when it was lost may not have arrived. */
  | { readonly type: 'transportRestored' }
  /** The transport stands and the session may live, but the server does not answer pings: `isReady()` is false. */
  | { readonly type: 'serverSilent' }
  /**
   * The server answers again after at least one ping without an answer, in the same session; another process may have
   * taken over. What was on its way meanwhile may not have arrived.
   */
  | { readonly type: 'serverAnswered'; readonly silentMs: number }
  /** The session is dead for good; every open publish attempt has been reported. */
  | { readonly type: 'sessionLost'; readonly error: StanError }
  /**
   * A new session is up: publishing works, and the subscriptions are being made again; the status `connected` follows
   * when they all are. `serverChanged`: another server process may have answered than in the session before: it may
   * have started over, without the state of the old one.
   */
  | {
      readonly type: 'sessionRestored';
      readonly downMs: number;
      readonly attempts: number;
      readonly serverChanged: boolean;
    }
  /** A subscription could not be made (again) yet; it is tried again after `retryInMs`. */
  | {
      readonly type: 'subscribeAttemptFailed';
      readonly subject: string;
      readonly attempt: number;
      readonly retryInMs: number;
      readonly error: StanError;
      /** True if the attempt before failed with the same words. */
      readonly isRepeated?: boolean;
    }
  /** No further session will be tried: given up, replaced by a live client, or refused for good. */
  | { readonly type: 'gaveUp'; readonly error: StanError }
  /** Something failed that changes nothing by itself (e.g. a close request that got no answer). */
  | { readonly type: 'warning'; readonly error: StanError };

export type DriverEventListener = (event: DriverEvent) => void;

/** The listeners of a driver. They must not throw: they run inside the driver, with no one to catch it. */
export class DriverEvents {
  private readonly listeners = new Set<DriverEventListener>();

  /** Adds a listener; returns the function that removes it. */
  on(listener: DriverEventListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  emit(event: DriverEvent): void {
    for (const listener of [...this.listeners]) listener(event);
  }
}

/** Without a clock the driver follows that of the process. */
export type DriverFactory = (options: ResolvedConnectionOptions, clock?: Clock) => Driver;

/** A choice that a user can hand over without seeing into it. */
export function driverChoice(names: BrokerNames, make: DriverFactory): StanDriverChoice {
  return Object.freeze({ ...names, [driverFactoryKey]: make });
}
