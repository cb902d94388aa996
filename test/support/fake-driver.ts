import type {
  BrokerDescription,
  Driver,
  DriverMessage,
  DriverSubscription,
  DriverSubscriptionRequest,
  PublishAttemptDone,
  PublishAttemptError,
  DriverEvent,
  DriverEventListener,
} from '../../lib/core/driver/driver.js';
import { NotConnectedError, SessionLostError, StanClosedError } from '../../lib/core/errors/connection.js';
import { PublishRefusedError } from '../../lib/core/errors/publish.js';
import type { StanError } from '../../lib/core/errors/base.js';
import type { EncodedData } from '../../lib/core/util/encoded-data.js';
import type { StartAt } from '../../lib/core/options/subscription.js';

/** One publish attempt. The test decides its outcome unless `acksAtOnce` is set. */
export class FakePublishAttempt {
  outcome: 'open' | 'acked' | 'refused' | 'unknown' | 'not-sent' = 'open';

  constructor(
    readonly subject: string,
    readonly data: Uint8Array,
    readonly session: number,
    readonly guid: string,
    private readonly done: PublishAttemptDone,
    readonly headerText = '',
    /** Identifies the publish within the process, and is the same for all its attempts. */
    readonly id?: number,
  ) {}

  get text(): string {
    return Buffer.from(this.data).toString('utf8');
  }

  /** Acks the attempt. `isDuplicate` means that the server had already stored the event. */
  ack(isDuplicate?: boolean): void {
    if (this.settle('acked')) this.done(undefined, this.guid, isDuplicate);
  }

  /** Rejects the attempt as not stored. */
  refuse(cause: StanError = new PublishRefusedError(this.subject, 'refused by the test')): void {
    this.fail('refused', cause);
  }

  /** Reports a failure with the outcome of the caller's choice. */
  fail(outcome: PublishAttemptError['outcome'], cause: StanError): void {
    if (this.settle(outcome)) this.done({ outcome, cause }, this.guid);
  }

  private settle(outcome: FakePublishAttempt['outcome']): boolean {
    if (this.outcome !== 'open') return false;
    this.outcome = outcome;
    return true;
  }
}

/** Overrides for the defaults of a delivered message. */
export interface FakeDelivery {
  readonly sequence?: number;
  readonly data?: string | Uint8Array;
  readonly redelivered?: boolean;
  readonly redeliveryCount?: number;
  readonly timestampNs?: number;
  readonly headerText?: string;
}

/** One delivered message; `acks` counts the acks that reached the session which delivered it. */
export class FakeMessage implements DriverMessage {
  acks = 0;
  /** Acks that failed because the session or the subscription was closed. */
  lateAcks = 0;
  readonly native: unknown = { fake: this };

  constructor(
    readonly subject: string,
    readonly sequence: number,
    readonly timestampNs: number,
    readonly redelivered: boolean,
    readonly redeliveryCount: number,
    readonly data: Buffer,
    private readonly isReachable: () => boolean,
    readonly headerText = '',
  ) {}

  ack(): boolean {
    if (!this.isReachable()) {
      this.lateAcks += 1;
      return false;
    }
    this.acks += 1;
    return true;
  }
}

/** A subscription to which the test delivers messages. */
export class FakeSubscription implements DriverSubscription {
  readonly hasEvents: boolean | undefined;
  closed = false;
  readonly delivered: FakeMessage[] = [];
  /** Where each session started, the first included. */
  readonly starts: StartAt[] = [];
  private lastSequence = 0;

  constructor(
    private readonly driver: FakeDriver,
    readonly request: DriverSubscriptionRequest,
    private readonly onMessage: (message: DriverMessage) => void,
  ) {
    this.starts.push(request.startAt);
    this.hasEvents = driver.hasEvents;
  }

  /** Delivers one message. Returns `undefined` if there is no session or the subscription is closed. */
  deliver(delivery: FakeDelivery = {}): FakeMessage | undefined {
    if (this.closed || !this.driver.isReady()) return undefined;
    const { data = '{}', redeliveryCount = 0, redelivered = redeliveryCount > 0 } = delivery;
    const { sequence = this.lastSequence + 1, timestampNs = 1_700_000_000_000_000_000 + sequence * 1_000_000 } =
      delivery;
    this.lastSequence = Math.max(this.lastSequence, sequence);
    const bytes = typeof data === 'string' ? Buffer.from(data, 'utf8') : Buffer.from(data);
    const session = this.driver.session;
    const isReachable = (): boolean => !this.closed && this.driver.session === session && this.driver.isReady();
    const { subject } = this.request;
    const message = new FakeMessage(
      subject,
      sequence,
      timestampNs,
      redelivered,
      redeliveryCount,
      bytes,
      isReachable,
      delivery.headerText,
    );
    this.delivered.push(message);
    this.onMessage(message);
    return message;
  }

  resumeIn(serverChanged: boolean): void {
    if (!this.closed) this.starts.push(this.request.resumeAt(serverChanged));
  }

  async close(): Promise<void> {
    this.closed = true;
  }
}

export interface FakeDriverOptions {
  /** `true`: `connect()` succeeds by itself. `false`: it waits for `completeConnect()` or `failConnect()`. */
  readonly connectsAtOnce?: boolean;
  /** `true`: each publish is acked by itself, in the next microtask. */
  readonly acksAtOnce?: boolean;
  readonly maxPayloadBytes?: number;
  /** `true`: acks are ordered only per subject. */
  readonly ordersAcksBySubject?: boolean;
}

/** How a new session differs from the one before. */
export interface FakeRestore {
  readonly serverChanged?: boolean;
  readonly maxPayloadBytes?: number;
}

/**
 * An in-memory `Driver`, with which a test plays the server and the network. Control methods emit their events
 * synchronously.
 */
export class FakeDriver implements Driver {
  /** Requests are tested against brokers. */
  get core(): never {
    throw new Error('FakeDriver has no core NATS');
  }

  /** Counts sessions from 1; 0 before the first one. */
  session = 0;
  /** Every publish attempt that reached the fake, in order of sending. */
  readonly attempts: FakePublishAttempt[] = [];
  /** Every subscription ever made, in order. */
  readonly subscriptions: FakeSubscription[] = [];
  /** Errors with which the next subscribe calls are rejected. */
  readonly subscribeErrors: StanError[] = [];
  /** Call counts by method. */
  readonly calls = { connect: 0, publish: 0, close: 0, checkServer: 0 };
  /** The `hasEvents` of new subscriptions. */
  hasEvents: boolean | undefined;
  maxPayload: number | undefined;
  acksAtOnce: boolean;
  readonly ordersAcksBySubject: boolean;

  private state: 'idle' | 'connecting' | 'ready' | 'silent' | 'transportLost' | 'sessionLost' | 'gaveUp' | 'closed' =
    'idle';
  private readonly connectsAtOnce: boolean;
  private serverMaxPayload: number;
  private readonly listeners = new Set<DriverEventListener>();
  private readonly waiting: (() => void)[] = [];
  private connection: PromiseWithSettlers | undefined;
  private guidCount = 0;

  constructor(options: FakeDriverOptions = {}) {
    this.connectsAtOnce = options.connectsAtOnce ?? true;
    this.acksAtOnce = options.acksAtOnce ?? false;
    this.ordersAcksBySubject = options.ordersAcksBySubject ?? false;
    this.serverMaxPayload = options.maxPayloadBytes ?? 1_048_576;
  }

  // --- Driver ---

  isReady(): boolean {
    return this.state === 'ready';
  }

  describe(): BrokerDescription {
    return { broker: 'a fake', afterTransportLost: 'nothing is lost' };
  }

  maxDataBytes(): number | undefined {
    return this.maxPayload;
  }

  checkServer(): void {
    this.calls.checkServer += 1;
  }

  connect(): Promise<void> {
    this.calls.connect += 1;
    if (this.connection !== undefined) return this.connection.promise;
    if (this.state === 'closed') return Promise.reject(new StanClosedError('connect'));
    this.connection = promiseWithSettlers();
    this.state = 'connecting';
    queueMicrotask(() => {
      if (this.state !== 'connecting') return;
      this.emit({ type: 'status', status: 'connecting' });
      if (this.connectsAtOnce) this.completeConnect();
    });
    return this.connection.promise;
  }

  publish(
    subject: string,
    data: EncodedData,
    done: PublishAttemptDone,
    headerText: string,
    id?: number,
    _isRepeated?: boolean,
  ): void {
    this.calls.publish += 1;
    this.guidCount += 1;
    const guid = `guid-${this.guidCount}`;
    const attempt = new FakePublishAttempt(subject, Buffer.from(data), this.session, guid, done, headerText, id);
    if (this.state !== 'ready') {
      queueMicrotask(() => attempt.fail('not-sent', new NotConnectedError('publish')));
      return;
    }
    this.attempts.push(attempt);
    if (this.acksAtOnce) queueMicrotask(() => this.acksAtOnce && this.reaches(attempt) && attempt.ack());
  }

  openDiscovery(): () => void {
    return () => undefined;
  }

  async readLast(): Promise<undefined> {
    return undefined;
  }

  async ensureChannel(): Promise<void> {
    return undefined;
  }

  async subscribe(
    request: DriverSubscriptionRequest,
    onMessage: (message: DriverMessage) => void,
  ): Promise<FakeSubscription> {
    while (this.state !== 'ready') {
      if (this.state === 'closed' || this.state === 'gaveUp') throw new StanClosedError('subscribe');
      await new Promise<void>((resolve) => this.waiting.push(resolve));
    }
    const error = this.subscribeErrors.shift();
    if (error !== undefined) throw error;
    const subscription = new FakeSubscription(this, request, onMessage);
    this.subscriptions.push(subscription);
    return subscription;
  }

  async close(): Promise<void> {
    this.calls.close += 1;
    if (this.state === 'closed') return;
    await Promise.resolve();
    this.state = 'closed';
    for (const subscription of this.subscriptions) subscription.closed = true;
    this.connection?.reject(new StanClosedError('connect'));
    this.reportOpenAttempts(new StanClosedError('publish'));
    this.emit({ type: 'status', status: 'closed' });
    this.wake();
  }

  on(listener: DriverEventListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  native(): unknown {
    return this.session > 0 && this.state !== 'closed' ? { fakeSession: this.session } : undefined;
  }

  // --- test controls ---

  get openAttempts(): FakePublishAttempt[] {
    return this.attempts.filter((attempt) => attempt.outcome === 'open');
  }

  get listenerCount(): number {
    return this.listeners.size;
  }

  /** The only open subscription of a subject. Throws if there is none. */
  subscriptionOf(subject: string): FakeSubscription {
    const found = this.subscriptions.filter((it) => it.request.subject === subject && !it.closed);
    if (found.length !== 1) throw new Error(`${found.length} open subscriptions of ${subject}`);
    return found[0]!;
  }

  /** Completes the first connect. */
  completeConnect(): void {
    if (this.state !== 'connecting') return;
    this.beginSession();
    this.emit({ type: 'status', status: 'connected' });
    this.connection?.resolve();
    this.wake();
  }

  /** Fails the first connect permanently. */
  failConnect(error: StanError): void {
    if (this.state !== 'connecting') return;
    this.giveUp(error);
    this.connection?.reject(error);
    this.wake();
  }

  /** STAN dies while the connection stays up, so pings and publishes get no response. */
  fallSilent(): void {
    if (this.state !== 'ready') return;
    this.state = 'silent';
    this.emit({ type: 'serverSilent' });
    this.emit({ type: 'status', status: 'reconnecting' });
  }

  resumeReplies(): void {
    if (this.state !== 'silent') return;
    this.state = 'ready';
    this.emit({ type: 'serverAnswered', silentMs: 1 });
    this.emit({ type: 'status', status: 'connected' });
    this.wake();
  }

  /** Drops the connection and its in-flight acks. The session survives. */
  loseTransport(): void {
    if (this.state !== 'ready' && this.state !== 'silent') return;
    this.state = 'transportLost';
    this.emit({ type: 'transportLost' });
    this.emit({ type: 'status', status: 'reconnecting' });
  }

  restoreTransport(): void {
    if (this.state !== 'transportLost') return;
    this.state = 'ready';
    this.emit({ type: 'transportRestored' });
    this.emit({ type: 'status', status: 'connected' });
    this.wake();
  }

  /** Fails every pending attempt in order, then reports the lost session. */
  loseSession(error: StanError = new SessionLostError('fake', 'lost by the test')): void {
    if (this.state !== 'ready' && this.state !== 'silent' && this.state !== 'transportLost') return;
    this.state = 'sessionLost';
    this.reportOpenAttempts(error);
    this.emit({ type: 'sessionLost', error });
    this.emit({ type: 'status', status: 'reconnecting' });
  }

  /** Starts a new session. `serverChanged` means that it is on another server process. */
  restoreSession({ serverChanged = false, maxPayloadBytes = this.serverMaxPayload }: FakeRestore = {}): void {
    if (this.state !== 'sessionLost') return;
    this.serverMaxPayload = maxPayloadBytes;
    this.beginSession();
    for (const subscription of this.subscriptions) subscription.resumeIn(serverChanged);
    this.emit({ type: 'sessionRestored', downMs: 1, attempts: 1, serverChanged });
    this.emit({ type: 'status', status: 'connected' });
    this.wake();
  }

  /** Stops reconnecting. */
  giveUp(error: StanError = new SessionLostError('fake', 'given up by the test')): void {
    if (this.state === 'ready' || this.state === 'transportLost') this.loseSession(error);
    this.state = 'gaveUp';
    this.emit({ type: 'gaveUp', error });
    this.emit({ type: 'status', status: 'disconnected' });
  }

  /** Emits an event without changing the driver's state. */
  emit(event: DriverEvent): void {
    for (const listener of [...this.listeners]) listener(event);
  }

  private beginSession(): void {
    this.session += 1;
    this.maxPayload = this.serverMaxPayload;
    this.state = 'ready';
  }

  private reaches(attempt: FakePublishAttempt): boolean {
    return this.state === 'ready' && attempt.session === this.session;
  }

  private reportOpenAttempts(cause: StanError): void {
    for (const attempt of this.openAttempts) attempt.fail('unknown', cause);
  }

  private wake(): void {
    for (const resolve of this.waiting.splice(0)) resolve();
  }
}

interface PromiseWithSettlers {
  readonly promise: Promise<void>;
  resolve(): void;
  reject(error: Error): void;
}

function promiseWithSettlers(): PromiseWithSettlers {
  let resolve!: () => void;
  let reject!: (error: Error) => void;
  const promise = new Promise<void>((onDone, onError) => {
    resolve = onDone;
    reject = onError;
  });
  // Prevents an unhandled rejection. A caller that awaits the promise still sees the error.
  promise.catch(() => undefined);
  return { promise, resolve, reject };
}
