import type { RecordCounts, ServiceRecords, ServiceSelector } from '../core/service-records.js';
import { getServiceRecords as getMongoRecords } from '../stores/mongodb/service-records.js';
import { getServiceRecords as getPostgresRecords } from '../stores/postgres/service-records.js';
import { isMongoUrl, withMongo, withPostgres } from './shared/database.js';
import type { EventStoreLocation } from './shared/database.js';

/**
 * Connects to an event store and lets `work` count or delete the records of a service.
 * @throws CommandError if there is no event store, or the database fails
 */
export function withServiceRecords<T>(
  location: EventStoreLocation,
  selector: ServiceSelector,
  work: (records: ServiceRecords) => Promise<T>,
): Promise<T> {
  const { schema } = location;
  if (!isMongoUrl(location.url))
    return withPostgres(location, 'write', (query) => work(getPostgresRecords(query, schema, selector)));
  return withMongo(location, 'write', (database) => work(getMongoRecords(database, schema, selector)));
}

export function formatCounts({ versions, inbox, parked, runs }: RecordCounts): string {
  return `${versions} versions, ${inbox} inbox ids, ${parked} parked events${runs === 0 ? '' : `, ${runs} run records`}`;
}
