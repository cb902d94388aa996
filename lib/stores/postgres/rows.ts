import type { EntityVersion, ParkedEvent, ParkedGap, ParkedStream } from '../../core/store/event-store.js';
import { DatabaseError } from './database-error.js';

/** A row of a query's result, by column name. @publicApi */
export type SqlRow = Readonly<Record<string, unknown>>;

/**
 * The values of a row in column order. They are never read by name, because a library may rename columns (Kysely's
 * `CamelCasePlugin`).
 */
export function getCells(row: SqlRow): unknown[] {
  return Object.values(row);
}

/** The columns that `toParkedEvent()` reads. */
export const parkedColumns =
  'consumer, stream, key, version, handler, channel, sequence, stored_at, headers, payload, parked_at, attempts, ' +
  'not_before, last_error';

export function toParkedEvent(row: SqlRow): ParkedEvent {
  const [consumer, stream, key, version, handler, subject, sequence, storedAt, headers, payload, ...state] =
    getCells(row);
  const [parkedAt, attempts, notBefore, lastError] = state;
  return {
    ...toEntity({ consumer, stream, key, version }),
    handler: toText(handler),
    subject: toText(subject),
    sequence: Number(sequence),
    timestampNs: Number(storedAt),
    headerText: toText(headers),
    payload: toBuffer(payload),
    parkedAtMs: Number(parkedAt),
    attempts: Number(attempts),
    notBeforeMs: Number(notBefore),
    lastError: typeof lastError === 'string' ? lastError : undefined,
  };
}

export function toEntity(row: SqlRow): EntityVersion {
  const [consumer, stream, key, version] = getCells(row);
  return { consumer: toText(consumer), stream: toText(stream), key: toText(key), version: Number(version) };
}

export function toGap(row: SqlRow): ParkedGap {
  const [consumer, stream, key, expected, parked, since] = getCells(row);
  return {
    consumer: toText(consumer),
    stream: toText(stream),
    key: toText(key),
    expected: Number(expected),
    parked: Number(parked),
    sinceMs: Number(since),
  };
}

export function toStream(row: SqlRow): ParkedStream {
  const [stream, parked, since] = getCells(row);
  return { stream: toText(stream), parked: Number(parked), sinceMs: Number(since) };
}

/** Kysely's `ParseJSONResultsPlugin` parses any text that looks like JSON, including a key such as `["a",1]`. */
export function toText(cell: unknown): string {
  return typeof cell === 'string' ? cell : JSON.stringify(cell);
}

export function toBuffer(cell: unknown): Buffer {
  if (typeof cell === 'string')
    throw new DatabaseError(
      'the database driver returned a string for a bytea column, expected bytes: ' +
        "keep the default type parser for bytea, and do not set pg's option binary",
      undefined,
    );
  const bytes = cell as Uint8Array;
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** The strings of a parameter that holds a JSON array. The adapters' libraries disagree on how to bind an array. */
export function toTextList(parameter: number): string {
  return `(SELECT json_array_elements_text(CAST(CAST($${parameter} AS text) AS json)))`;
}

export function toPlaceholders(values: readonly unknown[], from: number): string {
  return values.map((_, index) => `$${from + index}`).join(', ');
}
