import type { NewOutboxEvent } from '../../../core/store/outbox-store.js';
import { arrayParameter, toArrayLiteral } from '../array-parameters.js';
import { lockBucket, markAsNumbered, toBucket } from '../outbox-tables.js';
import { nameStatement } from '../statement-names.js';
import type { Statement } from '../statement-names.js';

/** At the commit, events lock their keys first and get their final positions, so the trigger need not write each row again. */
export function toWriteStatement({ outbox, rows }: DeferredEvents, when: 'now' | 'atCommit'): Statement {
  const { schema, service } = outbox;
  const insert = `INSERT INTO ${schema}.outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)`;
  if (when === 'atCommit' && rows.length === 1)
    return [nameStatement(`${insert} ${oneEvent}`), [service, ...rows.flat()]];
  const add = `SELECT count(${schema}.outbox_add(${eventValues}, CAST(txid_current() AS text), NULL)) FROM ${eventArrays}`;
  return [nameStatement(when === 'now' ? add : `${insert} ${manyEvents}`), [service, ...toEventArrays(rows)]];
}

export interface DeferredEvents {
  readonly outbox: {
    readonly schema: string;
    readonly service: string;
    readonly prepares: boolean;
    readonly onCommit: () => void;
  };
  readonly rows: EventRow[];
}

/** The parameters `$2` to `$9` of the statements that add events. */
type EventRow = readonly (string | number | null)[];

export function toEventRow(event: NewOutboxEvent): EventRow {
  const { subject, id, key, headerText, payload, ttlMs, addedAtMs, dueAtMs } = event;
  // pg-native would send a Buffer as text, in which Postgres interprets backslashes.
  return [subject, id, key ?? null, headerText, payload.toString('base64'), ttlMs ?? null, addedAtMs, dueAtMs ?? null];
}

const columnTypes = ['text', 'text', 'text', 'text', 'text', 'bigint', 'bigint', 'bigint'] as const;

/** The parameters of {@link eventArrays}. */
export function toEventArrays(rows: readonly EventRow[]): string[] {
  return columnTypes.map((_, column) => toArrayLiteral(rows.map((row) => row[column] ?? undefined)));
}

export const eventArrays = `unnest(${columnTypes.map((type, index) => arrayParameter(index + 2, type)).join(', ')})
  AS event (subject, id, key, headers, payload, ttl_ms, added_at, due_at)`;

export const eventValues = `$1, subject, id, key, headers, decode(payload, 'base64'), ttl_ms, added_at, due_at`;

// Both WHERE clauses are always true, and exist for their side effects. Postgres evaluates them before the row gets its
// position from the sequence, so the event's key is locked by then.
const oneEvent = `SELECT $1, $2, $3, $4, $5, decode($6, 'base64'), $7, $8, $9
  WHERE concat(${lockBucket(toBucket('$4'))}, ${markAsNumbered}) = 'on'`;

const manyEvents = `SELECT ${eventValues} FROM ${eventArrays}
  WHERE (SELECT concat(string_agg(concat(${lockBucket('bucket')}), ''), ${markAsNumbered})
           FROM (SELECT DISTINCT ${toBucket('key')} AS bucket FROM unnest(${arrayParameter(4, 'text')}) AS key ORDER BY 1) AS buckets
        ) = 'on'`;
