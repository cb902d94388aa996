import { StoreReadOnlyError } from '../../core/errors/stores-and-tools.js';
import { StanEventStore } from '../../core/event-store.js';
import type {
  Advance,
  EntityVersion,
  ParkedEvent,
  ParkedFailure,
  ParkedGap,
  ParkedStream,
  ParkedQuery,
  TransactionLimit,
  VersionedEntity,
} from '../../core/event-store.js';
import { getDefaults, readOptionGroup } from '../../core/options/rules.js';
import type { OutboxStore } from '../../core/outbox-store.js';
import type { StoreAdmin } from '../../core/store-admin.js';
import { CommitListeners } from '../../core/outbox/commit-listeners.js';
import {
  scanTimeoutMs,
  pollTimeoutMs,
  startTimeoutMs,
  storeTimeoutMs,
  withStoreTimeout,
} from '../../core/store-timeout.js';
import { BackgroundSql } from './background-sql.js';
import type { Query } from './background-sql.js';
import { DatabaseError, toDatabaseError, isConflict } from './database-error.js';
import { migrationLock, migrationStatements, quoted } from './migrations.js';
import { PostgresOutbox } from './outbox.js';
import { outboxStatements } from './outbox-tables.js';
import { MigrationSqlOptions, PostgresEventStoreOptions } from './postgres-event-store.options.js';
import { UndoLog } from './undo-log.js';
import type { Statement } from './undo-log.js';
import { getCells, parkedColumns, toEntity, toGap, toParkedEvent, toStream } from './rows.js';
import type { ReadRows } from './event-records.js';
import { hasBegun, isPipelined } from './pipelining.js';
import { getServiceRecords } from './service-records.js';
import { createPostgresAdmin } from './store-admin.js';
import { Tables } from './tables.js';
import { isConnectionGone, readTransactionLimits, detectTimeout } from './transaction-timeouts.js';
import type { SqlRow, StanSql } from './adapters.js';

/**
 * The Postgres event store. It uses the app's own database library, so its records commit together with the handlers'
 * writes.
 * @publicApi
 */
export class PostgresEventStore<Tx = unknown> extends StanEventStore<Tx> {
  override readonly retentionMs: number;
  override readonly sweepMs: number;
  private readonly sql: StanSql<Tx>;
  private readonly background: BackgroundSql<Tx>;
  private readonly options: Required<PostgresEventStoreOptions>;
  /** Quoted, for use in statements. */
  private readonly schema: string;
  private preparing: Promise<void> | undefined;
  private isMarked = false;
  private readonly undoLog: UndoLog<Tx>;
  private readonly tables: Tables<Tx>;
  private readonly commitListeners = new CommitListeners();

  /**
   * @param sql - an adapter: `fromPg(pool)`, `fromTypeOrm(dataSource)`, …
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  constructor(sql: StanSql<Tx>, options: PostgresEventStoreOptions = {}) {
    super();
    this.sql = {
      transaction: (work) => sql.transaction(work),
      query: (tx, text, values) =>
        sql.query(tx, text, values).catch((error: unknown) => {
          throw toDatabaseError(error, text);
        }),
    };
    this.background = new BackgroundSql(sql);
    this.undoLog = new UndoLog(this.sql);
    const given = readOptionGroup(PostgresEventStoreOptions, options, { owner: 'PostgresEventStore' });
    this.options = { ...getDefaults(PostgresEventStoreOptions), ...given };
    this.schema = quoted(this.options.schema);
    this.tables = new Tables(this.sql, this.options.schema);
    this.retentionMs = this.options.retentionMs;
    this.sweepMs = this.options.sweepMs;
  }

  /** Idempotent statements that create the tables, for a migration tool. `outbox: true` adds the tables of the outbox. */
  static migrationSql(options: Pick<PostgresEventStoreOptions, 'schema'> & { readonly outbox?: boolean } = {}): string {
    const owner = 'PostgresEventStore.migrationSql()';
    const given = readOptionGroup(MigrationSqlOptions, options, { owner });
    const { schema } = { ...getDefaults(PostgresEventStoreOptions), ...given };
    return [...migrationStatements(schema), ...(given.outbox === true ? outboxStatements(schema) : [])]
      .map((statement) => `${statement};\n`)
      .join('');
  }

  /**
   * Creates or checks the tables, depending on the option `migrate`.
   * @throws StoreSchemaError (STAN_STORE_SCHEMA)
   */
  override prepare(): Promise<void> {
    this.preparing ??= this.prepareOnce().catch((error: unknown) => {
      this.preparing = undefined;
      throw error;
    });
    return this.preparing;
  }

  /** @throws StoreReadOnlyError (STAN_STORE_READ_ONLY) */
  override async assertWritable(): Promise<void> {
    // A role may be limited to the tables of either `inbox` or `version`. No rows match before the tables exist.
    const query = `SELECT CAST(bool_or(has_table_privilege(c.oid, 'INSERT')) AS text) AS allowed
       FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
      WHERE n.nspname = '${this.options.schema}' AND c.relname IN ('inbox', 'versions')`;
    const [row = {}] = await withStoreTimeout(({ signal }) =>
      this.background.transaction((run) => run(query, []), { signal, mustBeWritable: true }),
    );
    if (getCells(row)[0] !== 'false') return;
    const missingGrant = `INSERT, UPDATE and DELETE on the tables of the schema "${this.options.schema}"`;
    throw new StoreReadOnlyError({ missingGrant });
  }

  private assertPrimary(timeoutMs: number): Promise<void> {
    return withStoreTimeout(
      ({ signal }) => this.background.transaction(() => Promise.resolve(), { signal, mustBeWritable: true }),
      { timeoutMs },
    );
  }

  override async transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    const run = { begunAtMs: Infinity, isDone: false, isGone: false };
    let used: Tx | undefined;
    const steps = async (tx: Tx): Promise<T> => {
      used = tx;
      run.begunAtMs = performance.now();
      const result = await this.undoLog.during(tx, work, () => (run.isGone = true));
      run.isDone = true;
      return result;
    };
    try {
      const committed = await this.sql.transaction(steps);
      this.commitListeners.notify(used);
      return committed;
    } catch (error) {
      const tookMs = performance.now() - run.begunAtMs;
      if (error instanceof DatabaseError && error.code === readOnlyTransaction)
        await this.assertPrimary(storeTimeoutMs);
      const isGone = run.isGone || (run.isDone && isConnectionGone(error));
      throw (isGone ? await detectTimeout(this.sql, error, tookMs) : undefined) ?? error;
    }
  }

  /** The shortest of the configured timeouts. */
  override async transactionLimit(): Promise<TransactionLimit | undefined> {
    const [shortest] = await readTransactionLimits(this.sql);
    return shortest;
  }

  override recordInbox(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean> {
    return this.insertInboxId(tx, consumer, messageId, now);
  }

  override recordRun(tx: Tx, consumer: string, runId: string, now: number): Promise<boolean> {
    // Not through `recordInbox()`: a subclass may override that for event ids only.
    return this.insertInboxId(tx, consumer, runId, now);
  }

  override async hasRecords(consumer: string, stream?: string): Promise<boolean> {
    const source = stream === undefined ? 'inbox WHERE consumer = $1' : 'versions WHERE consumer = $1 AND stream = $2';
    const values = stream === undefined ? [consumer] : [consumer, stream];
    const rows = await this.read(`SELECT 1 AS found FROM ${this.schema}.${source} LIMIT 1`, values);
    return rows.length > 0;
  }

  private async insertInboxId(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean> {
    const { schema } = this;
    const [recorded] = await this.sql.query(
      tx,
      `INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
       ${isPipelined(tx) ? `SELECT $1, $2, $3 WHERE ${hasBegun}` : 'VALUES ($1, $2, $3)'}
       ON CONFLICT DO NOTHING RETURNING ${transactionId}`,
      [consumer, messageId, Math.round(now)],
    );
    if (recorded === undefined) return false;
    const undo = `DELETE FROM ${schema}.inbox WHERE consumer = $1 AND message_id = $2`;
    this.undoLog.add(tx, recorded, [undo, [consumer, messageId]]);
    return true;
  }

  override async recordInboxMany(
    tx: Tx,
    consumer: string,
    messageIds: readonly string[],
    now: number,
  ): Promise<string[]> {
    const { schema } = this;
    // The ids travel as JSON text, because the adapters' libraries disagree on how to bind an array.
    const ids = 'json_array_elements_text(CAST(CAST($2 AS text) AS json))';
    const [recorded] = await this.sql.query(
      tx,
      // The leading space keeps plugins that parse JSON-like results, such as Kysely's, from changing the text.
      `WITH recorded AS (
         INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
           SELECT CAST($1 AS text), id, CAST($3 AS bigint) FROM ${ids} AS id
           ON CONFLICT DO NOTHING RETURNING message_id)
       SELECT concat(' ', json_agg(message_id)) AS ids, ${transactionId} FROM recorded HAVING count(*) > 0`,
      [consumer, JSON.stringify(messageIds), Math.round(now)],
    );
    if (recorded === undefined) return [];
    const newIds = String(getCells(recorded)[0]);
    const undo = `DELETE FROM ${schema}.inbox WHERE consumer = $1 AND message_id IN (SELECT ${ids})`;
    this.undoLog.add(tx, recorded, [undo, [consumer, newIds]]);
    return JSON.parse(newIds) as string[];
  }

  override async advance(tx: Tx, entity: VersionedEntity): Promise<Advance> {
    const { version, first, mode, unknownKey } = entity;
    // RETURNING reads the row after acquiring its lock, so it sees a park that committed in the meantime.
    const [advanced] = await this.sql.query(tx, this.advanceStatement(entity), toEntityValues(entity));
    if (advanced !== undefined) {
      this.undoLog.add(tx, advanced, this.stepBack(entity));
      return Number(getCells(advanced)[0]) > version ? 'nextAndParked' : 'next';
    }
    if (mode === 'latest') return 'stale';
    const [stored] = await this.sql.query(
      tx,
      `SELECT version FROM ${this.schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3`,
      toEntityValues(entity).slice(0, 3),
    );
    if (stored !== undefined) return Number(getCells(stored)[0]) >= version ? 'stale' : 'early';
    const begins = unknownKey === 'any' && version > first && (await this.tryCreateEntity(tx, entity, version));
    return begins ? 'next' : 'early';
  }

  override async park(tx: Tx, parked: ParkedEvent, first: number): Promise<boolean> {
    const { version } = parked;
    const { schema } = this;
    // SKIP LOCKED: the predecessor's transaction may take long, and waiting for it would hold a connection.
    const [row] = await this.sql.query(
      tx,
      `SELECT version FROM ${schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3 FOR UPDATE SKIP LOCKED`,
      toEntityValues(parked).slice(0, 3),
    );
    const last = row === undefined ? first - 1 : Number(getCells(row)[0]);
    if (row === undefined && !(await this.tryCreateEntity(tx, parked, last))) return false;
    if (last >= version - 1) return false;
    await this.sql.query(tx, ...this.insertParked(parked));
    return true;
  }

  private insertParked(parked: ParkedEvent): Statement {
    const { schema } = this;
    return [
      `WITH marked AS (
         UPDATE ${schema}.versions SET parked_to = GREATEST(parked_to, CAST($4 AS bigint))
          WHERE consumer = $1 AND stream = $2 AND key = $3)
       INSERT INTO ${schema}.parked (consumer, stream, key, version, handler, channel, sequence, stored_at, headers,
                                     payload, parked_at, attempts, not_before)
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13) ON CONFLICT DO NOTHING`,
      [
        ...[...toEntityValues(parked), parked.handler, parked.subject, parked.sequence],
        // The value exceeds 2^53, and a driver might format the double in a way that is not a valid bigint.
        BigInt(Math.round(parked.timestampNs)),
        ...[parked.headerText, parked.payload, parked.parkedAtMs, parked.attempts, Math.round(parked.notBeforeMs)],
      ],
    ];
  }

  override async takeParked(
    tx: Tx,
    { consumer, stream, key, version }: EntityVersion,
  ): Promise<ParkedEvent | undefined> {
    const { schema } = this;
    const [row] = await this.sql.query(
      tx,
      `DELETE FROM ${schema}.parked WHERE (consumer, stream, key, version) IN (
         SELECT consumer, stream, key, version FROM ${schema}.parked
          WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4 FOR UPDATE SKIP LOCKED)
         RETURNING ${parkedColumns}, ${transactionId}`,
      [consumer, stream, key, version],
    );
    if (row === undefined) return undefined;
    const parked = toParkedEvent(row);
    this.undoLog.add(tx, row, this.insertParked(parked));
    return parked;
  }

  override async dueParked(
    consumers: readonly string[],
    now: number,
    limit: number,
    exceptSubjects: readonly string[] = [],
  ): Promise<EntityVersion[]> {
    if (consumers.length === 0) return [];
    const { schema } = this;
    const values: unknown[] = [Math.round(now), limit, ...consumers, ...exceptSubjects];
    const names = consumers.map((_, index) => `(CAST($${index + 3} AS text))`);
    const others = toPlaceholders(exceptSubjects, consumers.length + 3);
    const wheres = [
      ...['p.consumer = names.consumer', 'p.not_before <= $1', 'p.version <= v.version + 1'],
      ...(exceptSubjects.length === 0 ? [] : [`p.channel NOT IN (${others})`]),
    ];
    const rows = await this.queryParked(
      // One ordered index scan per consumer. It takes no locks, because `takeParked()` skips locked rows.
      (isMarked) => `SELECT due.* FROM (VALUES ${names.join(', ')}) AS names (consumer) CROSS JOIN LATERAL (
         SELECT p.consumer, p.stream, p.key, p.version FROM ${schema}.parked AS p
           JOIN ${schema}.versions AS v ON v.consumer = p.consumer AND v.stream = p.stream AND v.key = p.key
          WHERE ${[...(isMarked ? ['p.due'] : []), ...wheres].join(' AND ')}
          ORDER BY p.not_before LIMIT $2) AS due LIMIT $2`,
      values,
    );
    return rows.map(toEntity);
  }

  override async listParkedVersions(entities: readonly EntityVersion[]): Promise<ParkedEvent[]> {
    if (entities.length === 0) return [];
    const values: unknown[] = [];
    const keys = entities.map(({ consumer, stream, key, version }) => {
      const texts = [consumer, stream, key].map((text) => `CAST($${values.push(text)} AS text)`);
      return `(${texts.join(', ')}, CAST($${values.push(version)} AS bigint))`;
    });
    const rows = await this.read(
      `SELECT ${parkedColumns} FROM ${this.schema}.parked WHERE (consumer, stream, key, version) IN (${keys.join(', ')})`,
      values,
    );
    return rows.map(toParkedEvent);
  }

  override async failParked(tx: Tx, entity: EntityVersion, { notBeforeMs, lastError }: ParkedFailure): Promise<void> {
    const { consumer, stream, key, version } = entity;
    await this.sql.query(
      tx,
      `UPDATE ${this.schema}.parked SET attempts = attempts + 1, not_before = $5, last_error = $6
        WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
      [consumer, stream, key, version, Math.round(notBeforeMs), lastError],
    );
  }

  override async listParked(consumer: string, { stream, key, limit }: ParkedQuery): Promise<ParkedEvent[]> {
    const values: unknown[] = [consumer, limit];
    const wheres = ['consumer = $1'];
    for (const [column, value] of [['stream', stream] as const, ['key', key] as const]) {
      if (value !== undefined) wheres.push(`${column} = $${values.push(value)}`);
    }
    const rows = await this.read(
      `SELECT ${parkedColumns} FROM ${this.schema}.parked WHERE ${wheres.join(' AND ')}
        ORDER BY stream, key, version LIMIT $2`,
      values,
    );
    return rows.map(toParkedEvent);
  }

  override async gaps(consumers: readonly string[], parkedBefore: number): Promise<ParkedGap[]> {
    if (consumers.length === 0) return [];
    const { schema } = this;
    const ofEntity = 'o.consumer = p.consumer AND o.stream = p.stream AND o.key = p.key';
    const rows = await this.queryParked(
      // Scans the index from the oldest event, so recent ones are not read. Each entity is reported by its first parked
      // event.
      (isMarked) => `SELECT p.consumer, p.stream, p.key, v.version + 1 AS expected, entity.parked, p.parked_at
         FROM ${schema}.parked AS p
         JOIN ${schema}.versions AS v ON v.consumer = p.consumer AND v.stream = p.stream AND v.key = p.key
        CROSS JOIN LATERAL (
          SELECT count(*) AS parked, min(o.version) AS lowest FROM ${schema}.parked AS o WHERE ${ofEntity}) AS entity
        WHERE ${isMarked ? 'NOT p.due AND ' : ''}p.consumer IN (${toPlaceholders(consumers, 2)}) AND p.parked_at <= $1
          AND entity.lowest > v.version + 1
          AND NOT EXISTS (SELECT 1 FROM ${schema}.parked AS o
                           WHERE ${ofEntity} AND (o.parked_at, o.version) < (p.parked_at, p.version))
        ORDER BY p.parked_at LIMIT 10000`,
      [Math.round(parkedBefore), ...consumers],
      scanTimeoutMs,
    );
    return rows.map(toGap);
  }

  override async parkedByStream(consumers: readonly string[]): Promise<ParkedStream[]> {
    if (consumers.length === 0) return [];
    const part = (filter: string): string =>
      `SELECT stream, count(*) AS parked, min(parked_at) AS since FROM ${this.schema}.parked
        WHERE ${filter}consumer IN (${toPlaceholders(consumers, 1)}) GROUP BY stream`;
    const rows = await this.queryParked(
      // Each half is an index-only scan, so no payload is read.
      (isMarked) => `SELECT stream, sum(parked) AS parked, min(since) AS since
         FROM (${isMarked ? `${part('due AND ')} UNION ALL ${part('NOT due AND ')}` : part('')}) AS parts
        GROUP BY stream ORDER BY stream`,
      [...consumers],
    );
    return rows.map(toStream);
  }

  override async skip(tx: Tx, { consumer, stream, key, version }: EntityVersion): Promise<void> {
    const { schema } = this;
    const values = [consumer, stream, key, version];
    await this.sql.query(
      tx,
      `INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version) VALUES ($1, $2, $3, $4)
         ON CONFLICT (consumer, stream, key) DO UPDATE SET version = GREATEST(stored.version, EXCLUDED.version)`,
      values,
    );
    await this.sql.query(
      tx,
      `DELETE FROM ${schema}.parked WHERE consumer = $1 AND stream = $2 AND key = $3 AND version <= $4`,
      values,
    );
  }

  override async retryParked(tx: Tx, { consumer, stream, key }: Omit<EntityVersion, 'version'>): Promise<number> {
    const rows = await this.sql.query(
      tx,
      `UPDATE ${this.schema}.parked SET not_before = 0
        WHERE consumer = $1 AND stream = $2 AND key = $3 RETURNING version`,
      [consumer, stream, key],
    );
    return rows.length;
  }

  override async prune(handledBefore: number): Promise<number> {
    const { schema } = this;
    const rows = await this.poll((query) =>
      query(
        // Deletes by ctid, because a join would scan the whole table for each batch.
        `DELETE FROM ${schema}.inbox WHERE ctid = ANY(ARRAY(
         SELECT ctid FROM ${schema}.inbox WHERE handled_at < $1 LIMIT ${pruneLimit} FOR UPDATE SKIP LOCKED))
       RETURNING 1 AS removed`,
        [Math.round(handledBefore)],
      ),
    );
    return rows.length;
  }

  override openOutbox(service: string, onCommit: () => void): OutboxStore<Tx> {
    return new PostgresOutbox(this.sql, this.background, this.options, service, (tx) =>
      this.commitListeners.add(tx, onCommit),
    );
  }

  override openAdmin(): StoreAdmin {
    const query: ReadRows = (text, values) => {
      const bound = values.map((value) => value ?? null);
      return withStoreTimeout(({ signal }) => this.background.transaction((send) => send(text, bound), { signal }));
    };
    const { schema } = this.options;
    return {
      ...createPostgresAdmin(query, schema, () => Promise.resolve(this)),
      // Counting or deleting millions of rows takes longer than a background transaction may.
      getServiceRecords: (selector) =>
        getServiceRecords(
          (text, values) => this.transaction((tx) => this.sql.query(tx, text, values)),
          schema,
          selector,
        ),
    };
  }

  override isConflict(error: unknown): boolean {
    return isConflict(error);
  }

  private async prepareOnce(): Promise<void> {
    const { migrate } = this.options;
    if (migrate === 'off') {
      // With `migrate: 'off'` a service can start while the database is down.
      await this.assertPrimary(storeTimeoutMs).catch((error: unknown) => {
        if (error instanceof StoreReadOnlyError) throw error;
      });
      return;
    }
    await this.assertPrimary(startTimeoutMs);
    await (migrate === 'check' ? this.tables.check() : this.tables.create());
  }

  private read(text: string, values: readonly unknown[]): Promise<readonly SqlRow[]> {
    return this.transaction((tx) => this.sql.query(tx, text, values));
  }

  /** Runs periodic work, which must neither queue behind handlers nor hang on a silent connection. */
  private poll<T>(work: (query: Query) => Promise<T>, timeoutMs = pollTimeoutMs): Promise<T> {
    const settings = { statement_timeout: String(timeoutMs) };
    return withStoreTimeout(({ signal }) => this.background.transaction(work, { signal, settings }), { timeoutMs });
  }

  /** Runs a query that is faster if the `due` marks exist. */
  private queryParked(
    text: (isMarked: boolean) => string,
    values: readonly unknown[],
    timeoutMs?: number,
  ): Promise<readonly SqlRow[]> {
    return this.poll(async (query) => {
      this.isMarked ||= await this.tables.hasMarks(query);
      return query(text(this.isMarked), values);
    }, timeoutMs);
  }

  private advanceStatement({ version, first, mode }: VersionedEntity): string {
    const { schema } = this;
    if (mode === 'latest') {
      return `INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version) VALUES ($1, $2, $3, $4)
                ON CONFLICT (consumer, stream, key) DO UPDATE SET version = EXCLUDED.version
                 WHERE stored.version < EXCLUDED.version RETURNING parked_to, ${transactionId}`;
    }
    // An early event finds no row, so it does not wait for the transaction of its predecessor.
    if (version > first) {
      return `UPDATE ${schema}.versions SET version = $4
               WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = CAST($4 AS bigint) - 1
               RETURNING parked_to, ${transactionId}`;
    }
    return `WITH beginning AS MATERIALIZED (SELECT pg_advisory_xact_lock(${this.entityLockKey()}))
            INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version)
              SELECT ${entityPlaceholders}, CAST($4 AS bigint) FROM beginning
              ON CONFLICT (consumer, stream, key) DO UPDATE SET version = EXCLUDED.version
               WHERE stored.version + 1 = EXCLUDED.version RETURNING parked_to, ${transactionId}`;
  }

  /** Inserts an entity's row without waiting. Returns false if it exists, or if another transaction is inserting it. */
  private async tryCreateEntity(tx: Tx, entity: EntityVersion, version: number): Promise<boolean> {
    const { schema } = this;
    const [created] = await this.sql.query(
      tx,
      // DO NOTHING alone would wait for a transaction that has updated the existing row.
      `INSERT INTO ${schema}.versions (consumer, stream, key, version)
         SELECT ${entityPlaceholders}, CAST($4 AS bigint)
          WHERE NOT EXISTS (SELECT 1 FROM ${schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3)
            AND pg_try_advisory_xact_lock(${this.entityLockKey()})
         ON CONFLICT DO NOTHING RETURNING ${transactionId}`,
      toEntityValues({ ...entity, version }),
    );
    if (created === undefined) return false;
    this.undoLog.add(tx, created, this.stepBack({ ...entity, version }));
    return true;
  }

  /** The statement that undoes a recorded version. */
  private stepBack(entity: EntityVersion): Statement {
    return [
      `UPDATE ${this.schema}.versions SET version = version - 1
        WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
      toEntityValues(entity),
    ];
  }

  /** The key of an advisory lock that stands in for an entity's row, which cannot be locked before it exists. */
  private entityLockKey(): string {
    const name = `jsonb_build_array('${this.options.schema}', ${entityPlaceholders})`;
    return `hashtextextended(CAST(${name} AS text), ${migrationLock})`;
  }
}

/** `read_only_sql_transaction` */
const readOnlyTransaction = '25006';

/** The last column returned by each recording statement; see {@link UndoLog}. */
const transactionId = 'CAST(txid_current() AS text) AS transaction_id';

/** The maximum number of ids that one `prune()` deletes. */
const pruneLimit = 5_000;

/** Explicit casts, since Postgres cannot always infer the parameter types. */
const entityPlaceholders = 'CAST($1 AS text), CAST($2 AS text), CAST($3 AS text)';

function toEntityValues({ consumer, stream, key, version }: EntityVersion): unknown[] {
  return [consumer, stream, key, version];
}

function toPlaceholders(values: readonly unknown[], from: number): string {
  return values.map((_, index) => `$${from + index}`).join(', ');
}
