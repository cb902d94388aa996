import type { EventRecords, RecordedEvent } from '../../core/event-records.js';
import { readEventRecords as readMongo } from '../../stores/mongodb/event-records.js';
import { readEventRecords as readPostgres } from '../../stores/postgres/event-records.js';
import { isMongoUrl, withMongo, withPostgres } from './database.js';
import type { EventStoreLocation } from './database.js';

/** The state of an event in the store, for one service. */
export interface EventRecord {
  /** The service name, or its `inbox.consumer` option. */
  readonly service: string;
  readonly state: string;
}

/**
 * Looks up each event in the event store. Read-only.
 * @throws CommandError if the database has no event store or cannot be queried
 */
export async function readEventStore(
  location: EventStoreLocation,
  events: readonly RecordedEvent[],
): Promise<EventRecord[][]> {
  const { url, schema } = location;
  const describeEach = async (read: (event: RecordedEvent) => Promise<EventRecords>): Promise<EventRecord[][]> => {
    const records: EventRecord[][] = [];
    for (const event of events) records.push(describeRecords(await read(event), event));
    return records;
  };
  return isMongoUrl(url)
    ? withMongo(location, 'read', (database) => describeEach((event) => readMongo(database, schema, event)))
    : withPostgres(location, 'read', (query) => describeEach((event) => readPostgres(query, schema, event)));
}

function describeRecords({ inbox, parked, versions }: EventRecords, event: RecordedEvent): EventRecord[] {
  const { subject, entity } = event;
  const ending = `/${subject}`;
  return [
    ...inbox.flatMap(({ consumer, id, handledAtMs }) => {
      // The default consumer name is "service/subject", and another subject may use the same ids.
      if (consumer.includes('/') && !consumer.endsWith(ending)) return [];
      const service = consumer.endsWith(ending) ? consumer.slice(0, -ending.length) : consumer;
      return [{ service, state: `handled ${new Date(handledAtMs).toISOString()}, recorded as ${id}` }];
    }),
    ...parked.map(({ consumer, stream, key, version, parkedAtMs, attempts, lastError }) => {
      const since = new Date(parkedAtMs).toISOString();
      const failed = attempts === 0 ? '' : `; failed ${attempts} times: ${lastError ?? ''}`;
      return {
        service: consumer,
        state: `parked since ${since}, as version ${version} of ${stream} ${key}${failed}`,
      };
    }),
    ...versions.map(({ consumer, stream, version: stored }) => {
      const name = `${stream} ${entity?.key ?? ''}`;
      const version = entity?.version ?? stored;
      if (stored === version) return { service: consumer, state: `handled as version ${stored} of ${name}` };
      // A later stored version does not prove that this one ran: mode "latest" skips late events.
      const outcome = stored > version ? 'is counted' : 'is not handled yet';
      return { service: consumer, state: `version ${version} ${outcome}: ${name} is at ${stored}` };
    }),
  ];
}
