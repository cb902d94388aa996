import { retainShape } from '../kept-shapes.js';
import type { DriverMessage } from '../driver/driver.js';

/**
 * One message for one handler, from its arrival until it is settled or left for redelivery. If the message arrives
 * again meanwhile, the delivery is renewed; there is never a second one.
 */
export class Delivery {
  state: DeliveryState = 'waiting';
  /** How often the handler was started for this delivery. */
  tries = 0;
  /** When the current run was started; noted only if there are listeners. */
  startedAtMs: number | undefined = undefined;
  /** What the deserializer has read in the event beside its data. */
  headers: ReadonlyMap<string, string> | undefined = undefined;
  /** Cancels the timer of a held delivery. */
  cancelHold: (() => void) | undefined = undefined;
  /** Called when its ack wait begins again. */
  whenRenewed: (() => void) | undefined = undefined;
  /** The next delivery in the queue for a free place; only the queue sets it. */
  nextWaiting: Delivery | undefined = undefined;
  /** What its current run has thrown on the way to its end, oldest first. */
  private thrown: unknown[] | undefined = undefined;
  private settled = false;
  private renewalCount = 0;
  private runsBefore = Infinity;

  constructor(
    private latest: DriverMessage,
    private latestArrivedAtMs: number,
    private readonly onAck: (delivery: Delivery) => void,
    /** Undefined for an event that the server has delivered. */
    readonly origin?: Origin,
  ) {}

  /** The newest arrival of the message. Older ones may belong to a session that has ended. */
  get message(): DriverMessage {
    return this.latest;
  }

  /** When the newest arrival came; the server sends the message again one ack wait later. */
  get arrivedAtMs(): number {
    return this.latestArrivedAtMs;
  }

  /** Whether its handler runs. */
  isRunning(): boolean {
    return this.state === 'running';
  }

  /** Whether it was acked, by the pipeline or by the handler. */
  isSettled(): boolean {
    return this.settled;
  }

  /** False if a server that lost its state has given the same sequence to another message. */
  isSameMessage(message: DriverMessage): boolean {
    return this.latest.timestampNs === message.timestampNs;
  }

  /** Arrivals after which no handler has run. The server counts them as deliveries, although no handler has failed. */
  get renewals(): number {
    return this.renewalCount;
  }

  /** How often its handler can have run before, if the event store knows. */
  get maxRunsBefore(): number {
    return this.runsBefore;
  }

  setRunCount(before: number): void {
    this.runsBefore = before;
  }

  /** Its handler could not be started. */
  discount(): void {
    this.renewalCount += 1;
  }

  renew(message: DriverMessage, nowMs: number): void {
    if (this.state === 'waiting') this.renewalCount += 1;
    this.latest = message;
    this.latestArrivedAtMs = nowMs;
    if (this.settled) message.ack();
    this.whenRenewed?.();
  }

  /** The server has extended its ack wait, which began again at this time. */
  extended(fromMs: number): void {
    if (fromMs <= this.latestArrivedAtMs) return;
    this.latestArrivedAtMs = fromMs;
    this.whenRenewed?.();
  }

  /**
   * How long the current run waited and took; undefined if its start was not noted. The wait counts from the arrival,
   * before a retry too.
   */
  timingAt(nowMs: number): { waitedMs: number; tookMs: number } | undefined {
    const { startedAtMs, latestArrivedAtMs } = this;
    if (startedAtMs === undefined) return undefined;
    // If it was sent again while its handler runs, it arrived after the start.
    return { waitedMs: Math.max(0, startedAtMs - latestArrivedAtMs), tookMs: nowMs - startedAtMs };
  }

  /** Acks it, once; later calls do nothing. Never throws. */
  ack(): void {
    if (this.settled) return;
    this.settled = true;
    this.latest.ack();
    this.onAck(this);
  }

  /** See {@link HandlerDelivery}. */
  failedWith(error: unknown): void {
    this.thrown = [...(this.thrown ?? []), error];
  }

  /** What {@link failedWith} has noted, once. */
  takeThrown(): readonly unknown[] | undefined {
    const { thrown } = this;
    this.thrown = undefined;
    return thrown;
  }

  /** For the ack mode in which the client has acked on arrival. */
  markSettled(): void {
    this.settled = true;
  }
}

/** Where an event stands that the server has not delivered to its handler, and what happens to it there. */
export interface Origin {
  /** How long it may still wait here; after that another process may have it. Unit: milliseconds. */
  ackWaitLeftMs(): number;
  /**
   * Keeps it for another run after a failure; never rejects. An origin without this method keeps nothing: a failure that is not
   * to be tried again here makes a dead letter of the event.
   * @param laterMs - the earliest time for the next run, if the handler has asked for one
   */
  postpone?(error: unknown, deliveries: number, laterMs: number | undefined): Promise<void>;
  /** Called if the event is a dead letter, or is dropped unread. Never rejects. */
  remove?(): Promise<void>;
  /** It has left its handler: it is settled, or stays where it is. */
  left(isSettled: boolean): void;
}

/**
 * `waiting` for a free place, `running` in its handler, `held` until a moment in time, `gone` from this process
 * (settled, or left for the server to send again).
 */
type DeliveryState = 'waiting' | 'running' | 'held' | 'gone';

/**
 * A delivery as its handler and the handler's context see it: from the server, from the event store, or a dead letter that
 * is replayed.
 */
export interface HandlerDelivery {
  readonly message: Omit<DriverMessage, 'ack'>;
  /** What the deserializer has read in the event beside its data. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
  /** Undefined for an event that the server has delivered. */
  readonly origin?: Origin | undefined;
  ack(): void;
  isSettled(): boolean;
  /** Takes the event store's count of the runs before this one, for an event that the server delivers. */
  setRunCount?(before: number): void;
  /**
   * Called with an error of the run before an interceptor or an exception filter answers it, since only the answer reaches the
   * transport; see `meaningOf()`.
   */
  failedWith(error: unknown): void;
}

retainShape(new Delivery({} as DriverMessage, 0.5, () => undefined));
