/** Decides which ids a store may prune from an inbox that other services may share: only those of its own consumers. */
export class InboxRetention {
  private readonly consumers = new Set<string>();
  /** No own id is older. Without this bound, every pass would read all ids that other services keep for longer. */
  private oldestMs = 0;

  constructor(private readonly store: { readonly retentionMs: number }) {}

  /** Called for each id that the store records. */
  add(consumer: string, handledAtMs = Infinity): void {
    this.oldestMs = this.consumers.has(consumer) ? Math.min(this.oldestMs, Math.floor(handledAtMs)) : 0;
    this.consumers.add(consumer);
  }

  /** @param remove - deletes some of the consumers' ids that were recorded from `fromMs` on and have expired */
  async prune(
    handledBefore: number,
    consumers: readonly string[],
    remove: (consumers: readonly string[], fromMs: number) => Promise<number>,
  ): Promise<number> {
    for (const consumer of consumers) this.add(consumer);
    const { size } = this.consumers;
    const removed = size === 0 ? 0 : await remove([...this.consumers], this.oldestMs);
    if (removed === 0 && size === this.consumers.size)
      this.oldestMs = Math.max(0, Math.min(Math.floor(handledBefore), Date.now()) - lateCommitMs);
    return removed;
  }

  /** Whether the inbox needs the {@link retentionRecord}. */
  get needsAnnouncement(): boolean {
    return this.store.retentionMs > thirtyDaysMs;
  }
}

/** How long the runs of an event are counted. */
export function getRunRetentionMs({ retentionMs }: { readonly retentionMs: number }): number {
  return Number.isFinite(retentionMs) ? retentionMs : thirtyDaysMs;
}

const dayMs = 86_400_000;

const thirtyDaysMs = 30 * dayMs;

/** An id becomes visible at its commit, which may be this much later than its time. */
const lateCommitMs = 3_600_000;

/**
 * A service on 1.x prunes the ids of all services after 30 days, or after the most milliseconds that an id of this consumer begins
 * with. This one announces 100 years.
 */
export const retentionRecord = { consumer: '_retention', id: `${36_500 * dayMs}/0` } as const;
