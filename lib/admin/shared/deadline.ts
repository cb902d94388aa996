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
  waitFor(work: Promise<unknown>, minMs = 0): Promise<boolean> {
    if (this.endMs === Infinity) return work.then(() => true);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(resolve, Math.max(minMs, this.endMs - performance.now()), false);
      void work.then(() => resolve(true), reject).finally(() => clearTimeout(timer));
    });
  }
}
