import { setImmediate } from '../../util/clock.js';
import type { TrackedEvent } from '../tracked-event.js';
import { freshMs } from './connection-check.js';

/**
 * With `acksOnStart()`, calls a handler only after the driver has written its event's ack to the socket. Otherwise a handler
 * that blocks or crashes the process would hold the ack back, and the event would run again in another instance.
 */
export class AckFlush {
  /** The events whose ack is still buffered, in order. */
  private readonly unflushed: TrackedEvent[] = [];

  constructor(private readonly startRun: (event: TrackedEvent) => void) {}

  /** Runs an acked event. A fresh arrival runs at once, since a socket write per event would slow fast handlers. */
  run(event: TrackedEvent, waitedMs: number): void {
    const isFresh = waitedMs <= freshMs && this.unflushed.length === 0;
    if (isFresh) this.startRun(event);
    else if (this.unflushed.push(event) === 1) setImmediate(() => this.runFlushed());
  }

  private runFlushed(): void {
    const flushed = [...this.unflushed];
    for (const event of flushed) this.startRun(event);
    // A handler's call can start another event, which must still find these here and queue behind them.
    this.unflushed.splice(0, flushed.length);
    if (this.unflushed.length > 0) setImmediate(() => this.runFlushed());
  }
}
