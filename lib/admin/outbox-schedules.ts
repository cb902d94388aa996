import { getPublishingSchedule } from '../core/cron/cron-event.js';
import { createOccurrence } from '../core/cron/occurrence.js';
import { AdminError } from '../core/errors/admin.js';
import { describeValue } from '../core/errors/describe.js';
import type { ScheduleEntry, ScheduleFilter } from '../core/store/outbox-schedules.js';
import type * as Api from './api/schedules.js';
import type { AdminContext } from './shared/context.js';
import { isKeyAlias, toKeyAlias } from './shared/event-mask.js';
import type { Failures } from './shared/failures.js';
import { toIsoTime } from './shared/format.js';
import type { Store } from './shared/store.js';

/** The schedules that services have saved in their outboxes. */
export class OutboxSchedules {
  constructor(private readonly context: AdminContext) {}

  /** Lists one store after the other, so that a page reads only its own rows. */
  async list(filter: ScheduleFilter, offset: number, limit: number, failures: Failures): Promise<Api.ScheduleItem[]> {
    const { id } = filter;
    let items: Api.ScheduleItem[] = [];
    for (const store of this.context.stores) {
      const read = async (): Promise<Api.ScheduleItem[]> => {
        if (id !== undefined) {
          // A match of an id that `redact` hides would reveal it.
          const found = await this.toItems(store, await findById(store, { ...filter, id }));
          return found.filter((item) => item.id === id);
        }
        const entries = await store.read(async ({ outbox, schedules }) => {
          if (schedules === undefined || !(await outbox.exists())) return [];
          const page = await schedules.list(filter, offset, limit - items.length);
          offset = page.length > 0 || offset === 0 ? 0 : Math.max(0, offset - (await schedules.count(filter)));
          return page;
        });
        return this.toItems(store, entries);
      };
      if (id === undefined && items.length >= limit) break;
      items = items.concat((await failures.attempt('store', store.name, read)) ?? []);
    }
    return id === undefined ? items : items.slice(offset, offset + limit);
  }

  async run(filter: IdFilter & { readonly subject: string }): Promise<Api.ScheduleRunResult> {
    const { stores } = this.context;
    const matches: { readonly store: Store; readonly entry: ScheduleEntry }[] = [];
    for (const store of stores) for (const entry of await findById(store, filter)) matches.push({ store, entry });
    const name = `${describeValue(filter.id)} on "${filter.subject}"`;
    if (matches[0] === undefined) {
      const describe = (option: string): string =>
        stores.length === 0
          ? `the schedule ${name} is in an outbox, so it needs ${option}`
          : `no outbox has the schedule ${name}`;
      throw new AdminError('STAN_NOT_FOUND', describe('the option stores'), { commandMessage: describe('--database') });
    }
    if (matches.length > 1) {
      const describe = (option: string): string =>
        `several schedules match ${name}: name one with ${option} and its own id; nothing was run`;
      throw new AdminError('STAN_REJECTED', describe('service'), { commandMessage: describe('--service') });
    }
    const { store, entry } = matches[0];
    const dueAtMs = Date.now();
    const occurrence = createOccurrence(entry, dueAtMs);
    if ((await store.write(async ({ schedules }) => schedules?.addOccurrence(entry, occurrence))) !== true)
      throw new AdminError('STAN_REJECTED', `the schedule ${name} has just been changed or cancelled; nothing was run`);
    const isWaiting = (await readRelays(store))(entry.service) === 'stopped';
    const warnings = isWaiting ? [`no relay of "${entry.service}" is running, so the run waits in the outbox`] : [];
    return { done: 1, remaining: 0, warnings, dueAt: toIsoTime(dueAtMs) };
  }

  private async toItems(store: Store, entries: readonly ScheduleEntry[]): Promise<Api.ScheduleItem[]> {
    if (entries.length === 0) return [];
    const { view } = this.context;
    const getState = await readRelays(store);
    return entries.map((entry) => {
      const { service, subject, headerText, payload, dueAtMs } = entry;
      const { expression = '', timeZone = '' } = getPublishingSchedule(entry) ?? {};
      const headers = view.headers(headerText, view.mask(payload, headerText));
      return {
        service,
        subject,
        id: headers['id'] === entry.id ? entry.id : toKeyAlias(entry.id),
        expression,
        timeZone,
        noOverlap: false,
        state: getState(service),
        nextDueAt: toIsoTime(dueAtMs),
        headers,
        payload: view.payload(payload),
      };
    });
  }
}

type IdFilter = ScheduleFilter & { readonly id: string };

/** The most schedules with one id, which differ in their service or subject. */
const maxMatches = 1_000;
const maxScannedIds = 1_000_000;

/** The id may be the alias of a hidden one, which only a scan can resolve. */
function findById(store: Store, { id, ...scope }: IdFilter): Promise<ScheduleEntry[]> {
  return store.read(async ({ outbox, schedules }) => {
    if (schedules === undefined || !(await outbox.exists())) return [];
    const ids = isKeyAlias(id) ? await schedules.listIds(scope, maxScannedIds) : [id];
    const entries: ScheduleEntry[] = [];
    for (const match of new Set(ids.filter((one) => one === id || toKeyAlias(one) === id)))
      entries.push(...(await schedules.list({ ...scope, id: match }, 0, maxMatches)));
    return entries;
  });
}

async function readRelays(store: Store): Promise<(service: string) => 'active' | 'stopped'> {
  // A role may be allowed to read only the events.
  const relays = await store.read(({ outbox }) => outbox.relays()).catch(() => undefined);
  return (service) => (relays === undefined || relays.get(service) === 'running' ? 'active' : 'stopped');
}
