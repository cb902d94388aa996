import { hasBegun, isPipelined } from './pipelining.js';
import { getCells } from './rows.js';
import type { StoreSql } from './store-sql.js';
import { transactionId } from './undo-log.js';

/** The table `inbox`: the ids of the events that each consumer has applied. */
export class PostgresInbox<Tx> {
  constructor(private readonly sql: StoreSql<Tx>) {}

  async record(tx: Tx, consumer: string, messageId: string, now: number): Promise<boolean> {
    const { schema } = this.sql;
    const [recorded] = await this.sql.query(
      tx,
      `INSERT INTO ${schema}.inbox (consumer, message_id, handled_at)
       ${isPipelined(tx) ? `SELECT $1, $2, $3 WHERE ${hasBegun}` : 'VALUES ($1, $2, $3)'}
       ON CONFLICT DO NOTHING RETURNING ${transactionId}`,
      [consumer, messageId, Math.round(now)],
    );
    if (recorded === undefined) return false;
    const undo = `DELETE FROM ${schema}.inbox WHERE consumer = $1 AND message_id = $2`;
    this.sql.undoLog.add(tx, recorded, [undo, [consumer, messageId]]);
    return true;
  }

  async recordMany(tx: Tx, consumer: string, messageIds: readonly string[], now: number): Promise<string[]> {
    const { schema } = this.sql;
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
    this.sql.undoLog.add(tx, recorded, [undo, [consumer, newIds]]);
    return JSON.parse(newIds) as string[];
  }

  async prune(handledBefore: number): Promise<number> {
    const { schema } = this.sql;
    const rows = await this.sql.poll((query) =>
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
}

/** The maximum number of ids that one `prune()` deletes. */
const pruneLimit = 5_000;
