import type { EventPage, EventQuery } from '../api/events.js';
import type { DeadLetterIndexes } from '../dead-letters/dead-letter-index.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { ignoreUnavailable, requireChannel } from '../shared/session.js';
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
  const { failures, warnings } = search;
  const wantsUnpublished = query.cursor === undefined && (query.id ?? query.key ?? query.where) !== undefined;
  if (query.queue !== undefined) await requireChannel(await session.channels(), query.queue, ignoreUnavailable);
  const ofStream = new Failures();
  const [found, { outbox, delayed }] = await Promise.all([
    ofStream.attempt('broker', 'the broker', async () => {
      const channel = await (await session.channels(failures.onStandby)).channel(query.subject, failures.onUnavailable);
      if (channel === undefined) return undefined;
      const { events, next } = await search.readMatches(channel);
      return { items: await search.trace(channel, events), next };
    }),
    wantsUnpublished ? search.searchUnpublished(query.subject) : { outbox: [], delayed: [] },
  ]);
  const expired = ofStream.list.length === 0 ? await search.searchDeadLetters([query.subject]) : {};
  if (found === undefined && expired.deadLetters === undefined && outbox.length + delayed.length === 0) {
    ofStream.throwIfAny();
    await requireChannel(await session.channels(), query.subject);
  }
  return {
    items: found?.items ?? [],
    outbox,
    delayed,
    ...expired,
    ...search.counts,
    ...(found?.next !== undefined && { next: String(found.next) }),
    unavailable: [...ofStream.list, ...failures.list.filter(({ message }) => message !== ofStream.list[0]?.message)],
    warnings,
  };
}
