/**
 * Decides which ids a store may prune from an inbox that other services may share. It prunes the ids of the consumers that it has
 * recorded for by its own retention. Any other id, such as that of a service that no longer runs, stays for the longest retention
 * among the services, and at least for the default.
 */
export class InboxRetention {
  /** The consumers for which this store has recorded an id. */
  readonly consumers = new Set<string>();

  constructor(private readonly store: { readonly retentionMs: number }) {}

  /**
   * The id, under {@link retentionConsumer}, that announces a retention above the default. It changes daily and is pruned like any
   * other, so the announcement lasts as long as the ids that it protects.
   */
  getAnnouncement(now: number): string | undefined {
    const { retentionMs } = this.store;
    return retentionMs > defaultRetentionMs ? `${retentionMs}/${Math.floor(now / dayMs)}` : undefined;
  }

  /** The time before which the ids of all consumers may be pruned. */
  getSharedCutoff(handledBefore: number, announcements: readonly string[]): number {
    const { retentionMs } = this.store;
    const longest = announcements.reduce((max, id) => Math.max(max, parseInt(id, 10) || 0), defaultRetentionMs);
    return handledBefore - Math.max(0, longest - retentionMs);
  }
}

export const retentionConsumer = '_retention';

const dayMs = 86_400_000;

const defaultRetentionMs = 30 * dayMs;
