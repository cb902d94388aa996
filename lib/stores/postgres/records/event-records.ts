import type { EventRecords, RecordedEvent } from '../../../core/store/event-records.js';
import type { SqlRow } from '../transactions/adapter.js';
import { quoted } from '../migrations.js';
import { getCells, toTextList } from '../rows.js';

/** Reads the records of one event from the tables of a `PostgresEventStore`. */
export async function readEventRecords(read: ReadRows, schema: string, event: RecordedEvent): Promise<EventRecords> {
  const tables = quoted(schema);
  return {
    inbox: await readInbox(read, tables, event),
    parked: await readParked(read, tables, event),
    versions: await readVersions(read, tables, event),
  };
}

/** Runs one statement and returns its rows. */
export type ReadRows = (text: string, values: unknown[]) => Promise<readonly SqlRow[]>;

async function readInbox(read: ReadRows, tables: string, { ids }: RecordedEvent): Promise<EventRecords['inbox']> {
  // A skip scan: the index starts with the consumer, so jumping from consumer to consumer avoids reading the whole
  // inbox.
  const rows = await read(
    `WITH RECURSIVE names AS (
       (SELECT consumer FROM ${tables}.inbox ORDER BY consumer LIMIT 1)
       UNION ALL
       SELECT next.consumer FROM names CROSS JOIN LATERAL (
         SELECT consumer FROM ${tables}.inbox WHERE consumer > names.consumer ORDER BY consumer LIMIT 1) AS next)
     SELECT i.consumer, i.message_id, i.handled_at FROM names JOIN ${tables}.inbox AS i ON i.consumer = names.consumer
      WHERE i.message_id IN ${toTextList(1)} ORDER BY i.consumer, i.handled_at`,
    [JSON.stringify(ids)],
  );
  return rows.map((row) => {
    const [consumer, id, handledAt] = getCells(row) as [string, string, unknown];
    return { consumer, id, handledAtMs: Number(handledAt) };
  });
}

async function readParked(
  read: ReadRows,
  tables: string,
  { subject, sequence }: RecordedEvent,
): Promise<EventRecords['parked']> {
  const rows = await read(
    `SELECT consumer, stream, key, version, parked_at, attempts, last_error FROM ${tables}.parked
      WHERE channel = $1 AND sequence = $2 ORDER BY consumer`,
    [subject, sequence],
  );
  return rows.map((row) => {
    const [consumer, stream, key, version, parkedAt, attempts, lastError] = getCells(row);
    return {
      consumer: String(consumer),
      stream: String(stream),
      key: String(key),
      version: Number(version),
      parkedAtMs: Number(parkedAt),
      attempts: Number(attempts),
      lastError: typeof lastError === 'string' ? lastError : undefined,
    };
  });
}

async function readVersions(
  read: ReadRows,
  tables: string,
  { entity, services }: RecordedEvent,
): Promise<EventRecords['versions']> {
  if (entity === undefined) return [];
  const rows = await read(
    `WITH RECURSIVE names AS (
       (SELECT consumer, stream FROM ${tables}.versions ORDER BY consumer, stream LIMIT 1)
       UNION ALL
       SELECT next.consumer, next.stream FROM names CROSS JOIN LATERAL (
         SELECT consumer, stream FROM ${tables}.versions WHERE (consumer, stream) > (names.consumer, names.stream)
          ORDER BY consumer, stream LIMIT 1) AS next)
     SELECT v.consumer, v.stream, v.version
       FROM names JOIN ${tables}.versions AS v ON v.consumer = names.consumer AND v.stream = names.stream
      WHERE v.key = $1 AND v.consumer IN ${toTextList(2)} ORDER BY v.consumer, v.stream`,
    [entity.key, JSON.stringify(services)],
  );
  return rows.map((row) => {
    const [consumer, stream, version] = getCells(row) as [string, string, unknown];
    return { consumer, stream, version: Number(version) };
  });
}
