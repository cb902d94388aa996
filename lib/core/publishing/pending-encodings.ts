import type { Clock } from '../clock.js';
import type { EncodedData } from '../encoded-data.js';
import { publishOverheadBytes } from './publish-ledger.js';

/**
 * Events whose serializer has returned a promise. They continue in the order in which they came, whichever promise
 * settles first. A promise that never settles fails at its deadline, and holds up the others until then.
 */
export class PendingEncodings {
  /** In the order of arrival, which is also that of the deadlines. */
  private readonly pending = new Set<PendingEncoding>();
  private readonly emptyWaiters: (() => void)[] = [];
  private cancelTimer: (() => void) | undefined;
  private pendingBytes = 0;

  constructor(private readonly clock: Clock) {}

  get count(): number {
    return this.pending.size;
  }

  /** How much they count against the buffer: an overhead each, and their bytes once these are known. */
  get bytes(): number {
    return this.pendingBytes;
  }

  /** Waits for `bytes`, until `deadline` on the clock; then calls one of the callbacks, in turn. */
  add(bytes: EncodedData | Promise<EncodedData>, deadline: number, on: EncodingOutcome): void {
    const item: PendingEncoding = { on, deadline, bytes: publishOverheadBytes, proceed: undefined };
    this.pending.add(item);
    this.pendingBytes += item.bytes;
    this.cancelTimer ??= this.expireAt(deadline);
    const finish = (proceed: () => void, byteLength: number): void => {
      if (!this.pending.has(item)) return;
      item.proceed = proceed;
      item.bytes += byteLength;
      this.pendingBytes += byteLength;
      this.advance();
    };
    void Promise.resolve(bytes).then(
      (encoded) => finish(() => on.encoded(encoded), encoded.length),
      (error: unknown) => finish(() => on.failed(error), 0),
    );
  }

  /** Resolves once none is pending. */
  drain(): Promise<void> {
    if (this.pending.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.emptyWaiters.push(resolve));
  }

  /** Drops all that are pending. */
  abort(): void {
    for (const item of [...this.pending]) {
      this.remove(item);
      item.on.aborted();
    }
    this.notifyIfEmpty();
  }

  private advance(): void {
    for (const item of this.pending) {
      if (item.proceed === undefined) return;
      this.remove(item);
      item.proceed();
    }
    this.notifyIfEmpty();
  }

  private expireAt(deadline: number): () => void {
    return this.clock.after(Math.max(1, deadline - this.clock.nowMs()), () => this.expire());
  }

  private expire(): void {
    this.cancelTimer = undefined;
    const now = this.clock.nowMs();
    for (const item of [...this.pending]) {
      if (item.deadline > now) break;
      this.remove(item);
      item.on.expired();
    }
    const [oldest] = this.pending;
    if (oldest !== undefined) this.cancelTimer ??= this.expireAt(oldest.deadline);
    this.advance();
  }

  private remove(item: PendingEncoding): void {
    this.pending.delete(item);
    this.pendingBytes -= item.bytes;
  }

  private notifyIfEmpty(): void {
    if (this.pending.size > 0) return;
    this.cancelTimer?.();
    this.cancelTimer = undefined;
    for (const resolve of this.emptyWaiters.splice(0)) resolve();
  }
}

/** Exactly one of these is called for each event. */
interface EncodingOutcome {
  encoded(bytes: EncodedData): void;
  failed(error: unknown): void;
  /** The client was closed first. */
  aborted(): void;
  /** The deadline came first. */
  expired(): void;
}

interface PendingEncoding {
  readonly on: EncodingOutcome;
  readonly deadline: number;
  /** How much it counts against the buffer. */
  bytes: number;
  /** Continues with the event once all earlier ones are done; `undefined` until its promise has settled. */
  proceed: (() => void) | undefined;
}
