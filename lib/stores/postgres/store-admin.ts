import type { StanEventStore } from '../../core/store/event-store.js';
import type { ParkedEntity, ParkedFilter, StoreAdmin } from '../../core/store/store-admin.js';
import { readEventRecords } from './records/event-records.js';
import type { ReadRows } from './records/event-records.js';
import { quoted } from './migrations.js';
import { PostgresOutboxAdmin } from './outbox/outbox-admin.js';
import { getCells, toBuffer, toGap, toText } from './rows.js';
import { PostgresScheduleAdmin } from './outbox/schedule-admin.js';
import { getServiceRecords } from './records/service-records.js';

/** @param getStore - returns the store that makes the changes that need a transaction */
export function createPostgresAdmin<Tx>(
  query: ReadRows,
  schema: string,
  getStore: () => Promise<StanEventStore<Tx>>,
): StoreAdmin {
  return {
    outbox: new PostgresOutboxAdmin(query, schema),
    schedules: new PostgresScheduleAdmin(query, schema),
    readEventRecords: (event) => readEventRecords(query, schema, event),
    getServiceRecords: (selector) => getServiceRecords(query, schema, selector),
    countParked: async () => {
      const [row = {}] = await query(`SELECT count(*) AS parked FROM ${quoted(schema)}.parked`, []);
      return Number(getCells(row)[0]);
    },
    listParked: (filter, limit) => listParked(query, quoted(schema), filter, limit),
    readParked: async ({ consumer, stream, key, version }) => {
      const [row] = await query(
        `SELECT payload, headers FROM ${quoted(schema)}.parked
          WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
        [consumer, stream, key, version],
      );
      if (row === undefined) return undefined;
      const [payload, headers] = getCells(row);
      return { data: toBuffer(payload), headerText: toText(headers) };
    },
    retryParked: async (entity) => {
      const store = await getStore();
      return store.transaction((tx) => store.retryParked(tx, entity));
    },
    skipVersions: async (entity, version) => {
      const store = await getStore();
      return store.transaction((tx) => store.skip(tx, { ...entity, version }));
    },
  };
}

async function listParked(
  query: ReadRows,
  tables: string,
  { consumer, stream, key, subject }: ParkedFilter,
  limit: number,
): Promise<ParkedEntity[]> {
  const values: unknown[] = [limit];
  const wheres = Object.entries({ consumer, stream, key, channel: subject }).flatMap(([column, value]) =>
    value === undefined ? [] : `p.${column} = $${values.push(value)}`,
  );
  const rows = await query(
    `SELECT consumer, stream, key, v.version + 1 AS expected, e.parked, e.since, p.version, p.channel, p.attempts, p.last_error,
            p.sequence
       FROM (SELECT consumer, stream, key, count(*) AS parked, min(parked_at) AS since, min(version) AS lowest
               FROM ${tables}.parked GROUP BY consumer, stream, key) AS e
       JOIN ${tables}.parked AS p USING (consumer, stream, key)
       JOIN ${tables}.versions AS v USING (consumer, stream, key)
      WHERE ${['p.version = e.lowest', ...wheres].join(' AND ')}
      ORDER BY e.since, consumer, stream, key LIMIT $1`,
    values,
  );
  return rows.map((row) => {
    const [version, channel, attempts, lastError, sequence] = getCells(row).slice(6);
    return {
      ...toGap(row),
      version: Number(version),
      subject: toText(channel),
      sequence: Number(sequence),
      attempts: Number(attempts),
      lastError: typeof lastError === 'string' ? lastError : undefined,
    };
  });
}
