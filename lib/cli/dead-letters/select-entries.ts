import { CommandError, UsageError } from '../shared/cli-io.js';
import type { EntrySummary } from './dead-letter-channel.js';

/** Which entries a person means: named ones, all open ones, or the open ones of a range. */
export interface Selection {
  readonly sequences: readonly number[];
  readonly all?: boolean | undefined;
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  /** Takes entries too that are done already. */
  readonly again?: boolean | undefined;
}

/**
 * Says before anything is read whether a selection means something.
 * @throws UsageError if nothing, or two things at once, was named
 */
export function assertClearSelection({ sequences, all = false, from, to }: Selection): void {
  const isRange = from !== undefined || to !== undefined;
  if ([sequences.length > 0, all, isRange].filter(Boolean).length === 1) return;
  throw new UsageError('select entries with exactly one of: <sequence...>, --all, --from/--to');
}

/**
 * The entries that a selection means, by sequence.
 * @throws CommandError if the selection is empty or ambiguous, names an entry that is unknown or done, or means all of a
 * channel without dead letters
 */
export function selectEntries(entries: readonly EntrySummary[], selection: Selection): EntrySummary[] {
  assertClearSelection(selection);
  const { sequences, from, to, again = false } = selection;
  if (sequences.length > 0) return namedEntries(entries, [...new Set(sequences)], again);
  assertDeadLetterChannel(entries);
  return entries.filter((entry) => (again || entry.done === undefined) && isWithin(entry.sequence, from, to));
}

/** Marking everything in a channel of live events would send each of its services as many markers. */
function assertDeadLetterChannel(entries: readonly EntrySummary[]): void {
  if (entries.length === 0 || entries.some(({ isDeadLetter: isLetter }) => isLetter)) return;
  throw new CommandError(
    `none of the ${entries.length} events there is a dead letter: --subject wants the dead-letter subject of a service, such as orders:dead; nothing was sent`,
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

/**
 * The entry of this sequence.
 * @throws CommandError if there is none
 */
export function findEntry(entries: readonly EntrySummary[], sequence: number): EntrySummary {
  const entry = entries.find((candidate) => candidate.sequence === sequence);
  if (entry !== undefined) return entry;
  throw new CommandError(`there is no dead letter ${sequence}; see the list`);
}

function isWithin(sequence: number, from: number | undefined, to: number | undefined): boolean {
  return (from === undefined || sequence >= from) && (to === undefined || sequence <= to);
}
