import { runsSuffix } from '../../../core/options/service.js';
import { recordKinds } from '../../../core/store/service-records.js';
import type { ServiceRecords, ServiceSelector } from '../../../core/store/service-records.js';
import type { SqlRow } from '../transactions/adapter.js';
import { quoted } from '../migrations.js';
import { toTextList } from '../rows.js';

/** The rows of one service in the tables of a `PostgresEventStore`. */
export function getServiceRecords(
  query: (text: string, values: unknown[]) => Promise<readonly SqlRow[]>,
  schema: string,
  { service, consumers }: ServiceSelector,
): ServiceRecords {
  // A subject has no "/", so the consumer "a/b/c" belongs to the service "a/b", not to "a".
  const isInboxOfService = `(consumer IN ${toTextList(2)} OR regexp_replace(consumer, '/[^/]*$', '') = $1)`;
  const rows = recordKinds.map(
    (table) => `${quoted(schema)}.${table} WHERE ${table === 'inbox' ? isInboxOfService : 'consumer = $1'}`,
  );
  const values = [service, JSON.stringify(consumers)];
  return {
    count: async () => {
      const runRows = `${quoted(schema)}.inbox WHERE ${isInboxOfService} AND consumer LIKE '%${runsSuffix}'`;
      const counts = [...rows, runRows].map((from, index) => `(SELECT count(*) FROM ${from}) AS n${index}`);
      const [row = {}] = await query(`SELECT ${counts.join(', ')}`, values);
      const [versions = 0, inbox = 0, parked = 0, runs = 0] = Object.values(row).map(Number);
      return { versions, inbox: inbox - runs, parked, runs };
    },
    delete: async () => {
      // One statement, so that it is atomic.
      const deletes = rows.map((from, index) => `d${index} AS (DELETE FROM ${from})`);
      await query(`WITH ${deletes.join(', ')} SELECT 1 AS done`, values);
    },
  };
}
