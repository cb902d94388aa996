import { CommandError, UsageError } from '../shared/cli-io.js';
import type { EntrySummary } from './dead-letter-channel.js';

/** Selects entries by sequence, by range, or all open ones. */
export interface Selection {
  readonly sequences: readonly number[];
  readonly all?: boolean | undefined;
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  /** Includes entries that are already done. */
  readonly again?: boolean | undefined;
}

/**
 * Validates a selection before anything is read.
 * @throws UsageError unless exactly one kind of selection is given
 */
export function assertClearSelection({ sequences, all = false, from, to }: Selection): void {
  const isRange = from !== undefined || to !== undefined;
  if ([sequences.length > 0, all, isRange].filter(Boolean).length === 1) return;
  throw new UsageError('select entries with exactly one of: <sequence...>, --all, --from/--to');
}

/**
 * Returns the selected entries in sequence order.
 * @throws CommandError if the selection is empty or ambiguous, names an unknown or done entry, or covers a channel that
 * has no dead letters
 */
export function selectEntries(entries: readonly EntrySummary[], selection: Selection): EntrySummary[] {
  assertClearSelection(selection);
  const { sequences, from, to, again = false } = selection;
  if (sequences.length > 0) return namedEntries(entries, [...new Set(sequences)], again);
  assertDeadLetterChannel(entries);
  return entries.filter((entry) => (again || entry.done === undefined) && isWithin(entry.sequence, from, to));
}

/** On a channel of live events, every done marker would be delivered to its subscribers. */
function assertDeadLetterChannel(entries: readonly EntrySummary[]): void {
  if (entries.length === 0 || entries.some(({ isDeadLetter }) => isDeadLetter)) return;
  throw new CommandError(
    `none of the ${entries.length} events there is a dead letter: --subject takes the dead-letter subject of a service, such as orders:dead; nothing was sent`,
  );
}

function namedEntries(entries: readonly EntrySummary[], sequences: readonly number[], again: boolean): EntrySummary[] {
  const named = sequences.map((sequence) => findEntry(entries, sequence));
  const done = again ? undefined : named.find((entry) => entry.done !== undefined);
  if (done?.done !== undefined) {
    const { action, at, by } = done.done;
    throw new CommandError(`${done.sequence} was ${action} at ${at} by ${by}; add --again to process it again`);
  }
  return named.sort((one, other) => one.sequence - other.sequence);
}

/** @throws CommandError if no entry has this sequence */
export function findEntry(entries: readonly EntrySummary[], sequence: number): EntrySummary {
  const entry = entries.find((candidate) => candidate.sequence === sequence);
  if (entry !== undefined) return entry;
  throw new CommandError(`there is no dead letter ${sequence}; see the list`);
}

function isWithin(sequence: number, from: number | undefined, to: number | undefined): boolean {
  return (from === undefined || sequence >= from) && (to === undefined || sequence <= to);
}
