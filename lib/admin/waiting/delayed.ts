import { listSchedules } from '../../drivers/jetstream/delayed/list-schedules.js';
import type { ScheduledEvent } from '../../drivers/jetstream/delayed/list-schedules.js';
import type * as Api from '../api/waiting.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import type { EventView } from '../shared/event-view.js';
import { Failures } from '../shared/failures.js';
import { listOutbox, readOutboxItems, waitingRules } from './outbox.js';

export class Delayed implements Api.StanAdminDelayed {
  constructor(private readonly context: AdminContext) {}

  /** The cursor is an offset into the outboxes, or with a leading zero a sequence of the broker. */
  async list(query: Api.WaitingQuery = {}): Promise<Api.WaitingPage<Api.DelayedItem>> {
    is.assertArguments('delayed.list', query, waitingRules);
    const { session, stores, view, limits } = this.context;
    const { service, subject, limit = is.defaultLimit, cursor = '' } = query;
    const deadline = new Deadline(limits.timeMs);
    const failures = new Failures();
    const isInBroker = cursor.startsWith('0');
    const lists = await failures.readStores(isInBroker ? [] : stores, (store) =>
      listOutbox(store, { service, subject, isDelayed: true }, is.countNeeded(query)),
    );
    const entries = lists.flat().sort((one, other) => one.addedAtMs - other.addedAtMs);
    const page = is.slicePage(entries, query);
    let { next } = page;
    let sources = lists.length;
    const items = (await readOutboxItems(this.context, page.items, failures)).map(
      ({ id, bytes, dueAt = '', headers, ...item }): Api.DelayedItem => ({
        source: 'outbox',
        service: item.service,
        subject: item.subject,
        id,
        bytes,
        dueAt,
        headers,
      }),
    );
    if (next === undefined && service === undefined) {
      await failures.attempt('delayed', 'delayed events', async () => {
        const api = await session.jetStreamApi();
        if (api === undefined) return;
        for await (const event of listSchedules(api, { subject, fromSequence: isInBroker ? Number(cursor) : 1 })) {
          if (items.length >= limit || (items.length > 0 && deadline.isOver)) {
            next = `0${event.sequence}`;
            break;
          }
          items.push(toDelayedItem(event, view));
        }
        sources += 1;
      });
    }
    if (sources === 0) failures.throwIfAny();
    return { items, ...(next !== undefined && { next }), sources, unavailable: failures.list };
  }
}

export function toDelayedItem(
  { subject, id, dueAt, data, headerText }: ScheduledEvent,
  view: EventView,
): Api.DelayedItem {
  const mask = view.mask(data, headerText);
  return {
    source: 'broker',
    subject,
    id: mask.text(id),
    dueAt,
    bytes: data.length,
    headers: view.headers(headerText, mask),
  };
}
