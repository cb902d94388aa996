import { AdminError } from '../../core/errors/admin.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { DeadLetterActionRequest } from '../api/dead-letters.js';
import type { IndexEntry } from './dead-letter-index.js';
import { filterByGroup } from './groups.js';

type Selection = Pick<DeadLetterActionRequest, 'sequences' | 'group' | 'all' | 'from' | 'upTo' | 'ifDone'>;

/** @throws InvalidOptionError unless exactly one kind of selection is given */
export function assertClearSelection({ sequences, group, all = false, from, upTo }: Selection): void {
  const isRange = from !== undefined || upTo !== undefined;
  const isOneKind = [sequences !== undefined, all, isRange].filter(Boolean).length === 1;
  if (isOneKind && (group === undefined || upTo !== undefined)) return;
  const given = Object.entries({ sequences, group, all: all || undefined, from, upTo }).filter(
    ([, value]) => value !== undefined,
  );
  const expected = 'exactly one of: sequences, group with upTo, all, a range of from and upTo';
  throw new InvalidOptionError('selection', expected, Object.fromEntries(given), { owner: 'StanAdmin.deadLetters' });
}

/**
 * Returns the selected entries in sequence order.
 * @throws AdminError if the selection names an unknown or done entry, or covers a channel that has no dead letters
 */
export function selectEntries(entries: readonly IndexEntry[], selection: Selection): IndexEntry[] {
  const { sequences, group, from = 0, upTo = Infinity, ifDone = 'skip' } = selection;
  const isWanted = ({ done }: IndexEntry): boolean => ifDone === 'repeat' || done === undefined;
  if (sequences !== undefined) {
    const named = findEntries(entries, sequences);
    if (ifDone === 'reject') named.forEach(assertOpen);
    return named.filter(isWanted);
  }
  assertDeadLetterChannel(entries);
  const candidates = group === undefined ? entries : filterByGroup(entries, group, upTo);
  return candidates.filter((entry) => isWanted(entry) && entry.sequence >= from && entry.sequence <= upTo);
}

/** On a channel of live events, every done marker would be delivered to its subscribers. */
function assertDeadLetterChannel(entries: readonly IndexEntry[]): void {
  if (entries.length === 0 || entries.some(({ kind }) => kind !== 'foreign')) return;
  const describe = (name: string): string =>
    `none of the ${entries.length} events there is a dead letter: ${name} takes the dead-letter subject of a service, ` +
    'such as orders:dead; nothing was sent';
  throw new AdminError('STAN_REJECTED', describe('queue'), { commandMessage: describe('--subject') });
}

function findEntries(entries: readonly IndexEntry[], sequences: readonly number[]): IndexEntry[] {
  const missing = new Set(sequences);
  const named = entries.filter(({ sequence }) => missing.delete(sequence));
  const [unknown] = missing;
  if (unknown !== undefined) throw toMissingEntryError(unknown);
  return named;
}

/** Returns a filter for the sequences that a selection may include. */
export function toSequenceFilter({ sequences, from = 0, upTo = Infinity }: Selection): (sequence: number) => boolean {
  const named = sequences === undefined ? undefined : new Set(sequences);
  return (sequence) => named?.has(sequence) ?? (sequence >= from && sequence <= upTo);
}

function assertOpen({ sequence, done }: IndexEntry): void {
  if (done === undefined) return;
  const problem = `dead letter ${sequence} was ${done.action} at ${done.at} by ${done.by}`;
  throw new AdminError('STAN_REJECTED', problem, { commandMessage: `${problem}; add --again to process it again` });
}

export function toMissingEntryError(sequence: number): AdminError {
  return new AdminError('STAN_NOT_FOUND', `there is no dead letter ${sequence}; see the list`);
}
