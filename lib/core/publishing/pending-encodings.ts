import type { Clock } from '../util/clock.js';
import type { EncodedData } from '../util/encoded-data.js';
import { IdleSignal } from '../util/synchronization.js';
import { publishOverheadBytes } from './publish-ledger.js';

/**
 * Events whose serializer returned a promise. They proceed in call order, whichever promise settles first. A promise
 * that never settles blocks later events until it fails at its deadline.
 */
export class PendingEncodings {
  /** In call order, which is also deadline order. */
  private readonly pending = new Set<PendingEncoding>();
  private readonly idle = new IdleSignal(() => this.pending.size === 0);
  private cancelTimer: (() => void) | undefined;
  private pendingBytes = 0;
  /** What has become of the encodings since the publish buffer was last full. */
  private backlog: 'pending' | 'finished' | 'failed' = 'finished';

  constructor(private readonly clock: Clock) {}

  get count(): number {
    return this.pending.size;
  }

  /** Their share of the publish buffer: a fixed overhead each, plus the payload once it is encoded. */
  get bytes(): number {
    return this.pendingBytes;
  }

  /** Waits for `bytes` until `deadline`, then calls one of the callbacks after those of all earlier events. */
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
      (error: unknown) => {
        this.backlog = 'failed';
        finish(() => on.failed(error), 0);
      },
    );
  }

  /** Call it when the publish buffer is full. Returns false if the serializer may have an outage. */
  recordOverflow(): boolean {
    if (this.pending.size === 0) return true;
    const hasFinished = this.backlog === 'finished';
    this.backlog = 'pending';
    return hasFinished;
  }

  /** Resolves once no encoding is pending. */
  drain(): Promise<void> {
    return this.idle.wait();
  }

  /** Aborts all pending encodings. */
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
      this.backlog = 'failed';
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
    if (this.backlog === 'pending') this.backlog = 'finished';
    this.cancelTimer?.();
    this.cancelTimer = undefined;
    this.idle.check();
  }
}

/** Exactly one of these is called for each event. */
interface EncodingOutcome {
  encoded(bytes: EncodedData): void;
  failed(error: unknown): void;
  /** The client was closed first. */
  aborted(): void;
  /** The deadline passed first. */
  expired(): void;
}

interface PendingEncoding {
  readonly on: EncodingOutcome;
  readonly deadline: number;
  /** Its share of the publish buffer. */
  bytes: number;
  /** Called once all earlier events have proceeded. `undefined` until the promise has settled. */
  proceed: (() => void) | undefined;
}
