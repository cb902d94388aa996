import type {
  EntityVersion,
  ParkedEvent,
  ParkedFailure,
  ParkedGap,
  ParkedQuery,
  ParkedStream,
} from '../../../core/store/event-store.js';
import { scanTimeoutMs } from '../../../core/store/store-timeout.js';
import { getCells, parkedColumns, toEntity, toGap, toParkedEvent, toPlaceholders, toStream } from '../rows.js';
import type { StoreSql } from '../transactions/store-sql.js';
import type { Tables } from './tables.js';
import { transactionInfoColumn } from '../transactions/transaction-info.js';
import type { Statement } from '../statement-names.js';
import { toEntityValues } from './versions.js';
import type { PostgresVersions } from './versions.js';

/** The table `parked`: early events that wait for their predecessor. */
export class PostgresParked<Tx> {
  private hasTable = false;

  constructor(
    private readonly sql: StoreSql<Tx>,
    private readonly versions: PostgresVersions<Tx>,
    private readonly tables: Tables<Tx>,
  ) {}

  async park(
    tx: Tx,
    parked: ParkedEvent,
    first: number,
    onExisting?: (existing: ParkedEvent) => void,
  ): Promise<boolean> {
    const { version } = parked;
    const { schema } = this.sql;
    // SKIP LOCKED: the predecessor's transaction may take long, and waiting for it would hold a connection.
    const [row] = await this.sql.query(
      tx,
      `SELECT version FROM ${schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3 FOR UPDATE SKIP LOCKED`,
      toEntityValues(parked).slice(0, 3),
    );
    const last = row === undefined ? first - 1 : Number(getCells(row)[0]);
    if (row === undefined && !(await this.versions.tryCreateEntity(tx, parked, last))) return false;
    if (last >= version - 1) return false;
    if ((await this.sql.query(tx, ...this.insertParked(parked))).length > 0) return true;
    const existing = await this.sql.query(
      tx,
      `SELECT ${parkedColumns} FROM ${schema}.parked WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
      toEntityValues(parked),
    );
    if (existing[0] !== undefined) onExisting?.(toParkedEvent(existing[0]));
    return true;
  }

  private insertParked(parked: ParkedEvent): Statement {
    const { schema } = this.sql;
    return [
      `WITH marked AS (
         UPDATE ${schema}.versions SET parked_to = GREATEST(parked_to, CAST($4 AS bigint))
          WHERE consumer = $1 AND stream = $2 AND key = $3)
       INSERT INTO ${schema}.parked (consumer, stream, key, version, handler, channel, sequence, stored_at, headers,
                                     payload, parked_at, attempts, not_before)
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, decode($10, 'base64'), $11, $12, $13)
         ON CONFLICT DO NOTHING RETURNING 1 AS inserted`,
      [
        ...[...toEntityValues(parked), parked.handler, parked.subject, parked.sequence],
        // The value exceeds 2^53, and a driver might format the double in a way that is not a valid bigint.
        BigInt(Math.round(parked.timestampNs)),
        // pg-native would send a Buffer as text, in which Postgres interprets backslashes.
        ...[parked.headerText, parked.payload.toString('base64')],
        ...[parked.parkedAtMs, parked.attempts, Math.round(parked.notBeforeMs)],
      ],
    ];
  }

  async takeParked(tx: Tx, { consumer, stream, key, version }: EntityVersion): Promise<ParkedEvent | undefined> {
    const { schema } = this.sql;
    const [row] = await this.sql.query(
      tx,
      `DELETE FROM ${schema}.parked WHERE (consumer, stream, key, version) IN (
         SELECT consumer, stream, key, version FROM ${schema}.parked
          WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4 FOR UPDATE SKIP LOCKED)
         RETURNING ${parkedColumns}, ${transactionInfoColumn}`,
      [consumer, stream, key, version],
    );
    if (row === undefined) return undefined;
    const parked = toParkedEvent(row);
    this.sql.undoLog.add(tx, row, this.insertParked(parked));
    return parked;
  }

  async dueParked(
    consumers: readonly string[],
    now: number,
    limit: number,
    exceptSubjects: readonly string[] = [],
  ): Promise<EntityVersion[]> {
    if (consumers.length === 0) return [];
    const { schema } = this.sql;
    const values: unknown[] = [Math.round(now), limit, ...consumers, ...exceptSubjects];
    const names = consumers.map((_, index) => `(CAST($${index + 3} AS text))`);
    const others = toPlaceholders(exceptSubjects, consumers.length + 3);
    // One ordered index scan per consumer. It takes no locks, because `takeParked()` skips locked rows.
    const text = `
      SELECT due.* FROM (VALUES ${names.join(', ')}) AS names (consumer) CROSS JOIN LATERAL (
        SELECT p.consumer, p.stream, p.key, p.version FROM ${schema}.parked AS p
          JOIN ${schema}.versions AS v ON v.consumer = p.consumer AND v.stream = p.stream AND v.key = p.key
         WHERE p.due AND p.consumer = names.consumer AND p.not_before <= $1 AND p.version <= v.version + 1
           ${exceptSubjects.length === 0 ? '' : `AND p.channel NOT IN (${others})`}
         ORDER BY p.not_before LIMIT $2) AS due
       LIMIT $2`;
    const rows = await this.sql.poll((query) => query(text, values));
    return rows.map(toEntity);
  }

  async listParkedVersions(entities: readonly EntityVersion[]): Promise<ParkedEvent[]> {
    if (entities.length === 0) return [];
    const values: unknown[] = [];
    const keys = entities.map(({ consumer, stream, key, version }) => {
      const texts = [consumer, stream, key].map((text) => `CAST($${values.push(text)} AS text)`);
      return `(${texts.join(', ')}, CAST($${values.push(version)} AS bigint))`;
    });
    const rows = await this.sql.read(
      `SELECT ${parkedColumns} FROM ${this.sql.schema}.parked WHERE (consumer, stream, key, version) IN (${keys.join(', ')})`,
      values,
    );
    return rows.map(toParkedEvent);
  }

  async failParked(tx: Tx, entity: EntityVersion, failure: ParkedFailure): Promise<void> {
    const { notBeforeMs, lastError, isUncounted = false } = failure;
    const { consumer, stream, key, version } = entity;
    await this.sql.query(
      tx,
      `UPDATE ${this.sql.schema}.parked SET attempts = attempts + $7, not_before = $5, last_error = $6
        WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
      [consumer, stream, key, version, Math.round(notBeforeMs), lastError, isUncounted ? 0 : 1],
    );
  }

  async listParked(consumer: string, { stream, key, limit }: ParkedQuery): Promise<ParkedEvent[]> {
    const values: unknown[] = [consumer, limit];
    const wheres = ['consumer = $1'];
    for (const [column, value] of [['stream', stream] as const, ['key', key] as const]) {
      if (value !== undefined) wheres.push(`${column} = $${values.push(value)}`);
    }
    const rows = await this.sql.read(
      `SELECT ${parkedColumns} FROM ${this.sql.schema}.parked WHERE ${wheres.join(' AND ')}
        ORDER BY stream, key, version LIMIT $2`,
      values,
    );
    return rows.map(toParkedEvent);
  }

  async gaps(consumers: readonly string[], parkedBefore: number): Promise<ParkedGap[]> {
    if (consumers.length === 0) return [];
    const { schema } = this.sql;
    const ofEntity = 'o.consumer = p.consumer AND o.stream = p.stream AND o.key = p.key';
    // Groups the old events first, so each entity is looked up once. A self-join is quadratic in an entity's events, and
    // without `LIMIT 1` Postgres may read all versions.
    const text = `
      SELECT p.consumer, p.stream, p.key, v.version + 1 AS expected, entity.parked, p.parked_at
        FROM (
         SELECT consumer, stream, key, min(parked_at) AS parked_at FROM ${schema}.parked
          WHERE NOT due AND consumer IN (${toPlaceholders(consumers, 2)}) AND parked_at <= $1
          GROUP BY consumer, stream, key ORDER BY min(parked_at)) AS p
       CROSS JOIN LATERAL (SELECT o.version FROM ${schema}.versions AS o WHERE ${ofEntity} LIMIT 1) AS v
       CROSS JOIN LATERAL (
         SELECT count(*) AS parked, min(o.version) AS lowest FROM ${schema}.parked AS o WHERE ${ofEntity}) AS entity
       WHERE entity.lowest > v.version + 1
       ORDER BY p.parked_at LIMIT 10000`;
    const rows = await this.sql.poll((query) => query(text, [Math.round(parkedBefore), ...consumers]), scanTimeoutMs);
    return rows.map(toGap);
  }

  async parkedByStream(consumers: readonly string[]): Promise<ParkedStream[]> {
    if (consumers.length === 0) return [];
    const part = (filter: string): string =>
      `SELECT stream, count(*) AS parked, min(parked_at) AS since FROM ${this.sql.schema}.parked
        WHERE ${filter} AND consumer IN (${toPlaceholders(consumers, 1)}) GROUP BY stream`;
    // Each half is an index-only scan, so no payload is read.
    const text = `
      SELECT stream, sum(parked) AS parked, min(since) AS since
        FROM (${part('due')} UNION ALL ${part('NOT due')}) AS parts
       GROUP BY stream ORDER BY stream`;
    const rows = await this.sql.poll(async (query) => {
      // A service polls even if it has never needed the tables, and Postgres would log an error each time.
      this.hasTable ||= await this.tables.hasParked(query);
      return this.hasTable ? query(text, [...consumers]) : [];
    });
    return rows.map(toStream);
  }

  async retryParked(tx: Tx, { consumer, stream, key }: Omit<EntityVersion, 'version'>): Promise<number> {
    const rows = await this.sql.query(
      tx,
      `UPDATE ${this.sql.schema}.parked SET not_before = 0
        WHERE consumer = $1 AND stream = $2 AND key = $3 RETURNING version`,
      [consumer, stream, key],
    );
    return rows.length;
  }
}
