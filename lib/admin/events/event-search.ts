import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { listSchedules } from '../../drivers/jetstream/delayed/list-schedules.js';
import { isForbidden } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { EventPage, EventQuery, FoundEvent } from '../api/events.js';
import type { DelayedItem, OutboxItem } from '../api/waiting.js';
import type { DeadLetterIndexes } from '../dead-letters/dead-letter-index.js';
import * as is from '../shared/arguments.js';
import { readChannel, readFirst, readLast, scanMessages } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import { Failures } from '../shared/failures.js';
import { isToolReader } from '../shared/internal-subscriptions.js';
import type { Store } from '../shared/store.js';
import { toDelayedItem } from '../waiting/delayed.js';
import { listOutbox, toOutboxItem } from '../waiting/outbox.js';
import { EventMatcher } from './event-matcher.js';
import { readRecords } from './event-records.js';
import { EventTracer } from './event-tracer.js';
import { findPause } from './find-pause.js';
import { searchDeadLetters } from './search-dead-letters.js';

/** The steps of one search for events, which share its deadline, counts and warnings. */
export class EventSearch {
  readonly failures = new Failures();
  readonly warnings: string[] = [];
  readonly deadline: Deadline;
  private readonly matcher: EventMatcher;
  private searched = 0;

  /** @throws InvalidOptionError */
  constructor(
    private readonly context: AdminContext,
    private readonly indexes: DeadLetterIndexes,
    private readonly query: Omit<EventQuery, 'subject'>,
    method: 'events' | 'search',
  ) {
    this.matcher = new EventMatcher(query, context.view, method);
    this.deadline = new Deadline(context.limits.timeMs);
  }

  get counts(): Pick<EventPage, 'searched' | 'unreadable'> {
    return { searched: this.searched, unreadable: this.matcher.unreadable };
  }

  /**
   * Adds the state at each service to events of one channel.
   * @param channels - all channels, if the caller has listed them after it read `channel`
   */
  async trace(
    channel: ChannelInfo,
    events: readonly StoredMessage[],
    channels?: readonly ChannelInfo[],
  ): Promise<FoundEvent[]> {
    const { context, query, failures, deadline } = this;
    if (events.length === 0) return [];
    const directory = await context.directory.read({ channels });
    // A pause matters only if events are waiting, and the user may lack the permission to read it.
    const waiting = channel.subscriptions.filter((one) => !isToolReader(one) && (one.isOffline || one.total > 0));
    const pauses = await inParallel(
      waiting,
      8,
      async (one) => [one, await findPause(context.session, directory, one).catch(() => undefined)] as const,
    );
    const tracer = new EventTracer(context, this.indexes, {
      pauses: new Map(pauses),
      channel,
      channels,
      failures,
      deadline,
      queue: query.queue,
    });
    const services = [...new Set(channel.subscriptions.map(getServiceName))];
    const [traced, records] = await Promise.all([
      tracer.trace(events),
      failures.readStores(context.stores, (store) =>
        readRecords(store, events, { services, view: context.view, entity: query.entity }),
      ),
    ]);
    const traces = traced.map((trace) => ({
      ...trace,
      services: trace.services.map((at) => ({ ...at, ...directory.getOwner(at.service, at.pattern ?? trace.subject) })),
    }));
    if (records.length === 0) return traces;
    return traces.map((trace, index) => ({ ...trace, records: records.flatMap((ofStore) => ofStore[index] ?? []) }));
  }

  async readMatches(channel: ChannelInfo): Promise<Matches> {
    if (channel.events === 0) return { events: [] };
    const { subject, firstSequence, lastSequence } = channel;
    const { sequence, sinceMs, cursor, limit = is.defaultLimit } = this.query;
    const { driver } = await this.context.session.connect();
    if (sequence !== undefined) {
      const isStored = sequence >= firstSequence && sequence <= lastSequence;
      const event = isStored ? await readFirst(driver, subject, sequence) : undefined;
      return { events: event?.sequence === sequence ? [event] : [] };
    }
    if (this.query.order === 'newest') return this.readBackwards(channel);
    if (Number(cursor) > lastSequence) return { events: [] };
    const first = sinceMs === undefined ? 'first' : { agoMs: sinceMs };
    let count = 0;
    let next: number | undefined;
    const events = await readChannel(driver, subject, {
      startAt: cursor === undefined ? first : { sequence: Math.max(1, Number(cursor)) },
      isWanted: (event) => {
        const isMatch = this.matcher.matches(event);
        this.searched += 1;
        if (isMatch) count += 1;
        return isMatch;
      },
      // Not called for the last event of the channel.
      isEnough: (event) => {
        if (count >= limit || this.searched >= this.context.limits.searchedEvents || this.deadline.isOver)
          next = event.sequence + 1;
        return next !== undefined;
      },
    });
    return { events, next };
  }

  /** Brokers deliver only forwards, so it reads ranges of sequences, each below the one before. */
  async readBackwards(channel: ChannelInfo, includes?: (subject: string) => boolean): Promise<Matches> {
    if (channel.events === 0) return { events: [] };
    const { subject, firstSequence } = channel;
    const { driver } = await this.context.session.connect();
    const { sinceMs = Infinity, cursor = Infinity, limit = is.defaultLimit } = this.query;
    const startMs = Date.now() - sinceMs;
    const matches: StoredMessage[] = [];
    let searched = 0;
    let searchedFrom: Date | undefined;
    let end = Math.min(Number(cursor), (await readLast(driver, subject))?.sequence ?? 0);
    for (let size = this.matcher.matchesAll ? limit : minRange; end >= firstSequence;) {
      const start = Math.max(firstSequence, end - size + 1);
      const range = { count: 0, isOld: false, matches: [] as StoredMessage[] };
      let rangeFrom: Date | undefined;
      await scanMessages(driver, subject, {
        startAt: { sequence: start },
        onMessage: (event) => {
          if (event.storedAt.getTime() < startMs) range.isOld = true;
          else if (event.sequence <= end) {
            range.count += 1;
            rangeFrom ??= event.storedAt;
            if (includes?.(event.subject) === false) return;
            if (this.matcher.matches(event) && range.matches.push(event) > limit + 1) range.matches.shift();
          }
        },
        isLast: ({ sequence }) => sequence >= end || range.count > maxRange,
      });
      // In a stream with several subjects, a range may have few events of this one, or very many.
      if (range.count > maxRange) {
        size = Math.ceil(size / 8);
        continue;
      }
      if (range.count <= maxRange / 4) size *= 4;
      searched += range.count;
      searchedFrom = rangeFrom ?? searchedFrom;
      matches.push(...range.matches.reverse());
      end = range.isOld ? 0 : start - 1;
      if (matches.length >= limit || searched >= this.context.limits.searchedEvents || this.deadline.isOver) break;
    }
    const next = matches[limit]?.sequence ?? end;
    this.searched += searched;
    return {
      events: matches.slice(0, limit),
      next: next >= firstSequence ? next : undefined,
      searchedFrom: matches.length > limit ? matches[limit - 1]?.storedAt : searchedFrom,
    };
  }

  /** Searches the outboxes and the delayed events, of all subjects if none is given. */
  async searchUnpublished(subject: string | undefined): Promise<Pick<EventPage, 'outbox' | 'delayed'>> {
    const [outboxes, delayed = []] = await Promise.all([
      this.failures.readStores(this.context.stores, (store) => this.searchOutbox(store, subject)),
      this.failures.attempt('delayed', 'delayed events', () => this.searchDelayed(subject)),
    ]);
    return { outbox: outboxes.flat(), delayed };
  }

  /** Call it last: a source that has already failed is not reported twice. */
  async searchDeadLetters(subjects: readonly string[]): Promise<Pick<EventPage, 'deadLetters'>> {
    const { context, indexes, query, failures, warnings } = this;
    if (query.cursor !== undefined || this.matcher.matchesAll) return {};
    const hasFailed = failures.list.some(({ source }) => ['broker', 'stream', 'dead-letters'].includes(source));
    const deadLetters = await (hasFailed ? new Failures() : failures).attempt('dead-letters', 'dead letters', () =>
      searchDeadLetters(context, indexes, query, subjects, (text) => warnings.push(text)),
    );
    return deadLetters === undefined || deadLetters.length === 0 ? {} : { deadLetters };
  }

  private async searchOutbox(store: Store, subject: string | undefined): Promise<OutboxItem[]> {
    const { id } = this.query;
    const { view } = this.context;
    const matcher = new EventMatcher(this.query, view);
    // The query by id also finds events beyond those that are searched one by one.
    const byId = id === undefined ? [] : ((await listOutbox(store, { subject, id }, maxOutboxEvents)) ?? []);
    const matches = new Map<string, OutboxItem>();
    for (const entry of byId) {
      const mask = await this.context.masks.readOutbox(store, entry);
      // A match of an id that `redact` hides would reveal it.
      if (mask?.id(entry.id) === entry.id) matches.set(entry.ref, toOutboxItem(entry, view, mask));
    }
    const entries = (await listOutbox(store, { subject }, maxOutboxEvents + 1)) ?? [];
    for (const [index, entry] of entries.entries()) {
      if (index === maxOutboxEvents || this.deadline.isOver) {
        this.warnings.push(`searched only the first ${index} events in the outbox`);
        break;
      }
      const { ref, headerText } = entry;
      if (matches.has(ref) || !matcher.mayMatch(headerText)) continue;
      const data = await store.read(({ outbox }) => outbox.readPayload(entry));
      if (data !== undefined && matcher.matches({ ...entry, data }))
        matches.set(ref, toOutboxItem(entry, view, view.mask(data, headerText)));
    }
    return [...matches.values()];
  }

  private async searchDelayed(subject: string | undefined): Promise<DelayedItem[]> {
    const { session, view, limits } = this.context;
    const { id, limit = is.defaultLimit } = this.query;
    const api = await session.jetStreamApi();
    if (api === undefined) return [];
    const matcher = new EventMatcher(this.query, view);
    const matches = new Map<number, DelayedItem>();
    let searched = 0;
    try {
      if (id !== undefined && subject !== undefined)
        for await (const event of listSchedules(api, { subject, id })) {
          const item = toDelayedItem(event, view);
          if (item.id === event.id) matches.set(event.sequence, item);
        }
      for await (const event of listSchedules(api, { subject })) {
        if (
          searched >= Math.min(maxDelayedEvents, limits.searchedEvents) ||
          matches.size >= limit ||
          this.deadline.isOver
        ) {
          this.warnings.push(`searched only the first ${searched} delayed events`);
          break;
        }
        searched += 1;
        if (matcher.matches(event)) matches.set(event.sequence, toDelayedItem(event, view));
      }
    } catch (error) {
      if (!isForbidden(error)) throw error;
      this.warnings.push('delayed events were not searched, because the user may not read them');
    }
    return [...matches.values()];
  }
}

interface Matches {
  readonly events: readonly StoredMessage[];
  /** The sequence at which to continue, if a limit has stopped the search. */
  readonly next?: number | undefined;
  /** How far back a search from the newest event has got. */
  readonly searchedFrom?: Date | undefined;
}

/** @throws InvalidOptionError for a field that all searches have, or one that breaks `ownRules` */
export function assertQuery(
  method: string,
  query: Pick<EventQuery, 'entity'>,
  ownRules: Record<string, is.Rule>,
): void {
  const selectors = { id: is.text, key: is.text, where: is.text };
  const scope = { sinceMs: is.durationMs, queue: is.subject, limit: is.paging.limit };
  is.assertArguments(method, query, { ...ownRules, ...selectors, ...scope });
  if (query.entity !== undefined)
    is.assertArguments(method, query.entity, { key: is.required(is.text), version: is.required(is.text) });
}

/** How many events a search from the newest reads at a time. */
const minRange = 250;
const maxRange = 16_000;
/** Each payload takes a query or request of its own. */
const maxOutboxEvents = 1_000;
const maxDelayedEvents = 10_000;
