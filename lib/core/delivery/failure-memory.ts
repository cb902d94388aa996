import type { FailureTally } from './outage-detector.js';

/** Remembers the failures of a message across its deliveries. Bounded: it forgets the oldest first. */
export class FailureMemory {
  private readonly failures = new Map<number, Failure>();

  constructor(private readonly capacity: number) {}

  get(sequence: number, timestampNs: number): Failure | undefined {
    const failure = this.failures.get(sequence);
    return failure?.timestampNs === timestampNs ? failure : undefined;
  }

  isEmpty(): boolean {
    return this.failures.size === 0;
  }

  set(sequence: number, failure: Failure): void {
    this.failures.delete(sequence);
    if (this.failures.size >= this.capacity) {
      const oldest = this.failures.keys().next();
      if (!oldest.done) this.failures.delete(oldest.value);
    }
    this.failures.set(sequence, failure);
  }

  /** Whether at least `count` failed events are awaiting redelivery here, each in a slot of `maxInFlight`. */
  holdsSlots(count: number, nowMs: number): boolean {
    if (this.failures.size < count) return false;
    let found = 0;
    for (const { openUntilMs, holdsSlot } of this.failures.values()) {
      if (holdsSlot && openUntilMs > nowMs) found += 1;
      if (found >= count) return true;
    }
    return false;
  }

  /** The failed events that are awaiting redelivery here. */
  listOpen(nowMs: number): Failure[] {
    return [...this.failures.values()].filter(({ openUntilMs }) => openUntilMs > nowMs);
  }

  delete(sequence: number): void {
    // Hot path: nearly always empty.
    if (this.failures.size > 0) this.failures.delete(sequence);
  }
}

/** What this process remembers of a message whose handler has failed. */
export interface Failure {
  readonly subject: string;
  readonly sequence: number;
  readonly timestampNs: number;
  /** When it began to fail, or to be deferred, by the delivery clock. */
  readonly sinceMs: number;
  /** Failed deliveries by the count of this process or of the server. */
  readonly deliveries: number;
  /** Redeliveries that arrived while the message was still waiting to start. */
  renewals: number;
  /** The earliest time for the next run, by the delivery clock. */
  readonly notBeforeMs: number | undefined;
  /** The wait that the handler asked for, whether the server or this process keeps it. Unit: milliseconds. */
  readonly deferMs: number | undefined;
  /** False if the server keeps its delay, and sends other events meanwhile. */
  readonly holdsSlot: boolean;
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
