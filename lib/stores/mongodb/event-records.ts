import type { EventRecords, RecordedEvent } from '../../core/store/event-records.js';
import type { EntityVersion } from '../../core/store/event-store.js';
import { toParkedEvent } from './documents.js';
import { getCollection } from './driver.js';
import type { MongoCollection } from './driver.js';

/** Reads the records of one event from the collections of a `MongoEventStore`. */
export async function readEventRecords(
  database: unknown,
  prefix: string,
  event: RecordedEvent,
  timeoutMs?: number,
): Promise<EventRecords> {
  const collection = (name: string) => getCollection(database, `${prefix}.${name}`, timeoutMs);
  return {
    inbox: await readInbox(collection('inbox'), event),
    parked: await readParked(collection('parked'), event),
    versions: await readVersions(collection('versions'), event),
  };
}

async function readInbox(inbox: MongoCollection, { ids }: RecordedEvent): Promise<EventRecords['inbox']> {
  const found: EventRecords['inbox'][number][] = [];
  // A skip scan: `_id` starts with the consumer, so jumping from consumer to consumer avoids reading the whole inbox.
  for (let next = await firstId(inbox, {}); next !== undefined;) {
    const { consumer } = next;
    const filter = { _id: { $in: ids.map((id) => ({ consumer, id })) } };
    for (const { _id, handledAt } of await inbox.find(filter).sort({ handledAt: 1 }).toArray()) {
      const { id } = _id as { readonly id: string };
      found.push({ consumer, id, handledAtMs: Number(handledAt) });
    }
    next = await firstId(inbox, { $gt: { consumer, id: aboveAllText } });
  }
  return found;
}

async function readParked(
  parked: MongoCollection,
  { subject, sequence }: RecordedEvent,
): Promise<EventRecords['parked']> {
  return (await parked.find({ subject, sequence }).sort({ consumer: 1 }).toArray()).map(toParkedEvent);
}

async function readVersions(
  versions: MongoCollection,
  { entity, services }: RecordedEvent,
): Promise<EventRecords['versions']> {
  const found: EventRecords['versions'][number][] = [];
  if (entity === undefined) return found;
  const { key } = entity;
  for (const consumer of [...services].sort()) {
    const end = { $lt: { consumer, stream: aboveAllText } };
    let next = await firstId(versions, { $gte: { consumer, stream: '' }, ...end });
    while (next !== undefined) {
      const { stream } = next;
      const stored = await versions.findOne({ _id: { consumer, stream, key } });
      if (stored !== null) found.push({ consumer, stream, version: Number(stored['version']) });
      next = await firstId(versions, { $gt: { consumer, stream, key: aboveAllText }, ...end });
    }
  }
  return found;
}

async function firstId(collection: MongoCollection, range: object): Promise<EntityVersion | undefined> {
  const filter = Object.keys(range).length === 0 ? {} : { _id: range };
  const [first] = await collection
    .find(filter, { projection: { _id: 1 } })
    .sort({ _id: 1 })
    .limit(1)
    .toArray();
  return first?.['_id'] as EntityVersion | undefined;
}

/** MongoDB sorts booleans after all strings. */
const aboveAllText = true;
