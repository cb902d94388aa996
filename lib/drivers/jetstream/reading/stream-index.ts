import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import type { Clock } from '../../../core/util/clock.js';
import { isForbidden, unlessMissing } from '../connection/jetstream-api.js';
import type { JetStreamApi } from '../connection/jetstream-api.js';

/** Maps a consumer name or subject to the streams that have it. */
type StreamsByName = ReadonlyMap<string, readonly string[]>;

/** Subscriptions that start together share one scan for this long. */
const cacheMs = 10_000;
const concurrency = 64;

/** Scans all streams for their consumers or their subjects. */
export class StreamIndex {
  private cached: { readonly index: Promise<StreamsByName>; readonly atMs: number } | undefined;

  constructor(
    private readonly api: JetStreamApi,
    private readonly clock: Clock,
    private readonly namesIn: (stream: string) => Promise<readonly string[]>,
  ) {}

  /**
   * The streams that have a consumer of this name, or this subject, which may be a pattern. Includes streams with too
   * many subjects to list; empty if the user lacks the permission. Rejects with a `JetStreamApiError`.
   */
  async streamsWith(name: string): Promise<readonly string[]> {
    const nowMs = this.clock.nowMs();
    if (this.cached === undefined || nowMs - this.cached.atMs > cacheMs) {
      const index = this.load();
      this.cached = { index, atMs: nowMs };
      index.catch(() => (this.cached = undefined));
    }
    const index = await this.cached.index;
    const maybe = index.get('>') ?? [];
    if (!isPattern(name)) return [...(index.get(name) ?? []), ...maybe];
    return [...new Set([...index].flatMap(([found, streams]) => (covers(name, found) ? streams : maybe)))];
  }

  private async load(): Promise<StreamsByName> {
    const index = new Map<string, string[]>();
    const scan = async (stream: string): Promise<void> => {
      // The stream may just have been deleted.
      const names = await unlessMissing(this.namesIn(stream));
      for (const name of names ?? []) index.set(name, [...(index.get(name) ?? []), stream]);
    };
    const [first, ...others] = await this.api.allStreamNames();
    try {
      // The server logs every forbidden request, so the first stream is tried alone.
      if (first !== undefined) await scan(first);
      for (let from = 0; from < others.length; from += concurrency)
        await Promise.all(others.slice(from, from + concurrency).map(scan));
    } catch (error) {
      if (!isForbidden(error)) throw error;
    }
    return index;
  }
}
