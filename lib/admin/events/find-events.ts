import type { EventPage, EventQuery } from '../api/events.js';
import type { DeadLetterIndexes } from '../dead-letters/dead-letter-index.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { ignoreUnavailable, requireChannel } from '../shared/session.js';
import type { Session } from '../shared/session.js';
import { assertQuery, EventSearch } from './event-search.js';

/** Searches one subject, a page at a time. Rejects if nothing matches and the subject is unknown or the broker is down. */
export async function findEvents(
  context: AdminContext,
  indexes: DeadLetterIndexes,
  query: EventQuery,
): Promise<EventPage> {
  assertQuery('events', query, {
    subject: is.required(is.subject),
    sequence: is.sequence,
    order: is.oneOf('oldest', 'newest'),
    cursor: is.paging.cursor,
  });
  const { session } = context;
  const search = new EventSearch(context, indexes, query, 'events');
  if (query.queue !== undefined) await requireChannel(await session.channels(), query.queue, ignoreUnavailable);

  const broker = new Failures();
  const wantsUnpublished = query.cursor === undefined && (query.id ?? query.key ?? query.where) !== undefined;
  const [stored, { outbox, delayed }] = await Promise.all([
    broker.attempt('broker', 'the broker', () => searchChannel(session, search, query.subject)),
    wantsUnpublished ? search.searchUnpublished(query.subject) : { outbox: [], delayed: [] },
  ]);
  const hasBrokerFailed = broker.list.length > 0;
  const { deadLetters } = hasBrokerFailed ? {} : await search.searchDeadLetters([query.subject]);

  if (stored === undefined && deadLetters === undefined && outbox.length + delayed.length === 0) {
    broker.throwIfAny();
    await requireChannel(await session.channels(), query.subject);
  }

  // Delayed events are stored on the broker, so its failure covers them.
  const otherFailures = search.failures.list.filter(({ source }) => !hasBrokerFailed || source !== 'delayed');
  return {
    items: stored?.items ?? [],
    outbox,
    delayed,
    ...(deadLetters !== undefined && { deadLetters }),
    ...search.counts,
    ...(stored?.next !== undefined && { next: stored.next }),
    unavailable: [...broker.list, ...otherFailures],
    warnings: search.warnings,
  };
}

/** Resolves with `undefined` if the subject has no channel. */
async function searchChannel(
  session: Session,
  search: EventSearch,
  subject: string,
): Promise<Pick<EventPage, 'items' | 'next'> | undefined> {
  const { onStandby, onUnavailable } = search.failures;
  const channels = await session.channels(onStandby);
  const channel = await channels.channel(subject, onUnavailable);
  if (channel === undefined) return undefined;
  const { events, next } = await search.readMatches(channel);
  return { items: await search.trace(channel, events), ...(next !== undefined && { next: String(next) }) };
}
