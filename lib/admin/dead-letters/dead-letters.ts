import { decodePayload, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { parseDeadLetterPart } from '../../core/dead-letters/dead-letter-parts.js';
import { AdminError } from '../../core/errors/admin.js';
import { errorText } from '../../core/errors/describe.js';
import { isObject } from '../../core/options/rules.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ActionResult, PageQuery } from '../api/common.js';
import type * as Api from '../api/dead-letters.js';
import * as is from '../shared/arguments.js';
import { readChannel, readFirst } from '../shared/channel-reader.js';
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import { ignoreUnavailable } from '../shared/session.js';
import type { BrokerConnection } from '../shared/session.js';
import { whileLocked } from '../shared/subject-lock.js';
import { addDeadLetters } from './add-dead-letters.js';
import { getGroupId, readMarker, toEntry, toGroupLabel } from './dead-letter-entry.js';
import type { GroupLabel } from './dead-letter-entry.js';
import type { DeadLetterIndexes, IndexEntry } from './dead-letter-index.js';
import { contains, toDetails, toSummary } from './describe-entry.js';
import { filterByGroup, groupEntries, otherGroup, toGroup } from './groups.js';
import { assertReplaysAreKept, resolveQueue } from './resolve-queue.js';
import type { Queue } from './resolve-queue.js';
import { assertClearSelection, selectEntries, toMissingEntryError, toSequenceFilter } from './select-entries.js';
import { dropStep, replayStep, requireDeadLetter, takeSteps } from './settle-entries.js';
import type { Step } from './settle-entries.js';

export class DeadLetters implements Api.StanAdminDeadLetters {
  /** By group id. The index holds only the ids. */
  private readonly labels = new Map<string, GroupLabel>();

  constructor(
    private readonly context: AdminContext,
    private readonly indexes: DeadLetterIndexes,
  ) {}

  async list(query: Api.DeadLetterListQuery): Promise<Api.DeadLetterPage<Api.DeadLetterSummary>> {
    const filters = { group: is.text, state: is.oneOf('open', 'replayed', 'dropped', 'all'), q: is.text };
    is.assertArguments('deadLetters.list', query, { ...queueRules, ...is.paging, ...filters });
    const { group, state = 'open', q = '', limit = is.defaultLimit, cursor } = query;
    const { view, limits } = this.context;
    const deadline = new Deadline(limits.timeMs);
    const { entries, load, partial } = await this.open(await resolveQueue(this.context, query), deadline);
    const before = Number(cursor ?? Infinity);
    const candidates = (group === undefined ? entries : filterByGroup(entries, group)).filter(
      ({ sequence, done }) => sequence < before && (state === 'all' || state === (done?.action ?? 'open')),
    );
    const items: Api.DeadLetterSummary[] = [];
    let searched = 0;
    let last: number | undefined;
    do {
      const count = q === '' ? limit - items.length : Math.min(searchChunk, limits.searchedEvents - searched);
      const chunk = candidates.splice(-count);
      const matches: Api.DeadLetterSummary[] = [];
      for await (const entry of load(chunk))
        if (q === '' || contains(entry, q.toLowerCase(), view)) matches.push(toSummary(entry, view));
      items.push(...matches.reverse());
      searched += chunk.length;
      last = chunk[0]?.sequence;
    } while (candidates.length > 0 && items.length < limit && searched < limits.searchedEvents && !deadline.isOver);
    const next = items.length > limit ? items[limit - 1]?.sequence : candidates.length > 0 ? last : undefined;
    return { items: items.slice(0, limit), ...(next !== undefined && { next: String(next) }), partial };
  }

  async groups(query: Api.DeadLetterQueueQuery & PageQuery): Promise<Api.DeadLetterPage<Api.DeadLetterGroup>> {
    is.assertArguments('deadLetters.groups', query, { ...queueRules, ...is.paging });
    const deadline = new Deadline(this.context.limits.timeMs);
    const queue = await resolveQueue(this.context, query);
    const { entries, load, partial } = await this.open(queue, deadline);
    const page = is.slicePage([...groupEntries(entries)], query);
    const { labels } = this;
    if (labels.size > maxCachedLabels) labels.clear();
    const samples = page.items.flatMap(([id, members]) =>
      id === otherGroup || labels.has(id) ? [] : members.slice(-1),
    );
    for await (const { deadLetter } of load(samples.sort((one, other) => one.sequence - other.sequence))) {
      const label = toGroupLabel(deadLetter);
      labels.set(getGroupId(label), label);
    }
    // The members of `other` depend on the sizes of all groups, so its `upTo` has to cover them all.
    const lastSequence = entries.at(-1)?.sequence ?? 0;
    const items = page.items.map(([id, members]) => ({
      ...toGroup(id, members, labels.get(id), Date.now()),
      ...(id === otherGroup && { lastSequence }),
    }));
    return { ...page, items, partial };
  }

  async entry(query: Api.DeadLetterQueueQuery & { readonly sequence: number }): Promise<Api.DeadLetterDetails> {
    is.assertArguments('deadLetters.entry', query, { ...queueRules, sequence: is.required(is.sequence) });
    const deadline = new Deadline(this.context.limits.timeMs);
    const queue = await resolveQueue(this.context, query);
    const { entries, load, isIndexed } = await this.open(queue, deadline);
    if (!isIndexed) throw new AdminError('STAN_UNAVAILABLE', `"${queue.subject}" is still being indexed; try again`);
    for await (const entry of load(entries.filter(({ sequence }) => sequence === query.sequence)))
      return toDetails(entry, this.context.view);
    throw toMissingEntryError(query.sequence);
  }

  async export(
    query: Api.DeadLetterQueueQuery & { readonly all?: boolean | undefined },
  ): Promise<Api.DeadLetterExport> {
    is.assertArguments('deadLetters.export', query, { ...queueRules, all: is.flag });
    const queue = await resolveQueue(this.context, query);
    const { entries, load } = await this.open(queue, new Deadline(Infinity));
    const open = entries.filter(({ done }) => done === undefined);
    const counts = { open: open.length, done: entries.length - open.length };
    return { queue: queue.subject, ...counts, entries: load(query.all === true ? entries : open) };
  }

  async exportEntry(query: Parameters<Api.StanAdminDeadLetters['exportEntry']>[0]): Promise<Api.StoredDeadLetter> {
    const rules = { ...queueRules, sequence: is.required(is.sequence), withState: is.flag };
    is.assertArguments('deadLetters.exportEntry', query, rules);
    const { sequence, withState = true } = query;
    const { subject, service, channel } = await resolveQueue(this.context, query);
    if (channel === 'missing' || (channel !== 'unknown' && sequence > channel.lastSequence))
      throw toMissingEntryError(sequence);
    const { driver } = await this.context.session.connect();
    const message = await readFirst(driver, subject, sequence);
    if (message?.sequence !== sequence || readMarker(message.data) !== undefined) throw toMissingEntryError(sequence);
    if (parseDeadLetterPart(message.data) !== undefined) {
      // Only the index knows where its other parts are.
      const { entries, load } = await this.open({ subject, service, channel }, new Deadline(Infinity));
      for await (const whole of load(entries.filter((each) => each.sequence === sequence))) return whole;
      throw toMissingEntryError(sequence);
    }
    const entry = toEntry(message, undefined);
    if (service !== undefined && entry.deadLetter?.service !== service) throw toMissingEntryError(sequence);
    if (!withState) return entry;
    const isMarker = ({ data }: { readonly data: Buffer }): boolean => readMarker(data)?.sequence === sequence;
    const marker = (await readChannel(driver, subject, { startAt: { sequence }, isWanted: isMarker })).at(-1);
    return { ...entry, done: marker === undefined ? undefined : readMarker(marker.data) };
  }

  async replay(request: Api.DeadLetterReplayRequest): Promise<Api.DeadLetterActionResult> {
    const rules = { ...actionRules, target: is.oneOf('handler', 'subject'), edit: is.callback };
    is.assertRequest('deadLetters.replay', request, rules);
    const { target = 'handler', edit } = request;
    if (edit !== undefined && request.sequences?.length !== 1)
      throw new AdminError('STAN_REJECTED', 'edit takes exactly one of sequences; nothing was sent');
    return this.settle(request, async ({ subject: queue }, entries, load, { driver }) => {
      // Reject unreadable entries, and edit, before anything is sent.
      for await (const entry of load(entries.filter(({ kind }) => kind !== 'readable'))) requireDeadLetter(entry);
      if (target === 'handler' && driver.reserveChannel !== undefined)
        await assertReplaysAreKept(this.context, queue, entries);
      const maxReplayBytes = driver.maxDataBytes(replaySubject(queue), 0) ?? Infinity;
      if (edit === undefined)
        return mapEach(load(entries), (entry) => replayStep(entry, queue, target, maxReplayBytes));
      const steps: Step[] = [];
      for await (const entry of load(entries)) {
        const { subject, payload } = requireDeadLetter(entry);
        const edited = await edit(decodePayload(payload), { subject, maxBytes: driver.maxDataBytes(subject, 0) ?? 0 });
        steps.push(replayStep(entry, queue, target, maxReplayBytes, edited));
      }
      return steps;
    });
  }

  async outcome(query: Parameters<Api.StanAdminDeadLetters['outcome']>[0]): Promise<Api.DeadLetterReplayOutcome> {
    is.assertArguments('deadLetters.outcome', query, { ...queueRules, last: is.required(is.wholeNumber(1)) });
    const queue = await resolveQueue(this.context, query);
    const to = replaySubject(queue.subject);
    // A replay is acked after its new dead letter is stored, so the acks have to be read first.
    const replays = await (await this.context.session.channels()).channel(to, ignoreUnavailable);
    const { entries } = await this.open(await this.reload(queue), new Deadline(this.context.limits.timeMs));
    const replayed = entries
      .filter(({ done }) => done?.to === to)
      .sort((one, other) => Date.parse(one.done?.at ?? '') - Date.parse(other.done?.at ?? ''))
      .slice(-query.last);
    const toEventKey = ({ service, subject, eventSequence }: IndexEntry): string =>
      [service, subject, eventSequence].join();
    const latest = new Map(entries.map((entry) => [toEventKey(entry), entry.sequence]));
    const failedAgain = replayed.filter((entry) => latest.get(toEventKey(entry)) !== entry.sequence).length;
    const services = new Set(replayed.map(({ service }) => service));
    const inboxes = replays?.subscriptions.filter((one) => services.has(getServiceName(one))) ?? [];
    const unacked = inboxes.length === 0 ? Infinity : inboxes.reduce((sum, { total }) => sum + total, 0);
    const pending = Math.min(unacked, replayed.length - failedAgain);
    return { handled: replayed.length - failedAgain - pending, failedAgain, pending };
  }

  async drop(request: Api.DeadLetterActionRequest): Promise<Api.DeadLetterActionResult> {
    is.assertRequest('deadLetters.drop', request, actionRules);
    return this.settle(request, async (_queue, entries) => entries.map(dropStep));
  }

  async add(request: Api.DeadLetterAddRequest): Promise<ActionResult> {
    is.assertRequest('deadLetters.add', request, {
      service: is.required(is.text),
      subject: is.required(is.subject),
      sequences: is.required(is.listOf(is.sequence)),
      control: is.subject,
      by: is.text,
    });
    return addDeadLetters(this.context, request);
  }

  private async settle(request: Api.DeadLetterActionRequest, plan: PlanSteps): Promise<Api.DeadLetterActionResult> {
    assertClearSelection(request);
    const { dryRun = false, by = currentUser(), onProgress, signal } = request;
    const { session, limits } = this.context;
    const deadline = new Deadline(limits.timeMs);
    const found = await resolveQueue(this.context, request);
    const warnings: string[] = [];
    const take = async (connection: BrokerConnection): Promise<Api.DeadLetterActionResult> => {
      // The previous holder of the lock may have added markers since the queue was resolved.
      const queue = await this.reload(found);
      // A group is defined by all entries, and so is the part of a shared queue that belongs to a service.
      const needsAll = request.all === true || request.group !== undefined || queue.service !== undefined;
      const index = needsAll
        ? this.indexes.get(queue.subject)
        : this.indexes.getPartial(queue.subject, toSequenceFilter(request));
      index.invalidate();
      const { entries, load, isIndexed } = await this.open(queue, deadline, index);
      // An entry looks open until its marker has been read.
      if (!isIndexed) return { done: 0, remaining: 1, steps: [], warnings: ['the queue is still being indexed'] };
      const selected = selectEntries(entries, request);
      const steps = await plan(queue, selected.slice(0, limits.actionEntries), load, connection);
      const taken: Api.DeadLetterStep[] = [];
      const onDone = (batch: readonly Step[]): void => {
        for (const { sequence, action, send } of batch)
          taken.push({ sequence, action, to: send?.subject, bytes: send?.data.length ?? 0 });
        if (!dryRun) onProgress?.(taken.length, selected.length);
      };
      onDone([]);
      if (dryRun) for await (const step of steps) onDone([step]);
      else if (signal?.aborted !== true) {
        await takeSteps(steps, {
          queue: queue.subject,
          by,
          onDone,
          publish: (...message) => connection.publish(...message),
          fits: ({ subject, data, headerText = '' }) =>
            data.length <= (connection.driver.maxDataBytes(subject, headerText.length) ?? Infinity),
          shouldStop: () => deadline.isOver || signal?.aborted === true,
        }).catch((cause: unknown) => {
          throw toStoppedError(selected, taken, cause);
        });
      }
      const remaining = selected.filter(({ sequence }) => index.get(sequence) !== undefined).length - taken.length;
      if (index.isFull) warnings.push(`only the oldest ${limits.indexedEntries} open dead letters were considered`);
      return { done: taken.length, remaining: Math.max(0, remaining), steps: taken, warnings };
    };
    // A dry run changes nothing, so it needs no lock.
    if (dryRun) return take(await session.connect());
    return whileLocked(
      this.context,
      { purpose: 'dead-letters', subject: found.subject, owner: by, warn: (text) => warnings.push(text) },
      take,
    );
  }

  private async reload(queue: Queue): Promise<Queue> {
    if (queue.channel === 'unknown') return queue;
    const channel = await (await this.context.session.channels()).channel(queue.subject, ignoreUnavailable);
    return { ...queue, channel: channel ?? 'missing' };
  }

  private async open(
    { subject, service, channel }: Queue,
    deadline: Deadline,
    index = this.indexes.get(subject),
  ): Promise<OpenQueue> {
    const { driver } = await this.context.session.connect();
    const load: Load = (entries) => index.load(driver, entries);
    if (channel === 'missing') return { entries: [], load, isIndexed: true, partial: false };
    const isIndexed = await deadline.waitFor(index.refresh(driver, channel === 'unknown' ? undefined : channel));
    const entries = index.entries.filter((entry) => service === undefined || entry.service === service);
    return { entries, load, isIndexed, partial: !isIndexed || index.isFull };
  }
}

type Load = (entries: readonly IndexEntry[]) => AsyncIterable<Api.StoredDeadLetter>;

interface OpenQueue {
  readonly entries: readonly IndexEntry[];
  readonly load: Load;
  readonly isIndexed: boolean;
  readonly partial: boolean;
}

type PlanSteps = (
  queue: Queue,
  entries: readonly IndexEntry[],
  load: Load,
  connection: BrokerConnection,
) => Promise<Iterable<Step> | AsyncIterable<Step>>;

const searchChunk = 1_000;
const maxCachedLabels = 2_000;

const queueRules = { service: is.text, queue: is.subject };
const actionRules = {
  ...queueRules,
  sequences: is.listOf(is.sequence),
  group: is.text,
  all: is.flag,
  from: is.sequence,
  upTo: is.sequence,
  ifDone: is.oneOf('skip', 'reject', 'repeat'),
  dryRun: is.flag,
  by: is.text,
  onProgress: is.callback,
  signal: { expected: 'an AbortSignal', accepts: isObject },
};

async function* mapEach<Item, Result>(items: AsyncIterable<Item>, map: (item: Item) => Result): AsyncGenerator<Result> {
  for await (const item of items) yield map(item);
}

function toStoppedError(selected: readonly IndexEntry[], taken: readonly Api.DeadLetterStep[], cause: unknown): Error {
  const done = new Set(taken.map(({ sequence }) => sequence));
  const at = selected.find(({ sequence }) => !done.has(sequence))?.sequence ?? 0;
  return new AdminError(
    'STAN_UNAVAILABLE',
    `stopped at ${at}, after ${taken.length} of ${selected.length}: ${errorText(cause)}; ${at} and the other entries stay open`,
    { cause },
  );
}
