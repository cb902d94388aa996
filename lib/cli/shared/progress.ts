import { SingleBar } from 'cli-progress';
import type { CliIo } from './cli-io.js';

/** Work that finishes sooner shows no bar. */
const showAfterMs = 500;

/** A progress bar that is shown only on a terminal. */
export class Progress {
  private bar: SingleBar | undefined;
  private startedAt = performance.now();

  constructor(private readonly stream: CliIo['stderr']) {}

  show(done: number, total: number): void {
    if (this.bar === undefined && this.isWorthwhile()) this.bar = this.startBar(done, total);
    this.bar?.setTotal(total);
    this.bar?.update(done);
  }

  /** Removes the bar. The next `show()` starts a new one. */
  stop(): void {
    this.bar?.stop();
    this.bar = undefined;
    this.startedAt = performance.now();
  }

  private isWorthwhile(): boolean {
    return this.stream.isTTY === true && performance.now() - this.startedAt >= showAfterMs;
  }

  private startBar(done: number, total: number): SingleBar {
    const format = '{bar} {value}/{total}  {eta_formatted} left';
    // Leave the cursor and line wrapping enabled: after Ctrl-C the terminal would not get them back.
    const bar = new SingleBar({ format, stream: this.stream, linewrap: true, clearOnComplete: true });
    bar.start(total, done);
    return bar;
  }
}
