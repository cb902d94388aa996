import type { Clock } from '../../../core/clock.js';
import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import { isForbidden, unlessMissing } from '../jetstream-api.js';
import type { JetStreamApi } from '../jetstream-api.js';

/** In which streams each name is. */
type StreamsByName = ReadonlyMap<string, readonly string[]>;

/** Subscriptions that look at the same time share an answer for so long. */
const cacheMs = 10_000;
/** How many streams are asked at a time. */
const concurrency = 64;

/** Asks all streams for what they have: consumers, or subjects. */
export class StreamIndex {
  private cached: { readonly index: Promise<StreamsByName>; readonly atMs: number } | undefined;

  constructor(
    private readonly api: JetStreamApi,
    private readonly clock: Clock,
    private readonly namesIn: (stream: string) => Promise<readonly string[]>,
  ) {}

  /**
   * The streams that have a consumer of that name, or a subject, which may be a pattern; none if this user must not ask for
   * it. Those of which it is not known are among them. Rejects with a `JetStreamApiError`.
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
      // The server logs each forbidden request, so one is enough.
      if (first !== undefined) await scan(first);
      for (let from = 0; from < others.length; from += concurrency)
        await Promise.all(others.slice(from, from + concurrency).map(scan));
    } catch (error) {
      if (!isForbidden(error)) throw error;
    }
    return index;
  }
}
