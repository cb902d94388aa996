import type { StanEventStore } from '../../core/store/event-store.js';
import type { OutboxAdmin } from '../../core/store/outbox-admin.js';
import type { EntityName, ParkedEntity, ParkedFilter, StoreAdmin } from '../../core/store/store-admin.js';
import { withoutWriteWatch } from '../../core/store/transaction-context.js';
import { toParkedEvent, toVersionFilter } from './documents.js';
import { getCollection } from './driver.js';
import type { MongoCollection } from './driver.js';
import { readEventRecords } from './event-records.js';
import { MongoOutboxAdmin } from './outbox-admin.js';
import { getOutboxCollections } from './outbox-collections.js';
import { MongoScheduleAdmin } from './schedule-admin.js';
import { getServiceRecords } from './service-records.js';

/**
 * @param getStore - returns the store that makes the changes that need a transaction
 * @param timeoutMs - ends a query, except for bulk deletes and their counts. By default the driver never gives up.
 */
export function createMongoAdmin<Session>(
  getDatabase: () => Promise<unknown>,
  prefix: string,
  getStore: () => Promise<StanEventStore<Session>>,
  timeoutMs?: number,
): StoreAdmin {
  const getParked = async (): Promise<MongoCollection> =>
    getCollection(await getDatabase(), `${prefix}.parked`, timeoutMs);
  const getOutbox = async (): Promise<OutboxAdmin> => new MongoOutboxAdmin(await getDatabase(), prefix, timeoutMs);
  return {
    outbox: {
      exists: async () => (await getOutbox()).exists(),
      stats: async (...args) => (await getOutbox()).stats(...args),
      relays: async () => (await getOutbox()).relays(),
      discardAll: async (...args) => new MongoOutboxAdmin(await getDatabase(), prefix).discardAll(...args),
      snapshot: async (...args) => new MongoOutboxAdmin(await getDatabase(), prefix).snapshot(...args),
      list: async (...args) => (await getOutbox()).list(...args),
      retry: async (...args) => (await getOutbox()).retry(...args),
      discard: async (...args) => (await getOutbox()).discard(...args),
      readPayload: async (...args) => (await getOutbox()).readPayload(...args),
    },
    schedules: new MongoScheduleAdmin(async () => getOutboxCollections(await getDatabase(), prefix, timeoutMs).events),
    readEventRecords: async (event) => readEventRecords(await getDatabase(), prefix, event, timeoutMs),
    getServiceRecords: (selector) => ({
      count: async () => getServiceRecords(await getDatabase(), prefix, selector).count(),
      delete: async () => getServiceRecords(await getDatabase(), prefix, selector).delete(),
    }),
    countParked: async () => {
      const [result] = await (await getParked()).aggregate([{ $count: 'total' }]).toArray();
      return Number(result?.['total'] ?? 0);
    },
    listParked: async (filter, limit) => listParked(await getParked(), `${prefix}.versions`, filter, limit),
    readParked: async (entity) => {
      const found = await (await getParked()).findOne(toVersionFilter(entity));
      if (found === null) return undefined;
      const { payload, headerText } = toParkedEvent(found);
      return { data: payload, headerText };
    },
    retryParked: async (entity) => {
      const store = await getStore();
      return withoutWriteWatch(() => store.transaction((session) => store.retryParked(session, entity)));
    },
    skipVersions: async (entity, version) => {
      const store = await getStore();
      return withoutWriteWatch(() => store.transaction((session) => store.skip(session, { ...entity, version })));
    },
  };
}

interface GroupedEntity extends Omit<ParkedEntity, keyof EntityName | 'lastError'> {
  readonly _id: EntityName;
  readonly lastError: string | null;
}

async function listParked(
  parked: MongoCollection,
  versions: string,
  { subject, ...entity }: ParkedFilter,
  limit: number,
): Promise<ParkedEntity[]> {
  const found = await parked
    .aggregate([
      { $match: Object.fromEntries(Object.entries(entity).filter(([, value]) => value !== undefined)) },
      { $sort: { consumer: 1, stream: 1, key: 1, version: 1 } },
      {
        $group: {
          _id: { consumer: '$consumer', stream: '$stream', key: '$key' },
          parked: { $sum: 1 },
          sinceMs: { $min: '$parkedAtMs' },
          version: { $first: '$version' },
          subject: { $first: '$subject' },
          sequence: { $first: '$sequence' },
          attempts: { $first: '$attempts' },
          lastError: { $first: '$lastError' },
        },
      },
      { $match: subject === undefined ? {} : { subject } },
      { $sort: { sinceMs: 1, _id: 1 } },
      { $limit: limit },
      { $lookup: { from: versions, localField: '_id', foreignField: '_id', as: 'stored' } },
      { $set: { expected: { $add: [{ $first: '$stored.version' }, 1] } } },
      { $project: { stored: 0 } },
    ])
    .toArray();
  return (found as unknown as GroupedEntity[]).map(({ _id, lastError, ...rest }) => ({
    ..._id,
    ...rest,
    lastError: lastError ?? undefined,
  }));
}
