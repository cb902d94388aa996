import type { Clock, ClockTimer } from './clock.js';

/**
 * Runs a poll or a check repeatedly. Runs never overlap: the interval begins when a run ends. A run that fails does not
 * end the task.
 */
export class PeriodicTask {
  private timer: Pick<ClockTimer, 'cancel'> | undefined;
  private started = false;
  private current: Promise<void> | undefined;

  constructor(private readonly options: PeriodicTaskOptions) {
    options.signal?.addEventListener('abort', () => this.stop(), { once: true });
  }

  get isStarted(): boolean {
    return this.started;
  }

  /** The first run follows after one interval. Does nothing if the task is already started. */
  start(): void {
    if (this.isStarted || this.options.signal?.aborted === true) return;
    this.started = true;
    this.schedule();
  }

  /** Starts no further run until `start()`. A run may call it. */
  stop(): void {
    this.started = false;
    this.cancelTimer();
  }

  /** Runs a started task now instead of at the end of the interval, or joins the current run. Never rejects. */
  runNow(): Promise<void> {
    if (this.isStarted && this.current === undefined) this.run();
    return this.whenIdle();
  }

  /** Resolves once the current run has ended. Never rejects. */
  whenIdle(): Promise<void> {
    return this.current ?? Promise.resolve();
  }

  private schedule(): void {
    if (!this.isStarted || this.timer !== undefined || this.current !== undefined) return;
    const { clock, intervalMs, keepsProcessAlive = false, isPunctual = false } = this.options;
    const ms = typeof intervalMs === 'number' ? intervalMs : intervalMs();
    if (isPunctual) {
      this.timer = { cancel: clock.after(ms, () => this.run()) };
      return;
    }
    const timer = clock.startTimer(ms, () => this.run());
    if (!keepsProcessAlive) timer.unref();
    this.timer = timer;
  }

  private run(): void {
    const { run, onError = () => undefined } = this.options;
    this.cancelTimer();
    try {
      const result = run();
      if (result instanceof Promise) {
        // The run may have restarted the task before its first `await`.
        this.cancelTimer();
        this.current = result.then(undefined, onError).then(() => {
          this.current = undefined;
          this.schedule();
        });
      }
    } catch (error) {
      onError(error);
    }
    this.schedule();
  }

  private cancelTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }
}

interface PeriodicTaskOptions {
  readonly clock: Clock;
  /** The pause between runs. A function is called before each pause, for example to back off. */
  readonly intervalMs: number | (() => number);
  readonly run: () => void | Promise<void>;
  /** Receives the error of a failed run, and must not throw. Without it the error is dropped. */
  readonly onError?: (error: unknown) => void;
  /** Stops the task permanently. */
  readonly signal?: AbortSignal;
  /** @defaultValue false */
  readonly keepsProcessAlive?: boolean;
  /**
   * Makes the virtual clock of a test stop for each run, where it would skip a poll. It also keeps the process alive.
   * @defaultValue false
   */
  readonly isPunctual?: boolean;
}
