import type { Overview, StanAdmin } from '../../admin/index.js';
import { systemClock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import { isFailure } from '../shared/admin.js';

/** Runs `doctor` in the background, since it takes longer than a scrape may. */
export class DoctorPoll {
  /** `undefined` until the first run has ended. */
  latest: DoctorResult | undefined;
  private readonly task: PeriodicTask;

  constructor(admin: Pick<StanAdmin, 'overview'>) {
    this.task = new PeriodicTask({
      clock: systemClock,
      intervalMs,
      run: async () => {
        const { findings, subscriptions, unavailable } = await admin.overview({ withOldest: false });
        this.latest = { findings, subscriptions, isComplete: !unavailable.some(isFailure) };
      },
      onError: () => (this.latest = { findings: [], subscriptions: [], isComplete: false }),
    });
  }

  start(): void {
    this.task.start();
    void this.task.runNow();
  }

  stop(): void {
    this.task.stop();
  }
}

export interface DoctorResult extends Pick<Overview, 'findings' | 'subscriptions'> {
  /** False if a source could not be read, so that findings may be missing. */
  readonly isComplete: boolean;
}

const intervalMs = 15_000;
