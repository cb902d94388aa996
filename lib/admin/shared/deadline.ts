import { isDoneWithin } from '../../core/util/clock.js';

/** The time limit of one call. */
export class Deadline {
  private readonly endMs: number;

  constructor(ms: number) {
    this.endMs = performance.now() + ms;
  }

  get isOver(): boolean {
    return performance.now() >= this.endMs;
  }

  /** Resolves with false if the time is over before `work` is. The work continues. */
  async waitFor(work: Promise<unknown>, minMs = 0): Promise<boolean> {
    const leftMs = Math.max(minMs, this.endMs - performance.now());
    if (leftMs !== Infinity && !(await isDoneWithin(leftMs, work))) return false;
    await work;
    return true;
  }
}
