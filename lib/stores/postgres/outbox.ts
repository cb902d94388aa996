import { NoTransactionError } from '../../core/errors/delivery.js';
import type { NewOutboxEvent, OutboxRound, OutboxStats, OutboxStore } from '../../core/outbox-store.js';
import type { SqlRow, StanSql } from './adapters.js';
import { quoted } from './migrations.js';
import { PostgresOutboxRound } from './outbox-round.js';
import { isDelayed, keyBuckets, keyBucketsSetting, prepareOutboxTables } from './outbox-tables.js';
import type { PostgresEventStoreOptions } from './postgres-event-store.options.js';
import { getCells } from './rows.js';

/** The outbox of one service in a `PostgresEventStore`. */
export class PostgresOutbox<Tx> implements OutboxStore<Tx> {
  private readonly schema: string;

  /** @param onAdded - called with each transaction that has added an event */
  constructor(
    private readonly sql: StanSql<Tx>,
    private readonly options: Required<PostgresEventStoreOptions>,
    private readonly service: string,
    private readonly onAdded: (tx: Tx) => void,
  ) {
    this.schema = quoted(options.schema);
  }

  async prepare(): Promise<void> {
    const { schema, migrate } = this.options;
    if (migrate !== 'off') await prepareOutboxTables(this.sql, schema, migrate === 'auto');
  }

  async add(tx: Tx, event: NewOutboxEvent): Promise<string | undefined> {
    const { subject, id, key, headerText, payload, ttlMs, addedAtMs, dueAtMs } = event;
    const replace = `ON CONFLICT (service, subject, id) WHERE ${isDelayed} DO UPDATE SET headers = EXCLUDED.headers,
      payload = EXCLUDED.payload, ttl_ms = EXCLUDED.ttl_ms, added_at = EXCLUDED.added_at, due_at = EXCLUDED.due_at`;
    const row = await this.queryInTransaction(
      tx,
      subject,
      `INSERT INTO ${this.schema}.outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)
         SELECT CAST($1 AS text), CAST($2 AS text), CAST($3 AS text), CAST($4 AS text), CAST($5 AS text), CAST($6 AS bytea),
                CAST($7 AS bigint), CAST($8 AS bigint), CAST($9 AS bigint)
          WHERE ${hasTransactionId} ${dueAtMs === undefined ? '' : replace}
       RETURNING CAST(txid_current() AS text) AS transaction_id, set_config('${keyBucketsSetting}',
         CAST(${keyBuckets} | COALESCE(CAST(1 AS bigint) << (hashtext(key) & 63), 0) AS text), true) AS buckets`,
      [this.service, subject, id, key ?? null, headerText, payload, ttlMs ?? null, addedAtMs, dueAtMs ?? null],
    );
    if (dueAtMs !== undefined) return undefined;
    this.onAdded(tx);
    return String(getCells(row)[0]);
  }

  async cancel(tx: Tx, subject: string, id: string): Promise<boolean> {
    const row = await this.queryInTransaction(
      tx,
      subject,
      `WITH open AS MATERIALIZED (SELECT 1 WHERE ${hasTransactionId}), deleted AS (
         DELETE FROM ${this.schema}.outbox
          WHERE service = $1 AND subject = $2 AND id = $3 AND ${isDelayed} AND EXISTS (SELECT 1 FROM open) RETURNING 1)
       SELECT (SELECT count(*) FROM deleted) AS deleted FROM open`,
      [this.service, subject, id],
    );
    return Number(getCells(row)[0]) > 0;
  }

  round<T>(work: (round: OutboxRound) => Promise<T>): Promise<T> {
    const { sql, schema, service } = this;
    return sql.transaction((tx) =>
      work(new PostgresOutboxRound((text, values) => sql.query(tx, text, values), schema, service)),
    );
  }

  async stats(now: number): Promise<OutboxStats> {
    const text = `SELECT ${statsColumns} FROM ${this.schema}.outbox WHERE service = $2`;
    const [row = {}] = await this.sql.transaction((tx) => this.sql.query(tx, text, [now, this.service]));
    return toStats(getCells(row), now);
  }

  /**
   * Runs a statement that does nothing and returns no row unless its transaction already has an id. A transaction that has not
   * written yet is given one, and the statement is repeated. On a pool the id is gone by then, since each statement commits.
   */
  private async queryInTransaction(tx: Tx, subject: string, text: string, values: readonly unknown[]): Promise<SqlRow> {
    if (tx === undefined || tx === null) throw new NoTransactionError(subject, { outboxTx: { received: tx } });
    const [first] = await this.sql.query(tx, text, values);
    if (first !== undefined) return first;
    await this.sql.query(tx, 'SELECT CAST(txid_current() AS text) AS transaction_id', []);
    const [second] = await this.sql.query(tx, text, values);
    if (second === undefined) throw new NoTransactionError(subject, { outboxTx: { received: tx } });
    return second;
  }
}

const hasTransactionId = 'txid_current_if_assigned() IS NOT NULL';

const isLater = 'error IS NULL AND due_at IS NOT NULL AND due_at > CAST($1 AS bigint)';

/** The state of a row as `OutboxStats` counts it. `$1` is the current time. */
export const stateColumn = `CASE WHEN error IS NOT NULL THEN 'refused' WHEN ${isLater} THEN 'later' ELSE 'waiting' END`;

/** The columns that `toStats()` reads. `$1` is the current time. */
export const statsColumns = `count(*) AS total, count(error) AS refused, count(*) FILTER (WHERE ${isLater}) AS later,
  min(added_at) FILTER (WHERE NOT (${isLater})) AS oldest`;

export function toStats([total, refused, later, oldest]: readonly unknown[], now: number): OutboxStats {
  return {
    waiting: Number(total) - Number(refused) - Number(later),
    refused: Number(refused),
    later: Number(later),
    oldestMs: Math.max(0, now - Number(oldest ?? now)),
  };
}
