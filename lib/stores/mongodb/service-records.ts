import { runsSuffix } from '../../core/options/service.js';
import { recordKinds } from '../../core/store/service-records.js';
import type { ServiceRecords, ServiceSelector } from '../../core/store/service-records.js';
import { readAs } from './driver.js';
import type { MongoDatabase } from './driver.js';

/** The documents of one service in the collections of a `MongoEventStore`. */
export function getServiceRecords(
  database: unknown,
  prefix: string,
  { service, consumers }: ServiceSelector,
): ServiceRecords {
  const collection = (name: string) => (database as MongoDatabase).collection(`${prefix}.${name}`, readAs);
  // A subject has no "/", so the consumer "a/b/c" belongs to the service "a/b", not to "a".
  const ofService = new RegExp(`^${service.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}(/[^/]*)?$`);
  const filters = {
    versions: { '_id.consumer': service },
    inbox: { '_id.consumer': { $in: [ofService, ...consumers] } },
    parked: { consumer: service },
  };
  const count = async (kind: keyof typeof filters, only: object = {}): Promise<number> => {
    const [result] = await collection(kind)
      .aggregate([{ $match: filters[kind] }, { $match: only }, { $count: 'total' }])
      .toArray();
    return Number(result?.['total'] ?? 0);
  };
  const isRuns = new RegExp(`${runsSuffix}$`);
  return {
    count: async () => ({
      versions: await count('versions'),
      inbox: await count('inbox', { '_id.consumer': { $not: isRuns } }),
      parked: await count('parked'),
      runs: await count('inbox', { '_id.consumer': isRuns }),
    }),
    delete: async () => {
      // No transaction: a large inbox would exceed its time limit.
      for (const kind of recordKinds) await collection(kind).deleteMany(filters[kind]);
    },
  };
}
