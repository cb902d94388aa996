import type { PublishSchedule } from '../driver/driver.js';
import type { StanError } from '../errors/base.js';
import { NotConnectedError, StanClosedError } from '../errors/connection.js';
import { PayloadTooLargeError, PublishTimeoutError } from '../errors/publish.js';
import type { PublishReceipt } from '../options/publish.js';
import type { Clock, ClockTimer } from '../util/clock.js';
import type { EncodedData } from '../util/encoded-data.js';

/**
 * Pending publishes in the order of acceptance: first those that were sent, then those that wait to be sent for the
 * first time. Adding, removing and finding the next one to send take constant time.
 */
export class PublishQueue {
  private head: PublishEntry | undefined;
  private tail: PublishEntry | undefined;
  /** The first entry that was never sent. */
  private firstWaiting: PublishEntry | undefined;
  /** The next candidate to be sent again; `undefined` if there is none. */
  private resendCursor: PublishEntry | undefined;
  count = 0;
  /** The number of entries that were sent at least once. */
  sentCount = 0;

  get oldest(): PublishEntry | undefined {
    return this.head;
  }

  append(entry: PublishEntry): void {
    entry.previous = this.tail;
    if (this.tail === undefined) this.head = entry;
    else this.tail.next = entry;
    this.tail = entry;
    this.firstWaiting ??= entry;
    this.count += 1;
  }

  remove(entry: PublishEntry): void {
    const { previous, next } = entry;
    if (entry.attempts > 0) this.sentCount -= 1;
    if (this.firstWaiting === entry) this.firstWaiting = next;
    if (this.resendCursor === entry) this.resendCursor = next;
    if (previous === undefined) this.head = next;
    else previous.next = next;
    if (next === undefined) this.tail = previous;
    else next.previous = previous;
    entry.previous = entry.next = undefined;
    this.count -= 1;
  }

  /** Makes {@link nextToResend} start again with the oldest. */
  rewind(): void {
    this.resendCursor = this.head;
  }

  /** The oldest publish that was sent before this epoch, but not in it. */
  nextToResend(epoch: number): PublishEntry | undefined {
    let entry = this.resendCursor;
    while (entry !== undefined && entry !== this.firstWaiting && entry.epoch === epoch) entry = entry.next;
    this.resendCursor = entry === this.firstWaiting ? undefined : entry;
    return this.resendCursor;
  }

  /** The oldest publish that was never sent. */
  nextToSend(): PublishEntry | undefined {
    return this.firstWaiting;
  }

  /** Records an attempt to send an entry. */
  markSent(entry: PublishEntry, epoch: number): void {
    if (entry === this.firstWaiting) {
      this.firstWaiting = entry.next;
      this.sentCount += 1;
    }
    entry.attempts += 1;
    entry.epoch = epoch;
  }
}

/**
 * Receives the outcome of a publish. An object instead of a callback, since a closure takes three times the memory, and
 * thousands of publishes may be pending.
 */
export interface PublishOutcome {
  /**
   * Called exactly once, never from inside `publish()`, with either an error or a receipt. Must not throw.
   */
  settle(error: StanError | undefined, receipt: PublishReceipt | undefined): void;
}

const emptyPayload = new Uint8Array(0);

let idCount = 0;

function nextId(): number {
  idCount += 1;
  return idCount;
}

/** One publish from acceptance to settlement, and a node of the {@link PublishQueue}. */
export class PublishEntry {
  previous: PublishEntry | undefined = undefined;
  next: PublishEntry | undefined = undefined;
  isSettled = false;
  /** True once it has left `UnroutedPublishes` for the queue of its stream. */
  isRouted = false;
  /** Unique in this process, and the same for every attempt. */
  readonly id = nextId();
  /** How often it was handed to the driver. */
  attempts = 0;
  /** How many of these attempts are known not to have stored it. */
  failedAttempts = 0;
  /** How many of the failed ones never left the process. */
  unsentAttempts = 0;
  /** The epoch of the last attempt; see `OrderedPublishes`. */
  epoch = -1;
  /** The last size limit that its data was checked against. */
  checkedLimitBytes: number | undefined = undefined;
  /** Why the last failed attempt failed. */
  lastFailure: StanError | undefined = undefined;

  constructor(
    readonly subject: string,
    public data: EncodedData,
    readonly deadline: number,
    private readonly outcome: PublishOutcome,
    /** Its headers as text; empty for none. */
    public headerText: string,
    readonly timing?: PublishSchedule,
  ) {}

  /** True if an attempt left the process, and the server has not said that it was not stored. */
  get mayBeStored(): boolean {
    return this.attempts > this.failedAttempts;
  }

  get sentCount(): number {
    return this.attempts - this.unsentAttempts;
  }

  settle(error: StanError | undefined, receipt: PublishReceipt | undefined): void {
    this.outcome.settle(error, receipt);
  }

  /** Frees the payload. The driver may keep the entry until the session ends, in case of a late ack. */
  release(): void {
    this.isSettled = true;
    this.data = emptyPayload;
    this.headerText = '';
  }
}

/**
 * Expires the entries of a queue at their deadlines. One timer is enough, since the deadlines are in the queue's order.
 *
 * While anything is pending, the timer keeps the process alive: otherwise a process with nothing else to do would end
 * before its publishers learn the outcome.
 */
export class PublishDeadlines {
  private timer: ClockTimer | undefined;
  private isIdle = false;

  constructor(
    private readonly clock: Clock,
    private readonly queue: PublishQueue,
    private readonly expire: (entry: PublishEntry) => void,
  ) {}

  /** Call it after an entry was added. */
  watch(): void {
    if (this.timer === undefined) this.start();
    else if (this.isIdle) this.timer.ref();
    this.isIdle = false;
  }

  /** Call it when the queue is empty. The timer keeps running, which is cheaper than starting a new one. */
  idle(): void {
    this.isIdle = true;
    this.timer?.unref();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private start(): void {
    const { oldest } = this.queue;
    if (oldest === undefined) return;
    const delayMs = Math.max(1, oldest.deadline - this.clock.nowMs());
    this.timer = this.clock.startTimer(delayMs, () => this.onTimer());
  }

  private onTimer(): void {
    const now = this.clock.nowMs();
    // Only entries that were pending before: a callback may publish again, and must not keep this loop running.
    for (let left = this.queue.count; left > 0; left -= 1) {
      const { oldest } = this.queue;
      if (oldest === undefined || oldest.deadline > now) break;
      this.expire(oldest);
    }
    this.timer = undefined;
    this.start();
  }
}

/** For a publish that was pending when the client was closed, or that came later. */
export function closedError(subject: string, mayBeStored: boolean, cause?: StanError): StanClosedError {
  return new StanClosedError(`publish to "${subject}"${describeUncertainty(mayBeStored)}`, {
    mayBeStored,
    ...causedBy(cause),
  });
}

/** For a publish after the driver has given up. */
export function notConnected(subject: string, cause: StanError, mayBeStored: boolean): NotConnectedError {
  return new NotConnectedError(`publish to "${subject}"${describeUncertainty(mayBeStored)}`, { mayBeStored, cause });
}

/** For a publish that has reached its deadline. */
export function timedOut(
  { subject, sentCount, mayBeStored, lastFailure }: PublishEntry,
  timeoutMs: number,
  disconnectCause: StanError | undefined,
): PublishTimeoutError {
  const details = { subject, timeoutMs, attempts: sentCount, mayBeStored };
  return new PublishTimeoutError(details, causedBy(lastFailure ?? disconnectCause));
}

/** For a payload that exceeds the server's limit. */
export function tooLarge(subject: string, { length }: EncodedData, limitBytes: number): PayloadTooLargeError {
  return new PayloadTooLargeError(subject, length, Math.max(0, limitBytes));
}

function describeUncertainty(mayBeStored: boolean): string {
  return mayBeStored ? ' (it was sent, and may be stored)' : '';
}

function causedBy(cause: StanError | undefined): ErrorOptions {
  return cause === undefined ? {} : { cause };
}
