import type { StoredRetry, WaitingStream } from '../../core/driver/waiting-stream.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency } from '../shared/channel-reader.js';

/**
 * The retry records of a service. A refresh reads only the new ones. The server does not report deletions, so if it has
 * fewer records than the index, some are read again to find those that are gone.
 */
export class RetryIndex {
  /** By id, in the order of their revisions. */
  private readonly byId = new Map<string, { readonly stored: StoredRetry; checkedAtMs: number }>();
  private streamId: string | undefined;
  private readUpTo = 0;

  /** Oldest revision first. */
  get records(): StoredRetry[] {
    return [...this.byId.values()].map(({ stored }) => stored);
  }

  /** The last revision that was read. */
  get revision(): number {
    return this.readUpTo;
  }

  /**
   * Resolves with false if it has stopped before the newest record.
   * @param isEnough - called with each batch of new records
   */
  async refresh(stream: WaitingStream, isEnough: (batch: readonly StoredRetry[]) => boolean): Promise<boolean> {
    const revisionBefore = this.readUpTo;
    const { id, lastRevision = 0, count = 0 } = (await stream.inspect()) ?? {};
    if (id !== this.streamId || lastRevision < revisionBefore) {
      this.byId.clear();
      this.streamId = id;
      this.readUpTo = 0;
    }
    for await (const { revision, records } of stream.scan(this.readUpTo, lastRevision)) {
      if (id !== this.streamId) return false;
      // A concurrent refresh may be ahead.
      for (const stored of records.filter((one) => one.revision > this.readUpTo)) {
        this.byId.delete(stored.id);
        this.byId.set(stored.id, { stored, checkedAtMs: 0 });
      }
      this.readUpTo = Math.max(this.readUpTo, revision);
      if (revision < lastRevision && isEnough(records)) return false;
    }
    if (this.readUpTo === lastRevision) await this.removeDeleted(stream, count);
    return true;
  }

  /** Reads a record again, and removes it unless it is still the newest of its event. */
  async check(stream: WaitingStream, stored: StoredRetry): Promise<boolean> {
    const isCurrent = (await stream.read(stored.record))?.revision === stored.revision;
    const entry = this.byId.get(stored.id);
    if (!isCurrent) this.remove(stored);
    else if (entry !== undefined) entry.checkedAtMs = Date.now();
    return isCurrent;
  }

  remove({ id, revision }: StoredRetry): void {
    if (this.byId.get(id)?.stored.revision === revision) this.byId.delete(id);
  }

  /** An event is acked after its retry, so those that have become due are checked first. The others take turns. */
  private async removeDeleted(stream: WaitingStream, count: number): Promise<void> {
    if (count === 0) this.byId.clear();
    const surplus = this.byId.size - count;
    if (surplus <= 0) return;
    const nowMs = Date.now();
    const candidates = [...this.byId.values()]
      .map(({ stored, checkedAtMs }) => {
        const { retryAt } = stored.record;
        return { stored, rank: retryAt <= nowMs && checkedAtMs < retryAt ? -1 : checkedAtMs };
      })
      .sort((one, other) => one.rank - other.rank)
      .slice(0, 2 * surplus + extraChecks);
    await inParallel(candidates, readConcurrency, async ({ stored }) => {
      if (this.byId.size > count) await this.check(stream, stored);
    });
  }
}

/** Keeps the cost of a refresh in proportion to the deletions, rather than to the number of records. */
const extraChecks = 500;
