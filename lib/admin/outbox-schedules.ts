import { getPublishingSchedule } from '../core/cron/cron-event.js';
import { createOccurrence } from '../core/cron/occurrence.js';
import { AdminError } from '../core/errors/admin.js';
import { describeValue } from '../core/errors/describe.js';
import type { ScheduleEntry, ScheduleFilter } from '../core/store/outbox-schedules.js';
import type * as Api from './api/schedules.js';
import type { AdminContext } from './shared/context.js';
import type { Failures } from './shared/failures.js';
import { toIsoTime } from './shared/format.js';
import type { Store } from './shared/store.js';

/** The schedules that services have saved in their outboxes. */
export class OutboxSchedules {
  constructor(private readonly context: AdminContext) {}

  /** One store after the other, so that a page reads only its own rows. */
  async list(filter: ScheduleFilter, offset: number, limit: number, failures: Failures): Promise<Api.ScheduleItem[]> {
    let items: Api.ScheduleItem[] = [];
    if (this.isRedacted(filter.id)) return items;
    for (const store of this.context.stores) {
      if (items.length >= limit) break;
      const read = (): Promise<Api.ScheduleItem[]> =>
        store.read(async ({ outbox, schedules }) => {
          if (schedules === undefined || !(await outbox.exists())) return [];
          const entries = await schedules.list(filter, offset, limit - items.length);
          offset = entries.length > 0 || offset === 0 ? 0 : Math.max(0, offset - (await schedules.count(filter)));
          // A role may be allowed to read only the events.
          const relays = entries.length === 0 ? undefined : await outbox.relays().catch(() => undefined);
          return entries.map((entry) => this.toItem(entry, relays === undefined || relays.get(entry.service) === 'running'));
        });
      items = items.concat((await failures.attempt('store', store.name, read)) ?? []);
    }
    return items;
  }

  async run(filter: ScheduleFilter & { readonly subject: string; readonly id: string }): Promise<Api.ScheduleRunResult> {
    const { stores } = this.context;
    const matches: { readonly store: Store; readonly entry: ScheduleEntry }[] = [];
    for (const store of this.isRedacted(filter.id) ? [] : stores) {
      const entries = await store.read(async ({ outbox, schedules }) =>
        (await outbox.exists()) ? schedules?.list(filter, 0, 2) : undefined,
      );
      for (const entry of entries ?? []) matches.push({ store, entry });
    }
    const name = `${describeValue(filter.id)} on "${filter.subject}"`;
    if (matches[0] === undefined) {
      const describe = (option: string): string =>
        stores.length === 0 ? `the schedule ${name} is in an outbox, so it needs ${option}` : `no outbox has the schedule ${name}`;
      throw new AdminError('STAN_NOT_FOUND', describe('the option stores'), { commandMessage: describe('--database') });
    }
    if (matches.length > 1) {
      const describe = (option: string): string => `several outboxes have the schedule ${name}: choose one with ${option}`;
      throw new AdminError('STAN_REJECTED', describe('service'), { commandMessage: describe('--service') });
    }
    const { store, entry } = matches[0];
    const dueAtMs = Date.now();
    const occurrence = createOccurrence(entry, dueAtMs);
    if ((await store.write(async ({ schedules }) => schedules?.addOccurrence(entry, occurrence))) !== true)
      throw new AdminError('STAN_REJECTED', `the schedule ${name} has just been changed or cancelled; nothing was run`);
    const relays = await store.read(({ outbox }) => outbox.relays()).catch(() => undefined);
    const isWaiting = relays !== undefined && relays.get(entry.service) !== 'running';
    const warnings = isWaiting ? [`no relay of "${entry.service}" is running, so the run waits in the outbox`] : [];
    return { done: 1, remaining: 0, warnings, dueAt: toIsoTime(dueAtMs) };
  }

  /** A search for an id that `redact` masks would reveal it. */
  private isRedacted(id: string | undefined): boolean {
    return id !== undefined && this.context.view.headers({ id })['id'] !== id;
  }

  private toItem(entry: ScheduleEntry, hasRelay: boolean): Api.ScheduleItem {
    const { service, subject, bytes, dueAtMs } = entry;
    const { expression = '', timeZone = '' } = getPublishingSchedule(entry) ?? {};
    const headers = this.context.view.headers(entry.headerText);
    return {
      service,
      subject,
      id: headers['id'] ?? '',
      expression,
      timeZone,
      noOverlap: false,
      state: hasRelay ? 'active' : 'stopped',
      nextDueAt: toIsoTime(dueAtMs),
      headers,
      bytes,
    };
  }
}
