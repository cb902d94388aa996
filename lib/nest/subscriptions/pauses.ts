import { systemClock } from '../../core/clock.js';
import { activePauses, withoutPause, withPause } from '../../core/delivery/pauses.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import { maxTimerMs } from '../../core/options/rules.js';
import type { ControlChannel } from './control-channel.js';

/**
 * The pauses of a service. With a control channel all of its instances share them, and later starts find them there;
 * without one they are this instance's, until it stops.
 */
export class Pauses {
  private list: readonly StanPause[] = [];
  private cancelTimer: (() => void) | undefined;
  private isClosed = false;

  constructor(
    private readonly control: ControlChannel | undefined,
    /** Called with the pauses that hold, whenever they have changed. */
    private readonly apply: (paused: readonly StanPause[]) => Promise<void>,
    /** Called if `apply` rejects after a change that came from the control channel or with time. */
    private readonly onFailure: (error: unknown) => void,
  ) {}

  /** Resolves once the pauses of earlier starts are known. */
  async open(): Promise<void> {
    await this.control?.open((paused) => this.follow(paused));
  }

  /** Why the pauses of the control channel are not followed here; `undefined` if they are. */
  get problem(): string | undefined {
    return this.control?.problem;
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
    this.isClosed = true;
    this.cancelTimer?.();
  }

  private async change(subject: string, edit: (paused: readonly StanPause[]) => readonly StanPause[]): Promise<void> {
    await this.control?.publish(edit(this.list), subject);
    // Somebody else may have changed the list meanwhile.
    await this.become(edit(this.list));
  }

  /** Applies a change that no caller waits for. */
  private follow(paused: readonly StanPause[]): void {
    this.become(paused).catch(this.onFailure);
  }

  private async become(paused: readonly StanPause[]): Promise<void> {
    if (this.isClosed) return;
    this.list = paused;
    this.cancelTimer?.();
    const ends = this.active.flatMap(({ until }) => (until === undefined ? [] : Date.parse(until)));
    if (ends.length > 0) this.wakeAt(Math.min(...ends));
    await this.apply(this.active);
  }

  private wakeAt(time: number): void {
    // A longer time than a timer can hold is waited for in parts.
    const ms = Math.min(Math.max(0, time - Date.now()) + 1, maxTimerMs);
    const timer = systemClock.startTimer(ms, () => this.follow(this.list));
    timer.unref();
    this.cancelTimer = () => timer.cancel();
  }
}

/**
 * The argument of `ServerStan.pause()`.
 * @publicApi
 */
export interface PauseOptions {
  readonly subject: string;
  /** Resumes the subject automatically after this time. Unit: milliseconds. */
  readonly forMs?: number;
  /** Who pauses it, as health and `paused` report it. @defaultValue the client id */
  readonly by?: string;
}
