import { activePauses, withoutPause, withPause } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { maxTimerMs } from '../../core/options/bounds.js';
import { systemClock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import type { ControlChannel } from './control-channel.js';

const retryIntervalMs = 30_000;

/**
 * The pauses of a service. With a control channel they are shared by all instances and survive restarts; without one
 * they apply to this instance until it stops.
 */
export class Pauses {
  private list: readonly StanPause[] = [];
  private cancelTimer: (() => void) | undefined;
  private readonly closed = new AbortController();
  /** Runs while a subject could not be resumed. */
  private readonly retry = new PeriodicTask({
    clock: systemClock,
    intervalMs: retryIntervalMs,
    signal: this.closed.signal,
    run: () => this.update(this.list),
  });

  constructor(
    private readonly control: ControlChannel | undefined,
    /** Called with the active pauses whenever they change. */
    private readonly apply: (paused: readonly StanPause[]) => Promise<void>,
    /** Called if `apply` rejects after a change from the control channel, or after a pause has expired. */
    private readonly onFailure: (error: unknown) => void,
  ) {}

  /** Subscribes to the stored pauses, and waits a limited time for the current ones. */
  async open(): Promise<void> {
    await this.control?.open((paused) => this.updateInBackground(paused));
  }

  /** Applies the stored pauses if `open()` has not received them; see {@link ControlChannel.readStored}. */
  async readStored(): Promise<void> {
    const paused = await this.control?.readStored();
    if (paused !== undefined) this.updateInBackground(paused);
  }

  get active(): readonly StanPause[] {
    return activePauses(this.list);
  }

  async pause(pause: StanPause): Promise<void> {
    await this.change(pause.subject, (paused) => withPause(paused, pause));
  }

  async resume(subject: string): Promise<void> {
    await this.change(subject, (paused) => withoutPause(paused, subject));
  }

  close(): void {
    this.closed.abort();
    this.cancelTimer?.();
  }

  private async change(subject: string, edit: (paused: readonly StanPause[]) => readonly StanPause[]): Promise<void> {
    await this.control?.publish(edit(this.list), subject);
    // Another instance may have changed the list in the meantime.
    await this.update(edit(this.list));
  }

  /** Applies a change that no caller waits for. */
  private updateInBackground(paused: readonly StanPause[]): void {
    this.update(paused).catch(this.onFailure);
  }

  private async update(paused: readonly StanPause[]): Promise<void> {
    if (this.closed.signal.aborted) return;
    this.list = paused;
    this.cancelTimer?.();
    const ends = this.active.flatMap(({ until }) => (until === undefined ? [] : Date.parse(until)));
    if (ends.length > 0) this.wakeAt(Math.min(...ends));
    try {
      await this.apply(this.active);
      this.retry.stop();
    } catch (error) {
      this.retry.start();
      throw error;
    }
  }

  private wakeAt(time: number): void {
    // A delay above the timer limit is split into several timers.
    const ms = Math.min(Math.max(0, time - systemClock.epochMs()) + 1, maxTimerMs);
    const timer = systemClock.startTimer(ms, () => this.updateInBackground(this.list));
    timer.unref();
    this.cancelTimer = () => timer.cancel();
  }
}

/**
 * The argument of `ServerStan.pause()`.
 * @publicApi
 */
export interface PauseOptions {
  /** The subject to pause, as its handler names it. */
  readonly subject: string;
  /** Resumes the subject automatically after this time. Unit: milliseconds. */
  readonly forMs?: number;
  /** Who pauses it, as `problems()` and `paused` report it. @defaultValue the client id */
  readonly by?: string;
}
