import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import type { DeadLetterActionRequest, DeadLetterQueueQuery } from '../api/dead-letters.js';
import type { IndexEntry } from './dead-letter-index.js';
import type { DeadLetterQueue } from './dead-letter-queue.js';
import { filterByGroup } from './groups.js';
import { toMissingEntryError, toSequenceFilter } from './select-entries.js';

/*
 * Each queue of a service has its own sequences. A selection by sequence means the only queue that has such entries,
 * or else `<service>:dead`. Done entries count too, so that a repeated request never moves on to another queue.
 */

/**
 * @param found - the entry with the sequence in each queue
 * @throws AdminError if there is none, or it is ambiguous
 */
export function chooseEntry<Entry extends { readonly queue: string }>(
  query: DeadLetterQueueQuery & { readonly sequence: number },
  found: readonly (Entry | undefined)[],
): Entry {
  const entries = found.filter((entry) => entry !== undefined);
  const queues = entries.map(({ queue }) => queue);
  if (entries[0] === undefined) throw toMissingEntryError(query.sequence);
  if (!isClear(query, queues)) throw toAmbiguousError(`dead letter ${query.sequence}`, queues);
  return entries[0];
}

/**
 * Divides a request among the queues. Resolves with `undefined` while one is still being indexed.
 * @throws AdminError if the selection is ambiguous
 */
export async function splitSelection<Request extends DeadLetterActionRequest>(
  queues: readonly DeadLetterQueue[],
  request: Request,
  warn: (text: string) => void,
): Promise<(readonly [DeadLetterQueue, Request])[] | undefined> {
  const { sequences, group, upTo } = request;
  if (queues.length === 1 || request.all === true) return queues.map((queue) => [queue, request]);
  const opened = await Promise.all(queues.map(async (queue) => ({ queue, ...(await queue.open()) })));
  if (opened.some(({ isIndexed }) => !isIndexed)) return undefined;
  const isSelected = toSequenceFilter(request);
  const selected = opened.map(({ queue, entries }) => {
    const candidates = group === undefined ? entries : filterByGroup(entries, group, upTo);
    return { queue, entries: candidates.filter(({ sequence }) => isSelected(sequence)) };
  });
  const leftOut = new Set<string>();
  const choose = (what: string, isMeant: (entry: IndexEntry) => boolean): DeadLetterQueue | undefined => {
    const holders = selected.flatMap(({ queue, entries }) => {
      const meant = entries.filter(isMeant);
      return meant.length === 0 ? [] : { queue, isOpen: meant.some(({ done }) => done === undefined) };
    });
    const [first, ...others] = holders;
    const alsoOpen = others.filter(({ isOpen }) => isOpen);
    const subjects = holders.map(({ queue }) => queue.subject);
    // "It is already done" would be about an entry that the list of open ones does not show.
    const isMisleading = request.ifDone === 'reject' && first?.isOpen === false && alsoOpen.length > 0;
    if (!isClear(request, subjects) || isMisleading) throw toAmbiguousError(what, subjects);
    for (const { queue } of alsoOpen) leftOut.add(`"${queue.subject}"`);
    return first?.queue ?? queues[0];
  };
  const chosen = sequences?.map((wanted) => choose(`dead letter ${wanted}`, ({ sequence }) => sequence === wanted));
  const whole = sequences === undefined ? choose('the selection', () => true) : undefined;
  if (leftOut.size > 0)
    warn(`dead letters with the same sequences in ${listed(leftOut)} stay open; name that queue to select them`);
  return queues.flatMap((queue) => {
    const own = sequences?.filter((_, index) => chosen?.[index] === queue);
    return queue === whole || (own !== undefined && own.length > 0)
      ? [[queue, { ...request, sequences: own }] as const]
      : [];
  });
}

function isClear({ service = '' }: DeadLetterQueueQuery, queues: readonly string[]): boolean {
  return queues.length < 2 || queues[0] === getDeadLetterSubject(service);
}

function toAmbiguousError(what: string, queues: readonly string[]): AdminError {
  const problem = `${what} is in ${listed(queues.map((queue) => `"${queue}"`))}: choose one with`;
  return new AdminError('STAN_REJECTED', `${problem} queue`, { commandMessage: `${problem} --subject` });
}
