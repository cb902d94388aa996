import { AdminError } from '../../core/errors/admin.js';
import { errorText } from '../../core/errors/describe.js';
import { isObject } from '../../core/options/rules.js';
import type { ActionResult, PageQuery } from '../api/common.js';
import type * as Api from '../api/dead-letters.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import { addDeadLetters } from './add-dead-letters.js';
import { chooseEntry, splitSelection } from './choose-queue.js';
import type { GroupLabel } from './dead-letter-entry.js';
import type { DeadLetterIndexes, IndexEntry } from './dead-letter-index.js';
import { DeadLetterQueue } from './dead-letter-queue.js';
import { applyEdit } from './edited-payload.js';
import { otherGroup } from './groups.js';
import { resolveQueues } from './resolve-queue.js';
import { assertClearSelection, toSequenceFilter } from './select-entries.js';

/** Applies each operation to the queues that its query names, and combines the results. */
export class DeadLetters implements Api.StanAdminDeadLetters {
  private readonly labels = new Map<string, GroupLabel>();

  constructor(
    private readonly context: AdminContext,
    private readonly indexes: DeadLetterIndexes,
  ) {}

  async list(query: Api.DeadLetterListQuery): Promise<Api.DeadLetterPage<Api.DeadLetterSummary>> {
    const filters = { group: is.text, state: is.oneOf('open', 'replayed', 'dropped', 'all'), q: is.text };
    is.assertArguments('deadLetters.list', query, { ...queueRules, ...is.paging, cursor, ...filters });
    const { queues, warnings } = await this.resolve(query);
    const positions = query.cursor?.split('.') ?? [];
    const pages = await Promise.all(queues.map((queue, index) => queue.list({ ...query, cursor: positions[index] })));
    const left = pages.map((page) => [...page.items]);
    const items: Api.DeadLetterSummary[] = [];
    while (items.length < (query.limit ?? is.defaultLimit)) {
      const [newest] = left.toSorted(([one], [other]) => (other?.failedAt ?? '').localeCompare(one?.failedAt ?? ''));
      const item = newest?.shift();
      if (item === undefined) break;
      items.push(item);
    }
    const next = left.map(([item], index) =>
      item === undefined ? Number(pages[index]?.next ?? 0) : item.sequence + 1,
    );
    const partial = warnings.length > 0 || pages.some((page) => page.partial);
    return { items, ...(next.some((sequence) => sequence > 0) && { next: next.join('.') }), partial };
  }

  async groups(query: Api.DeadLetterQueueQuery & PageQuery): Promise<Api.DeadLetterPage<Api.DeadLetterGroup>> {
    is.assertArguments('deadLetters.groups', query, { ...queueRules, ...is.paging });
    const { queues, warnings } = await this.resolve(query);
    if (this.labels.size > maxCachedLabels) this.labels.clear();
    const pages = await Promise.all(queues.map((queue) => queue.groups(this.labels)));
    const getRank = ({ id, open }: Api.DeadLetterGroup): number => (id === otherGroup ? 0 : open);
    const groups = pages.flatMap(({ items }) => items).sort((one, other) => getRank(other) - getRank(one));
    return { ...is.slicePage(groups, query), partial: warnings.length > 0 || pages.some((page) => page.partial) };
  }

  async entry(query: Api.DeadLetterQueueQuery & { readonly sequence: number }): Promise<Api.DeadLetterDetails> {
    is.assertArguments('deadLetters.entry', query, { ...queueRules, sequence: is.required(is.sequence) });
    const { queues } = await this.resolve(query);
    return chooseEntry(query, queues, await Promise.all(queues.map((queue) => queue.entry(query.sequence))));
  }

  async export(
    query: Api.DeadLetterQueueQuery & { readonly all?: boolean | undefined },
  ): Promise<Api.DeadLetterExport> {
    is.assertArguments('deadLetters.export', query, { ...queueRules, all: is.flag });
    const { queues, warnings } = await this.resolve(query, Infinity);
    const opened = await Promise.all(queues.map((queue) => queue.open()));
    const all = opened.flatMap(({ entries }) => entries);
    const open = all.filter(({ done }) => done === undefined).length;
    async function* loadAll(): AsyncGenerator<Api.StoredDeadLetter> {
      for (const { entries, load } of opened)
        yield* load(entries.filter(({ done }) => query.all === true || done === undefined));
    }
    const subjects = queues.map(({ subject }) => subject);
    return { queue: subjects[0] ?? '', queues: subjects, warnings, open, done: all.length - open, entries: loadAll() };
  }

  async exportEntry(query: Parameters<Api.StanAdminDeadLetters['exportEntry']>[0]): Promise<Api.StoredDeadLetter> {
    const rules = { ...queueRules, sequence: is.required(is.sequence), withState: is.flag };
    is.assertArguments('deadLetters.exportEntry', query, rules);
    const { sequence, withState = true } = query;
    const { queues } = await this.resolve(query, Infinity);
    return chooseEntry(query, queues, await Promise.all(queues.map((queue) => queue.exportEntry(sequence, withState))));
  }

  async replay(request: Api.DeadLetterReplayRequest): Promise<Api.DeadLetterActionResult> {
    const rules = { ...actionRules, target: is.oneOf('handler', 'subject'), edit: is.callback, payload: is.text };
    is.assertRequest('deadLetters.replay', request, rules);
    const { payload } = request;
    if (payload !== undefined && request.edit !== undefined)
      throw new AdminError('STAN_REJECTED', 'pass either "payload" or "edit"; nothing was sent');
    const edit =
      payload === undefined ? request.edit : (stored: Buffer) => applyEdit(stored, payload, this.context.view);
    if (edit !== undefined && request.sequences?.length !== 1)
      throw new AdminError(
        'STAN_REJECTED',
        `"${payload === undefined ? 'edit' : 'payload'}" works on one dead letter, so "sequences" must have exactly one item; nothing was sent`,
      );
    return this.settle('replay', { ...request, edit });
  }

  async outcome(query: Parameters<Api.StanAdminDeadLetters['outcome']>[0]): Promise<Api.DeadLetterReplayOutcome> {
    const selection = { sequences: is.listOf(is.sequence), group: is.text, upTo: is.sequence };
    is.assertArguments('deadLetters.outcome', query, {
      ...queueRules,
      ...selection,
      last: is.required(is.wholeNumber(1)),
    });
    const { queues } = await this.resolve(query);
    const isSelected = toSequenceFilter(query);
    // Only open entries are members of the group `other`.
    const group = query.group === otherGroup ? undefined : query.group;
    const byQueue = await Promise.all(queues.map((queue) => queue.listReplayed()));
    const selected = byQueue
      .flat()
      .filter((entry) => isSelected(entry.sequence) && entry.group === (group ?? entry.group));
    const getTime = ({ done }: IndexEntry): number => Date.parse(done?.at ?? '');
    const last = new Set(selected.sort((one, other) => getTime(one) - getTime(other)).slice(-query.last));
    const outcomes = await Promise.all(
      queues.map((queue, index) => queue.readOutcome(byQueue[index]?.filter((entry) => last.has(entry)) ?? [])),
    );
    const failedAgain = outcomes.reduce((sum, outcome) => sum + outcome.failedAgain, 0);
    const waiting = outcomes.flatMap((outcome) => [...outcome.pending]);
    const pending = waiting.reduce((sum, [, count]) => sum + count, 0);
    const pendingGroups = [...new Set(waiting.map(([name]) => name))].sort();
    const reasons = outcomes.flatMap((outcome) => outcome.skipped);
    const skipped: Partial<Record<Api.ReplaySkipReason, number>> = {};
    for (const reason of reasons) skipped[reason] = (skipped[reason] ?? 0) + 1;
    return {
      handled: last.size - failedAgain - pending - reasons.length,
      ...(reasons.length > 0 && { skipped }),
      failedAgain,
      pending,
      ...(pending > 0 && { pendingGroups }),
    };
  }

  async drop(request: Api.DeadLetterActionRequest): Promise<Api.DeadLetterActionResult> {
    is.assertRequest('deadLetters.drop', request, actionRules);
    return this.settle('drop', request);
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

  private async settle(
    action: 'replay' | 'drop',
    request: Api.DeadLetterReplayRequest,
  ): Promise<Api.DeadLetterActionResult> {
    assertClearSelection(request);
    const resolved = await this.resolve(request);
    const { service: name, queue: named, all } = request;
    // Any other selection applies to one queue.
    if (all === true && name !== undefined && named === undefined && resolved.queues.length > 1)
      (await this.context.directory.read({ name })).resolve(name);
    const warnings = [...resolved.warnings];
    const parts = await splitSelection(resolved.queues, request, (text) => warnings.push(text));
    // An entry looks open until its marker has been read.
    if (parts === undefined)
      return { done: 0, remaining: 1, steps: [], warnings: ['the queue is still being indexed'] };
    let steps: readonly Api.DeadLetterStep[] = [];
    let remaining = 0;
    for (const { queue, request: selection } of parts) {
      const before = steps.length;
      const onProgress = (done: number, total: number): void => request.onProgress?.(before + done, before + total);
      const maxEntries = this.context.limits.actionEntries - before;
      const result = await queue[action]({ ...selection, onProgress }, maxEntries).catch((cause: unknown) => {
        if (before === 0 || request.dryRun === true) throw cause;
        const message = `failed in "${queue.subject}", after finishing ${before} of the dead letters in other queues: ${errorText(cause)}`;
        throw new AdminError(cause instanceof AdminError ? cause.code : 'STAN_UNAVAILABLE', message, { cause });
      });
      steps = steps.concat(result.steps);
      remaining += result.remaining;
      warnings.push(...result.warnings);
    }
    const refusals = parts.flatMap(({ queue }) => queue.refusals);
    if (refusals.length > 0 && steps.length + remaining === 0)
      throw new AdminError('STAN_REJECTED', refusals.join('; '));
    return { done: steps.length, remaining, steps, warnings: [...warnings, ...refusals] };
  }

  private async resolve(
    query: Api.DeadLetterQueueQuery,
    timeMs = this.context.limits.timeMs,
  ): Promise<{ queues: DeadLetterQueue[]; warnings: readonly string[] }> {
    const deadline = new Deadline(timeMs);
    const { queues, warnings } = await resolveQueues(this.context, query);
    return {
      queues: queues.map((queue) => new DeadLetterQueue(this.context, this.indexes, queue, deadline)),
      warnings,
    };
  }
}

const maxCachedLabels = 2_000;

/** For each queue, the sequence below which the next page begins. */
const cursor: is.Rule = {
  ...is.paging.cursor,
  accepts: (value) => typeof value === 'string' && value.split('.').every(is.paging.cursor.accepts),
};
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
