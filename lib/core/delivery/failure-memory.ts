import type { FailureTally } from './outage-detector.js';

/** Remembers the failures of a message across its deliveries. Bounded: it forgets the oldest first. */
export class FailureMemory {
  private readonly failures = new Map<number, Failure>();

  constructor(private readonly capacity: number) {}

  get(sequence: number, timestampNs: number): Failure | undefined {
    const failure = this.failures.get(sequence);
    return failure?.timestampNs === timestampNs ? failure : undefined;
  }

  set(sequence: number, failure: Failure): void {
    this.failures.delete(sequence);
    if (this.failures.size >= this.capacity) {
      const oldest = this.failures.keys().next();
      if (!oldest.done) this.failures.delete(oldest.value);
    }
    this.failures.set(sequence, failure);
  }

  /** Whether at least `count` failed events are awaiting redelivery here. */
  hasOpen(count: number, nowMs: number): boolean {
    if (this.failures.size < count) return false;
    let found = 0;
    for (const { openUntilMs } of this.failures.values()) {
      if (openUntilMs > nowMs) found += 1;
      if (found >= count) return true;
    }
    return false;
  }

  /** The failed events that are awaiting redelivery here, by sequence. */
  listOpen(nowMs: number): [number, Failure][] {
    return [...this.failures].filter(([, { openUntilMs }]) => openUntilMs > nowMs);
  }

  delete(sequence: number): void {
    // Hot path: nearly always empty.
    if (this.failures.size > 0) this.failures.delete(sequence);
  }
}

/** What this process remembers of a message whose handler has failed. */
export interface Failure {
  readonly subject: string;
  readonly timestampNs: number;
  /** Failed deliveries by the count of this process or of the server. */
  readonly deliveries: number;
  /** Redeliveries that arrived while the message was still waiting to start. */
  renewals: number;
  /** The earliest time for the next run, by the delivery clock. */
  readonly notBeforeMs: number | undefined;
  /** The wait that the handler asked for, whether the server or this process keeps it. Unit: milliseconds. */
  readonly deferMs: number | undefined;
  /**
   * True if this process will not run it again: the failure is final or deliveries are exhausted, and there is no
   * `deadLetter`.
   */
  readonly givenUp: boolean;
  /** Why it was given up. Reported again on each redelivery. */
  readonly error: unknown;
  /** The start of the last error, for operators. */
  readonly lastError: string;
  /** With the option `sparesOutages`. */
  readonly tally?: FailureTally | undefined;
  /** If it has not been redelivered here by then, another member of the queue group has it. */
  openUntilMs: number;
}

/** How long to wait for the redelivery of an unacked event, including any delay that its handler asked for. */
export function redeliveryTimeoutMs(ackWaitMs: number, deferMs = 0): number {
  return ackWaitMs * 2 + deferMs;
}
