import type { Driver, PublishAttemptDone, PublishAttemptError } from '../driver/driver.js';
import type { StanError } from '../errors/base.js';
import { StanClosedError } from '../errors/connection.js';
import { PublishRefusedError } from '../errors/publish.js';
import type { ResolvedPublishOptions } from '../options/publish.js';
import { queueMicrotask } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import { AckMonitor } from './ack-monitor.js';
import { toScheduleKey } from './cancel-order.js';
import { closedError, PublishDeadlines, PublishQueue, timedOut, tooLarge } from './publish-queue.js';
import type { PublishEntry } from './publish-queue.js';

/** The part of the driver that a ledger needs. */
export type PublishDriver = Pick<
  Driver,
  'publish' | 'isReady' | 'on' | 'maxDataBytes' | 'checkServer' | 'ordersAcksBySubject' | 'streamRouter'
>;

export interface OrderedPublishesHost {
  readonly driver: PublishDriver;
  readonly options: ResolvedPublishOptions;
  readonly clock: Clock;
  readonly isRepeated: boolean;
  /** An entry was sent for the first time. */
  onFirstSent(): void;
  /** An entry was removed from the queue, to be settled. */
  onRemoved(publishes: OrderedPublishes, entry: PublishEntry): void;
  /** From now on only probes are sent, until it is known whether the attempts in flight were lost. */
  onProbing(publishes: OrderedPublishes): void;
  onAcked(entry: PublishEntry): void;
  onExpired(): void;
  /** The server has acked a probe, but not the attempts before it: they were lost. */
  onLossProven(publishes: OrderedPublishes): void;
  /** False if the whole server is silent, not just this queue's stream or channel. */
  isSuspicious(publishes: OrderedPublishes): boolean;
  /** Why the driver is disconnected, if known. */
  getDisconnectCause(): StanError | undefined;
  /** Sends waiting publishes as far as the window allows. */
  pump(publishes: OrderedPublishes): void;
}

/** The pending publishes to one stream or channel. Their acks arrive in the order of sending. */
export class OrderedPublishes {
  private readonly queue = new PublishQueue();
  private readonly deadlines: PublishDeadlines;
  private readonly ackMonitor: AckMonitor;
  /** Increases whenever everything has to be resent. Each pending publish is sent once per epoch. */
  private epoch = 0;
  /** Numbers the attempts of all publishes, in order of sending. */
  private attemptCount = 0;
  /** The delayed events with an id that are in flight, by subject and id. */
  private schedules: Set<string> | undefined;

  constructor(
    readonly key: string,
    private readonly host: OrderedPublishesHost,
  ) {
    const { clock, options } = host;
    this.deadlines = new PublishDeadlines(clock, this.queue, (entry) => this.expire(entry));
    this.ackMonitor = new AckMonitor({
      clock,
      queue: this.queue,
      ackTimeoutMs: options.ackTimeoutMs,
      sendProbe: () => this.sendProbe(),
      onProbing: () => host.onProbing(this),
      isSuspicious: () => host.isSuspicious(this),
    });
  }

  get count(): number {
    return this.queue.count;
  }

  /** The number of publishes that wait for an ack. */
  get sentCount(): number {
    return this.queue.sentCount;
  }

  /** True while only probes may be sent. */
  get isProbing(): boolean {
    return this.ackMonitor.isProbing;
  }

  /** True if no ack has come for a moment. */
  get isQuiet(): boolean {
    return this.ackMonitor.isQuiet;
  }

  /** Whether any publish waits to be sent for the first time. */
  get hasUnsent(): boolean {
    return this.queue.nextToSend() !== undefined;
  }

  get oldest(): PublishEntry | undefined {
    return this.queue.oldest;
  }

  append(entry: PublishEntry): void {
    this.queue.append(entry);
    this.deadlines.watch();
  }

  /**
   * Sends the next publish. Resends come first; a new publish also needs room in the window. Returns false if nothing
   * can be sent now.
   */
  sendNext(windowHasRoom: boolean): boolean {
    if (this.ackMonitor.isProbing) return false;
    const { queue } = this;
    const resend = queue.nextToResend(this.epoch);
    if (resend === undefined && !windowHasRoom) return false;
    const entry = resend ?? queue.nextToSend();
    if (entry === undefined || (resend === undefined && this.replacesUnacked(entry))) return false;
    if (this.checkSizeLimit(entry)) this.send(entry);
    return true;
  }

  resendAfterReconnect(): void {
    this.ackMonitor.reset();
    this.resendAll();
  }

  /** Call it when the server responds again after a silence. */
  probeNow(): void {
    this.ackMonitor.probeNow();
  }

  /** Removes an entry; the caller settles it. */
  remove(entry: PublishEntry): void {
    this.queue.remove(entry);
    if (entry.timing?.id !== undefined && entry.attempts > 0)
      this.schedules?.delete(toScheduleKey(entry.subject, entry.timing.id));
    // With nothing in flight no probe can be acked, so the waiting publishes must not depend on one.
    if (this.queue.sentCount === 0) this.ackMonitor.reset();
    if (this.queue.count === 0) this.deadlines.idle();
    this.host.onRemoved(this, entry);
    entry.release();
  }

  stop(): void {
    this.deadlines.stop();
    this.ackMonitor.stop();
  }

  /** A replacement waits for the ack of the delayed event that it replaces, which could otherwise be resent after it. */
  private replacesUnacked({ subject, timing }: PublishEntry): boolean {
    return timing?.id !== undefined && this.schedules?.has(toScheduleKey(subject, timing.id)) === true;
  }

  /** Checked again before each attempt: the limit is unknown before the first session, and servers may differ. */
  private checkSizeLimit(entry: PublishEntry): boolean {
    const limitBytes = this.host.driver.maxDataBytes(entry.subject, entry.headerText.length);
    if (limitBytes === undefined || limitBytes === entry.checkedLimitBytes) return true;
    entry.checkedLimitBytes = limitBytes;
    if (entry.data.length <= limitBytes) return true;
    const error = tooLarge(entry.subject, entry.data, limitBytes);
    this.remove(entry);
    queueMicrotask(() => entry.settle(error, undefined));
    return false;
  }

  private send(entry: PublishEntry): void {
    if (entry.attempts === 0) this.host.onFirstSent();
    this.queue.markSent(entry, this.epoch);
    const attempt = entry.attempts;
    this.attemptCount += 1;
    const attemptNumber = this.attemptCount;
    const done: PublishAttemptDone = (error, guid, isDuplicate) => {
      if (error === undefined) this.onAck(entry, attemptNumber, guid, isDuplicate);
      else this.onAttemptFailed(entry, attempt, error);
    };
    const { subject, data, headerText, id, timing } = entry;
    if (timing?.id !== undefined) (this.schedules ??= new Set()).add(toScheduleKey(subject, timing.id));
    this.host.driver.publish(subject, data, done, headerText, id, this.host.isRepeated, timing);
    this.ackMonitor.watch();
  }

  /** Sends the oldest publish again, even if the window is full, to find out whether earlier attempts were lost. */
  private sendProbe(): number | undefined {
    const { oldest } = this.queue;
    if (oldest === undefined) return undefined;
    this.host.driver.checkServer?.(oldest.subject);
    if (!this.host.driver.isReady() || !this.checkSizeLimit(oldest)) return undefined;
    this.send(oldest);
    return this.attemptCount;
  }

  /** The ack of any attempt means that the event is stored, even a late one from an earlier session. */
  private onAck(entry: PublishEntry, attemptNumber: number, guid: string, isDuplicate: boolean | undefined): void {
    this.host.onAcked(entry);
    const isLossProven = this.ackMonitor.isProbing && this.ackMonitor.provesLoss(attemptNumber);
    if (isLossProven) this.resendAll();
    if (!entry.isSettled) {
      this.remove(entry);
      const receipt = { guid, subject: entry.subject, attempts: entry.sentCount };
      entry.settle(undefined, isDuplicate === true ? { ...receipt, duplicate: true } : receipt);
    }
    if (isLossProven) this.host.onLossProven(this);
    this.host.pump(this);
  }

  private resendAll(): void {
    this.epoch += 1;
    this.queue.rewind();
  }

  /**
   * Settles the publish only if the error is permanent or the driver was closed. Otherwise the publish keeps its
   * position and is resent, on this connection or the next, until it times out.
   */
  private onAttemptFailed(entry: PublishEntry, attempt: number, { outcome, cause }: PublishAttemptError): void {
    if (entry.isSettled) return;
    entry.lastFailure = cause;
    if (outcome !== 'unknown') entry.failedAttempts += 1;
    if (outcome === 'not-sent') entry.unsentAttempts += 1;
    // A later attempt is in flight and determines the outcome.
    if (attempt !== entry.attempts) return;
    const error = toFinalError(entry, outcome, cause);
    if (error === undefined) {
      if (cause instanceof PublishRefusedError) this.ackMonitor.suspect();
      return;
    }
    this.remove(entry);
    entry.settle(error, undefined);
    this.host.pump(this);
  }

  private expire(entry: PublishEntry): void {
    this.remove(entry);
    this.ackMonitor.onExpired(entry);
    this.host.onExpired();
    entry.settle(timedOut(entry, this.host.options.publishTimeoutMs, this.host.getDisconnectCause()), undefined);
    this.host.pump(this);
  }
}

function toFinalError(
  entry: PublishEntry,
  outcome: PublishAttemptError['outcome'],
  cause: StanError,
): StanError | undefined {
  const { subject, mayBeStored } = entry;
  if (cause instanceof StanClosedError) return closedError(subject, mayBeStored, cause);
  if (outcome === 'unknown' || cause.retryable) return undefined;
  if (!(cause instanceof PublishRefusedError)) return cause;
  return mayBeStored ? new PublishRefusedError(subject, cause.reason, { cause, mayBeStored }) : cause;
}
