import { getDeliveryId, toStoredId } from '../../core/exactly-once/inbox-ids.js';
import type { EventRecords, RecordedEvent } from '../../core/store/event-records.js';
import type { EventQuery, EventRecord } from '../api/events.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { EventMask } from '../shared/event-mask.js';
import type { EventView } from '../shared/event-view.js';
import { toIsoTime } from '../shared/format.js';
import { readPayload } from '../shared/payload.js';
import { getField, toKey, toNumber } from '../shared/payload-fields.js';
import type { Store } from '../shared/store.js';

interface RecordQuery {
  /** The services that read the subject. */
  readonly services: readonly string[];
  readonly view: EventView;
  readonly entity: EventQuery['entity'];
}

/** Looks up each event in an event store. */
export async function readRecords(
  store: Store,
  events: readonly StoredMessage[],
  query: RecordQuery,
): Promise<EventRecord[][]> {
  const records: EventRecord[][] = [];
  for (const stored of events) {
    const event = toRecordedEvent(stored, query);
    const found = await store.read((admin) => admin.readEventRecords(event));
    records.push(toRecords(found, event, query.view.mask(stored.data, stored.headerText)));
  }
  return records;
}

function toRecordedEvent(event: StoredMessage, { services, view, entity }: RecordQuery): RecordedEvent {
  const payload = readPayload(view.data(event.data) ?? Buffer.alloc(0));
  const data = payload.kind === 'json' ? payload.value : undefined;
  const key = toKey(getField(data, entity?.key ?? 'id'));
  const version = toNumber(getField(data, entity?.version ?? 'version'));
  const ids = [view.headers(event.headerText)['id'], toKey(getField(data, 'id'))];
  return {
    subject: event.subject,
    sequence: event.sequence,
    services,
    ids: [...ids.filter((id) => id !== undefined).map(toStoredId), getDeliveryId(event)],
    ...(key !== undefined && version !== undefined && { entity: { key, version } }),
  };
}

function toRecords(
  { inbox, parked, versions }: EventRecords,
  { subject, entity }: RecordedEvent,
  mask: EventMask,
): EventRecord[] {
  const ending = `/${subject}`;
  return [
    ...inbox.flatMap(({ consumer, id, handledAtMs }): EventRecord[] => {
      // The default consumer name is "service/subject", and another subject may use the same ids.
      if (consumer.includes('/') && !consumer.endsWith(ending)) return [];
      const service = consumer.endsWith(ending) ? consumer.slice(0, -ending.length) : consumer;
      return [{ kind: 'inbox', service, id: mask.text(id), handledAt: toIsoTime(handledAtMs) }];
    }),
    ...parked.map(({ consumer, stream, key, version, parkedAtMs, attempts, lastError }): EventRecord => ({
      kind: 'parked',
      service: consumer,
      stream,
      key: mask.key(key),
      version,
      since: toIsoTime(parkedAtMs),
      attempts,
      error: mask.error(lastError),
    })),
    ...versions.map(({ consumer, stream, version }): EventRecord => ({
      kind: 'version',
      service: consumer,
      stream,
      key: entity?.key ?? '',
      version: entity?.version ?? version,
      storedVersion: version,
    })),
  ];
}
