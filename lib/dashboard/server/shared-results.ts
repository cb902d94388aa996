import type { Clock } from '../../core/util/clock.js';

interface Entry {
  readonly result: Promise<unknown>;
  /** Infinite while the read is running. */
  expiresAtMs: number;
}

/** Lets all viewers share a read: while it runs, and for `maxAgeMs` after it has succeeded. */
export class SharedResults {
  private readonly entries = new Map<string, Entry>();

  constructor(
    private readonly clock: Clock,
    private readonly maxEntries = 200,
  ) {}

  get<Result>(key: string, maxAgeMs: number, read: () => Promise<Result>): Promise<Result> {
    const nowMs = this.clock.nowMs();
    for (const [known, { expiresAtMs }] of this.entries) if (expiresAtMs <= nowMs) this.entries.delete(known);
    const shared = this.entries.get(key);
    if (shared !== undefined) return shared.result as Promise<Result>;
    const result = read();
    if (this.entries.size >= this.maxEntries) return result;
    const entry: Entry = { result, expiresAtMs: Infinity };
    this.entries.set(key, entry);
    result.then(
      () => (entry.expiresAtMs = this.clock.nowMs() + maxAgeMs),
      () => (entry.expiresAtMs = -Infinity),
    );
    return result;
  }

  /** Called after an action, so that the user sees its effect at once. */
  clear(): void {
    this.entries.clear();
  }
}
