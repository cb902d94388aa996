import type { PublishReceipt } from '../options/publish.js';

interface Outcome {
  settle(error: Error | undefined, receipt: PublishReceipt | undefined): void;
}

/**
 * Keeps `cancel()` in call order with the delayed events of the same subject and id. A cancel starts once the earlier
 * calls have settled, and a later event waits for the cancel. Calls for other ids cannot affect each other.
 */
export class CancelOrder {
  /** By subject and id: resolves once all calls so far have settled. */
  private readonly calls = new Map<string, Promise<unknown>>();
  /** The same, up to the latest cancel. */
  private readonly cancels = new Map<string, Promise<unknown>>();

  /** Resolves once the pending cancels of an event have settled; `undefined` if there are none. Never rejects. */
  getPendingCancel(subject: string, id: string): Promise<unknown> | undefined {
    return this.cancels.get(toScheduleKey(subject, id));
  }

  /** Registers the publish of a delayed event. Returns the outcome to settle in place of `outcome`. */
  track(subject: string, id: string, outcome: Outcome): Outcome {
    const key = toScheduleKey(subject, id);
    const { promise: settled, resolve: onSettled }: PromiseWithResolvers<void> = Promise.withResolvers();
    setLatest(this.calls, key, this.calls.get(key)?.then(() => settled) ?? settled);
    return {
      settle: (error, receipt) => {
        onSettled();
        outcome.settle(error, receipt);
      },
    };
  }

  /** Runs `cancel` after the earlier calls for this event. */
  cancel(subject: string, id: string, cancel: () => Promise<boolean>): Promise<boolean> {
    const key = toScheduleKey(subject, id);
    const result = this.calls.get(key)?.then(cancel) ?? cancel();
    const settled = result.catch(() => undefined);
    setLatest(this.calls, key, settled);
    setLatest(this.cancels, key, settled);
    return result;
  }

  /** Resolves once the pending cancels have settled. */
  async drain(): Promise<void> {
    await Promise.all(this.cancels.values());
  }
}

/** Identifies a delayed event. Subjects contain no spaces. */
export function toScheduleKey(subject: string, id: string): string {
  return `${subject} ${id}`;
}

function setLatest(latest: Map<string, Promise<unknown>>, key: string, settled: Promise<unknown>): void {
  latest.set(key, settled);
  void settled.then(() => latest.get(key) === settled && latest.delete(key));
}
