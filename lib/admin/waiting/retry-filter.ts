import type { RetryRecord, StoredRetry } from '../../core/driver/waiting-stream.js';
import { covers } from '../../core/options/subject-patterns.js';
import type { RetryQuery } from '../api/retries.js';
import { isKeyOrAlias } from '../shared/key-alias.js';
import { maskError } from '../shared/mask-error.js';
import type { MaskReader } from '../shared/mask-reader.js';
import { RetryGrouping } from './retry-groups.js';

/** Selects the retry records of a query, in two steps, since only the second reads events. */
export class RetryFilter {
  /** Whether `omitHidden()` has left out matches because it could not read their events in time. */
  isPartial = false;
  private readonly sequences: ReadonlySet<number> | undefined;
  private readonly text: string | undefined;

  constructor(
    private readonly query: RetryQuery,
    private readonly masks: MaskReader,
    private readonly grouping = new RetryGrouping(),
  ) {
    this.sequences = query.sequences === undefined ? undefined : new Set(query.sequences);
    this.text = query.q?.toLowerCase();
  }

  /** Whether the record matches as it is stored. */
  matches({ record, revision }: StoredRetry): boolean {
    const { subject = '>', group, upTo = Infinity } = this.query;
    const { grouping } = this;
    return (
      revision <= upTo &&
      covers(subject, record.subject) &&
      this.sequences?.has(record.sequence) !== false &&
      (group === undefined || grouping.getId(record, 'error') === group || grouping.getId(record, 'key') === group) &&
      this.matchesTexts(record)
    );
  }

  /**
   * Leaves out the matches that are due to a hidden value. Errors that differ only in their ids come from the same code,
   * so one event is read for all of them.
   */
  async omitHidden(matches: readonly StoredRetry[], timeMs?: number): Promise<StoredRetry[]> {
    const { key, keys, q } = this.query;
    if ((key ?? keys ?? q) === undefined) return [...matches];
    const kinds = Map.groupBy(matches, ({ record }) => {
      const isKeyRelevant = (key ?? keys) !== undefined || this.contains(record.key);
      return JSON.stringify([record.subject, maskError(record.error), isKeyRelevant && record.key]);
    });
    const samples = [...kinds.values()].flatMap((members) =>
      members.slice(0, 1).map(({ record }) => ({ ...record, members })),
    );
    const visible = await this.masks.map(
      samples,
      ({ members, ...record }, mask, isTimedOut) => {
        const shown = { ...record, key: mask.key(record.key), error: mask.error(record.error) };
        if (this.matchesTexts(shown)) return members;
        this.isPartial ||= isTimedOut;
        return [];
      },
      timeMs,
    );
    const kept = new Set(visible.flat());
    return matches.filter((stored) => kept.has(stored));
  }

  private matchesTexts({ subject, key, error }: RetryRecord): boolean {
    const { key: wanted, keys, q } = this.query;
    const isKey = (given: string): boolean => isKeyOrAlias(given, key);
    return (
      (wanted === undefined || isKey(wanted)) &&
      keys?.some(isKey) !== false &&
      (q === undefined || isKey(q) || [subject, key, error].some((field) => this.contains(field)))
    );
  }

  private contains(field = ''): boolean {
    return this.text !== undefined && field.toLowerCase().includes(this.text);
  }
}
