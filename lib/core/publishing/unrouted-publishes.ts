import type { StreamRouter } from '../driver/driver.js';
import type { StanError } from '../errors/base.js';
import type { ClockTimer } from '../util/clock.js';
import type { OrderedPublishesHost } from './ordered-publishes.js';
import { PublishDeadlines, PublishQueue, timedOut } from './publish-queue.js';
import type { PublishEntry } from './publish-queue.js';

const maxConcurrentLookups = 16;

interface UnroutedPublishesHost extends Pick<
  OrderedPublishesHost,
  'driver' | 'options' | 'clock' | 'getDisconnectCause'
> {
  /** The entry's stream is known. The entries of one stream are passed in call order. */
  onRouted(entry: PublishEntry, stream: string): void;
  /** The entry is about to fail. */
  onDropped(entry: PublishEntry): void;
}

/**
 * Holds publishes until the stream of their subject is known, and looks these streams up.
 *
 * A lookup yields all subjects of a stream, so every publish that waits for this stream is released at once, in call
 * order, and publishes to known streams never wait. The exception is a stream whose subjects the user may not read: any
 * earlier publish might belong to it, so its publishes are only released from the head of the queue.
 */
export class UnroutedPublishes {
  private readonly queue = new PublishQueue();
  private readonly deadlines: PublishDeadlines;
  /** The next entry that may need a lookup. */
  private cursor: PublishEntry | undefined;
  /** The running lookups by subject, with the entries that share their result. */
  private readonly lookups = new Map<string, PublishEntry[]>();
  /** Subjects whose lookup failed with a transient error; they are skipped until the next retry. */
  private readonly failures = new Map<string, StanError>();
  private retryTimer: ClockTimer | undefined;
  private hasRetried = false;
  private routerVersion = 0;

  constructor(
    private readonly router: StreamRouter,
    private readonly host: UnroutedPublishesHost,
  ) {
    this.deadlines = new PublishDeadlines(host.clock, this.queue, (entry) => {
      this.fail(entry, timedOut(entry, host.options.publishTimeoutMs, host.getDisconnectCause()));
      this.advance();
    });
  }

  get isEmpty(): boolean {
    return this.queue.count === 0;
  }

  /** Returns the name of the entry's stream, or keeps the entry and returns `undefined`. */
  route(entry: PublishEntry): string | undefined {
    const { queue } = this;
    // A stream may have been found a moment ago, and its earlier publishes go first.
    if (queue.count > 0) this.release();
    const stream = this.router.getStream(entry.subject);
    if (stream !== undefined && (queue.count === 0 || !stream.isPartial)) return stream.name;
    queue.append(entry);
    this.deadlines.watch();
    this.cursor ??= entry;
    this.startLookups();
    return undefined;
  }

  /** Releases the entries whose stream is known, and starts the next lookups. */
  advance(): void {
    this.release();
    this.startLookups();
  }

  /** Repeats the lookups that have failed. */
  retry(): void {
    this.cancelRetry();
    this.cursor = this.queue.oldest;
    this.advance();
  }

  failAll(createError: (entry: PublishEntry) => StanError): void {
    for (let entry = this.queue.oldest; entry !== undefined; entry = this.queue.oldest)
      this.fail(entry, createError(entry));
    this.deadlines.stop();
  }

  private release(): void {
    const hasNewStream = this.routerVersion !== this.router.version;
    this.routerVersion = this.router.version;
    for (let entry = this.queue.oldest; entry !== undefined;) {
      const { next } = entry;
      const stream = this.router.getStream(entry.subject);
      if (stream !== undefined && (!stream.isPartial || entry === this.queue.oldest)) {
        this.remove(entry);
        entry.isRouted = true;
        this.host.onRouted(entry, stream.name);
      } else if (!hasNewStream) return;
      entry = next;
    }
  }

  private startLookups(): void {
    if (!this.host.driver.isReady()) return;
    // The router may have evicted the stream of an entry that the cursor has passed.
    const { oldest } = this.queue;
    if (oldest !== undefined && oldest !== this.cursor && !this.lookups.has(oldest.subject)) this.lookUp(oldest);
    while (this.cursor !== undefined && this.lookups.size < maxConcurrentLookups) {
      const entry = this.cursor;
      this.cursor = entry.next;
      this.lookUp(entry);
    }
  }

  private lookUp(entry: PublishEntry): void {
    const { subject } = entry;
    const failure = this.failures.get(subject);
    const running = this.lookups.get(subject);
    if (failure !== undefined) entry.lastFailure = failure;
    else if (running !== undefined) running.push(entry);
    else if (this.router.getStream(subject) === undefined) void this.runLookup(subject, entry);
  }

  private async runLookup(subject: string, first: PublishEntry): Promise<void> {
    const entries = [first];
    this.lookups.set(subject, entries);
    const error = await this.router.lookUp(subject, first.timing);
    this.lookups.delete(subject);
    if (error !== undefined) {
      // Another lookup may have routed these entries in the meantime.
      this.release();
      const waiting = entries.filter(({ isRouted, isSettled }) => !isRouted && !isSettled);
      if (error.retryable && waiting.length > 0) this.scheduleRetry(subject, error);
      for (const entry of waiting) {
        if (error.retryable) entry.lastFailure = error;
        // A callback may have closed the client.
        else if (!entry.isSettled) this.fail(entry, error);
      }
    }
    this.advance();
  }

  /** The first retry comes early, since a cluster often needs only a moment to elect a leader. */
  private scheduleRetry(subject: string, error: StanError): void {
    this.failures.set(subject, error);
    if (this.retryTimer !== undefined) return;
    const { clock, options } = this.host;
    const delayMs = Math.ceil(options.ackTimeoutMs / (this.hasRetried ? 1 : 4));
    this.hasRetried = true;
    this.retryTimer = clock.startTimer(delayMs, () => this.retry());
  }

  private cancelRetry(): void {
    this.retryTimer?.cancel();
    this.retryTimer = undefined;
    this.failures.clear();
  }

  private fail(entry: PublishEntry, error: StanError): void {
    this.remove(entry);
    this.host.onDropped(entry);
    entry.release();
    entry.settle(error, undefined);
  }

  private remove(entry: PublishEntry): void {
    if (this.cursor === entry) this.cursor = entry.next;
    this.queue.remove(entry);
    if (this.queue.count > 0) return;
    this.deadlines.idle();
    this.cancelRetry();
    this.hasRetried = false;
  }
}
