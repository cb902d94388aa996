import { retentionConsumer } from '../../core/store/retention.js';
import type { InboxRetention } from '../../core/store/retention.js';
import { findPipeline, hasBegun } from './pipelining.js';
import { getCells, toPlaceholders } from './rows.js';
import { nameStatement } from './statement-names.js';
import type { StoreSql } from './store-sql.js';
import { transactionInfoColumn } from './transaction-info.js';

/** The table `inbox`: the ids of the events that each consumer has applied. */
export class PostgresInbox<Tx> {
  constructor(
    private readonly sql: StoreSql<Tx>,
    private readonly retention: InboxRetention,
  ) {}

  async record(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean> {
    const { schema } = this.sql;
    this.retention.consumers.add(consumer);
    const [recorded] = await this.sql.query(
      tx,
      nameStatement(`INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
       ${findPipeline(tx) === undefined ? 'VALUES ($1, $2, $3)' : `SELECT $1, $2, $3 WHERE ${hasBegun}`}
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
    this.retention.consumers.add(consumer);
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

  prune(handledBefore: number): Promise<number> {
    const table = `${this.sql.schema}.inbox`;
    return this.sql.poll(async (query) => {
      const announcement = this.retention.getAnnouncement(Date.now());
      if (announcement !== undefined) {
        const insert = `INSERT INTO ${table} (consumer, message_id, handled_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`;
        await query(insert, [retentionConsumer, announcement, Date.now()]);
      }
      const announced = await query(`SELECT message_id FROM ${table} WHERE consumer = $1`, [retentionConsumer]);
      const cutoff = this.retention.getSharedCutoff(handledBefore, announced.flatMap(getCells).map(String));
      const remove = async (before: number, consumers: readonly string[]): Promise<number> => {
        const only = consumers.length === 0 ? '' : `AND consumer IN (${toPlaceholders(consumers, 2)})`;
        const rows = await query(
          // Deletes by ctid, because a join would scan the whole table for each batch. So would the subquery without
          // ORDER BY, since the statistics still count the ids that were deleted after the last ANALYZE.
          `DELETE FROM ${table} WHERE ctid = ANY(ARRAY(
             SELECT ctid FROM ${table} WHERE handled_at < $1 ${only}
              ORDER BY handled_at LIMIT ${pruneLimit} FOR UPDATE SKIP LOCKED))
           RETURNING 1 AS removed`,
          [Math.round(before), ...consumers],
        );
        return rows.length;
      };
      const own = [...this.retention.consumers];
      return (
        (await remove(cutoff, [])) + (cutoff < handledBefore && own.length > 0 ? await remove(handledBefore, own) : 0)
      );
    });
  }
}

/** The maximum number of ids that one statement deletes. */
const pruneLimit = 5_000;
