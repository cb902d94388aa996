import { AdminError } from '../../core/errors/admin.js';
import { isObject } from '../../core/options/rules.js';
import type { OutboxEntry, OutboxFilter, OutboxSnapshot } from '../../core/store/outbox-admin.js';
import type { OutboxStats } from '../../core/store/outbox-store.js';
import { formatCount } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { ActionResult } from '../api/common.js';
import type * as Api from '../api/waiting.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import type { EventMask } from '../shared/event-mask.js';
import type { EventView } from '../shared/event-view.js';
import { Failures } from '../shared/failures.js';
import { toIsoTime } from '../shared/format.js';
import { resolveKey } from '../shared/key-alias.js';
import type { Store } from '../shared/store.js';

export class Outbox implements Api.StanAdminOutbox {
  constructor(private readonly context: AdminContext) {}

  async list(query: Api.WaitingQuery = {}): Promise<Api.WaitingPage<Api.OutboxItem>> {
    is.assertArguments('outbox.list', query, waitingRules);
    const { service, subject } = query;
    const failures = new Failures();
    const found = await failures.readStores(this.context.stores, (store) =>
      listOutbox(store, { service, subject }, is.countNeeded(query)),
    );
    if (found.length === 0) failures.throwIfAny();
    const isRefused = ({ state }: OutboxEntry): number => Number(state === 'refused');
    const entries = found
      .flat()
      .sort((one, other) => isRefused(other) - isRefused(one) || one.addedAtMs - other.addedAtMs);
    const page = is.slicePage(entries, query);
    const items = await readOutboxItems(this.context, page.items, failures);
    return { ...page, items, sources: found.length, unavailable: failures.list };
  }

  async retry(request: Api.OutboxRequest = {}): Promise<ActionResult> {
    is.assertRequest('outbox.retry', request, filterRules, isObject(request) && 'id' in request ? itemKeys : []);
    const { service, subject, id } = request;
    let done = 0;
    const filter = await this.resolveAlias({ service, subject, id });
    for (const store of this.context.stores)
      done += await store.write(async ({ outbox }) => ((await outbox.exists()) ? outbox.retry(filter) : 0));
    if (done === 0 && id !== undefined)
      throw new AdminError('STAN_NOT_FOUND', `the outbox has no refused event with the id "${id}"`);
    return { done, remaining: 0, warnings: [] };
  }

  async discard(request: Api.OutboxDiscardRequest): Promise<ActionResult> {
    const rules = { ...filterRules, id: is.required(is.text), confirm: is.callback };
    is.assertRequest('outbox.discard', request, rules, itemKeys);
    const { service, subject, id, confirm } = request;
    const matches = await this.find(await this.resolveAlias({ service, subject, id }), 100);
    const missing = new AdminError(
      'STAN_NOT_FOUND',
      `the outbox has no event with the id "${id}"; it may have been published or rescheduled`,
    );
    const [entry] = matches;
    if (entry === undefined) throw missing;
    const { store } = entry;
    if (matches.some((other) => other.service !== entry.service || other.subject !== entry.subject)) {
      const describe = (names: string): string =>
        `several events have the id "${id}": choose one with ${names}; nothing was changed`;
      throw new AdminError('STAN_REJECTED', describe('service and subject'), {
        commandMessage: describe('--service and --subject'),
      });
    }
    if (confirm !== undefined) {
      const payload = await store.read(({ outbox }) => outbox.readPayload(entry));
      if (payload === undefined) throw missing;
      const { view } = this.context;
      await confirm(toOutboxItem(entry, view, view.mask(payload, entry.headerText)), payload);
    }
    if (!(await store.write(({ outbox }) => outbox.discard(entry)))) throw missing;
    return { done: 1, remaining: 0, warnings: matches.length > 1 ? ['more events have this id'] : [] };
  }

  async discardAll(request: Api.OutboxDiscardAllRequest): Promise<ActionResult> {
    const rules = { service: is.text, subject: is.required(is.subject), confirm: is.callback, keepsNew: is.flag };
    is.assertRequest('outbox.discardAll', request, rules);
    const { service, subject, confirm, keepsNew = false } = request;
    const counts = { waiting: 0, refused: 0, later: 0 };
    const filter = { service, subject };
    const parts: { readonly store: Store; readonly name: string; readonly snapshot: OutboxSnapshot | undefined }[] = [];
    for (const store of this.context.stores) {
      if (!(await store.read(({ outbox }) => outbox.exists()))) continue;
      // The snapshot comes first, so that the counts include all of its events.
      const snapshot = keepsNew
        ? await store.read(async ({ outbox }) => outbox.snapshot?.(filter), discardAllTimeoutMs)
        : undefined;
      for (const [name, stats] of await readStats(store, filter)) {
        parts.push({ store, name, snapshot });
        for (const state of ['waiting', 'refused', 'later'] as const) counts[state] += stats[state];
      }
    }
    if (parts.length === 0) throw new AdminError('STAN_NOT_FOUND', `the outbox has no event on "${subject}"`);
    await confirm?.(counts, [...new Set(parts.map(({ name }) => name))]);
    let done = 0;
    for (const { store, name, snapshot } of parts) {
      const count = await store.write(
        ({ outbox }) => (snapshot ?? outbox).discardAll({ service: name, subject }),
        discardAllTimeoutMs,
      );
      if (count > 0) this.context.session.log(`discarded events from the outbox of "${name}"`);
      done += count;
    }
    const kept = confirm === undefined ? 0 : await countEvents(new Set(parts.map(({ store }) => store)), filter);
    const warnings = kept === 0 ? [] : [`kept ${formatCount(kept, 'event')} that arrived in the meantime`];
    return { done, remaining: 0, warnings };
  }

  private async find(filter: OutboxFilter, limit: number): Promise<StoredEntry[]> {
    const lists = await Promise.all(this.context.stores.map((store) => listOutbox(store, filter, limit)));
    return lists.flatMap((entries) => entries ?? []);
  }

  private async resolveAlias({ id, ...scope }: OutboxFilter): Promise<OutboxFilter> {
    const scan = async (): Promise<string[]> => (await this.find(scope, maxScannedEvents)).map((entry) => entry.id);
    return { ...scope, id: id === undefined ? undefined : await resolveKey(id, 'id', scan) };
  }
}

const maxScannedEvents = 100_000;

function readStats(store: Store, filter: OutboxFilter): Promise<ReadonlyMap<string, OutboxStats>> {
  return store.read(({ outbox }) => outbox.stats(Date.now(), filter));
}

/** Leaves out a store that fails, since a finished deletion must not be reported as an error. */
async function countEvents(stores: Iterable<Store>, filter: OutboxFilter): Promise<number> {
  let count = 0;
  for (const store of stores)
    for (const [, { waiting, refused, later }] of await readStats(store, filter).catch(() => []))
      count += waiting + refused + later;
  return count;
}

/** A subject may have millions of events. */
const discardAllTimeoutMs = 600_000;

export const waitingRules = { service: is.text, subject: is.subject, ...is.paging };
const filterRules = { service: is.text, subject: is.subject, id: is.text };
const itemKeys = ['state', 'bytes', 'refusals', 'error', 'headers', 'dueAt', 'waitingSince', 'retryAt'];

type StoredEntry = OutboxEntry & { readonly store: Store };

/** `undefined` if the store has no outbox. */
export function listOutbox(store: Store, filter: OutboxFilter, limit: number): Promise<StoredEntry[] | undefined> {
  return store.read(async ({ outbox }) =>
    (await outbox.exists())
      ? (await outbox.list(filter, Date.now(), limit)).map((entry) => ({ ...entry, store }))
      : undefined,
  );
}

/** Leaves out the events that have been published meanwhile, since their hidden values are unknown. */
export async function readOutboxItems(
  { masks, view }: AdminContext,
  entries: readonly StoredEntry[],
  failures: Failures,
): Promise<Api.OutboxItem[]> {
  const items = await inParallel(entries, payloadConcurrency, async (entry) => {
    const mask = await failures.attempt('store', entry.store.name, () => masks.readOutbox(entry.store, entry));
    return mask === undefined ? [] : [toOutboxItem(entry, view, mask)];
  });
  return items.flat();
}

/** The pool may be the app's. */
const payloadConcurrency = 2;

export function toOutboxItem(entry: OutboxEntry, view: EventView, mask: EventMask): Api.OutboxItem {
  const { service, subject, id, state, headerText, bytes, addedAtMs, dueAtMs, refusals, error } = entry;
  return {
    service,
    subject,
    id: mask.id(id),
    state,
    bytes,
    refusals,
    error: mask.text(error),
    headers: view.headers(headerText, mask),
    ...(state === 'later' ? { dueAt: toIsoTime(dueAtMs ?? addedAtMs) } : { waitingSince: toIsoTime(addedAtMs) }),
    ...(state === 'refused' && dueAtMs !== undefined && { retryAt: toIsoTime(dueAtMs) }),
  };
}
