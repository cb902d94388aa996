import { listed } from '../../core/errors/describe.js';
import type { ChannelSource } from '../../core/reports/channel-info.js';
import { formatCount, formatDuration } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { EventSearchQuery, EventSearchResult, FoundEvent } from '../api/events.js';
import type { DeadLetterIndexes } from '../dead-letters/dead-letter-index.js';
import * as is from '../shared/arguments.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { formatTime } from '../shared/format.js';
import { ignoreUnavailable, readChannels, requireChannel } from '../shared/session.js';
import { assertQuery, EventSearch } from './event-search.js';
import { listAppSubjects } from './list-app-subjects.js';

const maxTimeMs = 30_000;
const maxEventsPerSubject = 50_000;
const defaultLimit = 100;
const concurrency = 8;
const maxListedSubjects = 10;

/** Searches several subjects, each from its newest event backwards. A warning names whatever a limit has left out. */
export async function searchSubjects(
  context: AdminContext,
  indexes: DeadLetterIndexes,
  query: EventSearchQuery,
): Promise<EventSearchResult> {
  assertQuery('search', query, { subjects: is.listOf(is.subject) });
  const { id, key, where, sinceMs, queue, entity, limit = defaultLimit } = query;
  const named = [...new Set(query.subjects)];
  const { session } = context;
  const timeMs = Math.min(context.limits.timeMs, maxTimeMs);
  const searchedEvents = Math.min(context.limits.searchedEvents, maxEventsPerSubject);
  const bounded = { ...context, limits: { ...context.limits, timeMs, searchedEvents } };
  const search = new EventSearch(bounded, indexes, { id, key, where, sinceMs, queue, entity, limit }, 'search');
  const { failures, warnings, deadline } = search;
  const channels = await session.channels(failures.onStandby);
  if (queue !== undefined) await requireChannel(await session.channels(), queue, ignoreUnavailable);
  await session.connect();
  const app = named.length > 0 ? undefined : await listAppSubjects(session, search);

  const subjects: string[] = [];
  const skipped: string[] = [];
  let matches: StoredMessage[] = [];
  let matchCount = 0;
  const searchSubject = async (subject: string): Promise<void> => {
    const channel = await channels.channel(subject, failures.onUnavailable);
    if (channel === undefined) {
      warnings.push(`left out "${subject}": the server has no such channel`);
      return;
    }
    const { events, next, searchedFrom } = await search.readBackwards(channel, app?.includes);
    subjects.push(subject);
    matchCount += events.length;
    matches = [...matches, ...events].sort(byTime).slice(-limit);
    if (next === undefined) return;
    const older = searchedFrom === undefined ? '' : ` before ${formatTime(searchedFrom.toISOString())}`;
    warnings.push(`left out the events of "${subject}"${older}; search a single subject to go further back`);
  };
  const [unpublished] = await Promise.all([
    inParallel(named.length > 0 ? named : [undefined], concurrency, (subject) => search.searchUnpublished(subject)),
    inParallel(app?.subjects ?? named, concurrency, async (subject) => {
      if (deadline.isOver) skipped.push(subject);
      else await failures.attempt('broker', `the subject "${subject}"`, () => searchSubject(subject));
    }),
  ]);
  if (skipped.length > 0) warnings.push(describeSkipped(skipped, timeMs));
  if (matchCount > limit) warnings.push(`showing only the newest ${formatCount(limit, 'match', 'matches')}`);

  return {
    items: await traceMatches(search, channels, matches),
    outbox: unpublished.flatMap(({ outbox }) => outbox),
    delayed: unpublished.flatMap(({ delayed }) => delayed),
    ...(await search.searchDeadLetters(named)),
    subjects: subjects.sort(),
    ...search.counts,
    unavailable: failures.list,
    warnings: [...new Set(warnings)],
  };
}

/** Lists the channels once for all subjects, because a listing takes a request per stream. */
async function traceMatches(
  search: EventSearch,
  source: ChannelSource,
  matches: readonly StoredMessage[],
): Promise<FoundEvent[]> {
  if (matches.length === 0) return [];
  const { failures } = search;
  const matched = await inParallel([...new Set(matches.map(({ subject }) => subject))], concurrency, (subject) =>
    failures.attempt('broker', `the subject "${subject}"`, () =>
      requireChannel(source, subject, failures.onUnavailable),
    ),
  );
  // If the list is incomplete, each trace reads its own, and reports what is missing.
  const listing = new Failures();
  const all = await listing.attempt('broker', 'the channels', () => readChannels(source, listing.onUnavailable));
  const traces = new Map<StoredMessage | undefined, FoundEvent>();
  await inParallel(
    matched.filter((channel) => channel !== undefined),
    concurrency,
    (channel) =>
      failures.attempt('broker', `the subject "${channel.subject}"`, async () => {
        const events = matches.filter(({ subject }) => subject === channel.subject);
        const found = await search.trace(channel, events, listing.list.length === 0 ? all : undefined);
        for (const [index, trace] of found.entries()) traces.set(events[index], trace);
      }),
  );
  return matches.flatMap((event) => traces.get(event) ?? []);
}

function byTime(one: StoredMessage, other: StoredMessage): number {
  return one.timestampNs - other.timestampNs || one.sequence - other.sequence;
}

function describeSkipped(subjects: readonly string[], timeMs: number): string {
  const names = subjects.slice(0, maxListedSubjects).map((subject) => `"${subject}"`);
  const more = subjects.length - names.length;
  const all = listed(more > 0 ? [...names, formatCount(more, 'more subject')] : names);
  return `left out ${all}, because the search stops after ${formatDuration(timeMs)}; search fewer subjects or a shorter period`;
}
