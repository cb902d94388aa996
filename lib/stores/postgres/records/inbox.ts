import { retentionRecord } from '../../../core/store/retention.js';
import type { InboxRetention } from '../../../core/store/retention.js';
import { hasBegun } from '../transactions/pipelining.js';
import { getCells, toPlaceholders } from '../rows.js';
import { nameStatement } from '../statement-names.js';
import type { StoreSql } from '../transactions/store-sql.js';
import { transactionInfoColumn } from '../transactions/transaction-info.js';

/** The table `inbox`: the ids of the events that each consumer has applied. */
export class PostgresInbox<Tx> {
  constructor(
    private readonly sql: StoreSql<Tx>,
    private readonly retention: InboxRetention,
  ) {}

  async record(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean> {
    const { schema } = this.sql;
    this.retention.add(consumer, now);
    const [recorded] = await this.sql.query(
      tx,
      nameStatement(`INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
       ${this.sql.isBeginning(tx) ? `SELECT $1, $2, $3 WHERE ${hasBegun}` : 'VALUES ($1, $2, $3)'}
       ON CONFLICT DO NOTHING RETURNING ${transactionInfoColumn}`),
      [consumer, messageId, Math.round(now)],
    );
    if (recorded === undefined) return false;
    const undo = `DELETE FROM ${schema}.inbox WHERE consumer = $1 AND message_id = $2`;
    this.sql.undoLog.add(tx, recorded, [undo, [consumer, messageId]]);
    return true;
  }

  async recordMany(tx: Tx, consumer: string, messageIds: readonly string[], now: number): Promise<string[]> {
    const { schema } = this.sql;
    this.retention.add(consumer, now);
    // The ids travel as JSON text, because the adapters' libraries disagree on how to bind an array.
    const ids = 'json_array_elements_text(CAST(CAST($2 AS text) AS json))';
    const [recorded] = await this.sql.query(
      tx,
      // The leading space keeps plugins that parse JSON-like results, such as Kysely's, from changing the text.
      `WITH recorded AS (
         INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
           SELECT CAST($1 AS text), id, CAST($3 AS bigint) FROM ${ids} AS id
           ON CONFLICT DO NOTHING RETURNING message_id)
       SELECT concat(' ', json_agg(message_id)) AS ids, ${transactionInfoColumn} FROM recorded HAVING count(*) > 0`,
      [consumer, JSON.stringify(messageIds), Math.round(now)],
    );
    if (recorded === undefined) return [];
    const newIds = String(getCells(recorded)[0]);
    const undo = `DELETE FROM ${schema}.inbox WHERE consumer = $1 AND message_id IN (SELECT ${ids})`;
    this.sql.undoLog.add(tx, recorded, [undo, [consumer, newIds]]);
    return JSON.parse(newIds) as string[];
  }

  prune(handledBefore: number, named: readonly string[]): Promise<number> {
    return this.retention.prune(handledBefore, named, (consumers, fromMs) =>
      // Without ORDER BY this would scan the whole table, since the statistics still count the ids that were deleted after the
      // last ANALYZE.
      this.remove(
        `handled_at < $1 AND handled_at >= $2 AND consumer IN (${toPlaceholders(consumers, 3)}) ORDER BY handled_at`,
        [Math.round(handledBefore), fromMs, ...consumers],
      ),
    );
  }

  async pruneRuns(handledBefore: number, consumers: readonly string[]): Promise<number> {
    if (this.retention.needsAnnouncement) {
      const insert = `INSERT INTO ${this.sql.schema}.inbox (consumer, message_id, handled_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`;
      await this.sql.poll((query) => query(insert, [retentionRecord.consumer, retentionRecord.id, Date.now()]));
    }
    if (consumers.length === 0) return 0;
    // Runs are few and old ids are many, so "+ 0" makes Postgres search by consumer instead of by time.
    const condition = `handled_at + 0 < $1 AND consumer IN (${toPlaceholders(consumers, 2)}) ORDER BY consumer`;
    return this.remove(condition, [Math.round(handledBefore), ...consumers]);
  }

  private async remove(condition: string, values: readonly unknown[]): Promise<number> {
    const table = `${this.sql.schema}.inbox`;
    // Deletes by ctid, because a join would scan the whole table for each batch.
    const text = `DELETE FROM ${table} WHERE ctid = ANY(ARRAY(
                    SELECT ctid FROM ${table} WHERE ${condition} LIMIT ${pruneLimit} FOR UPDATE SKIP LOCKED))
                  RETURNING 1 AS removed`;
    return (await this.sql.poll((query) => query(text, values))).length;
  }
}

/** The maximum number of ids that one statement deletes. */
const pruneLimit = 5_000;
