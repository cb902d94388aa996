import { getRelayStates } from '../../../core/outbox/heartbeat.js';
import type { OutboxAdmin, OutboxEntry, OutboxFilter, OutboxSnapshot } from '../../../core/store/outbox-admin.js';
import type { OutboxStats } from '../../../core/store/outbox-store.js';
import { arrayParameter } from '../array-parameters.js';
import type { ReadRows } from '../records/event-records.js';
import { quoted } from '../migrations.js';
import { stateColumn, statsColumns, toStats } from './outbox-stats.js';
import { isSchedule } from '../outbox-tables.js';
import { getCells, toBuffer } from '../rows.js';

/** Cells are read by name, so column names must have no underscore, which Kysely's `CamelCasePlugin` removes. */
export class PostgresOutboxAdmin implements OutboxAdmin {
  private readonly table: string;

  constructor(
    private readonly query: ReadRows,
    schema: string,
  ) {
    this.table = `${quoted(schema)}.outbox`;
  }

  async exists(): Promise<boolean> {
    return (
      (await this.query('SELECT 1 AS there WHERE to_regclass(CAST($1 AS text)) IS NOT NULL', [`${this.table}_relays`]))
        .length > 0
    );
  }

  async stats(now: number, { service, subject, id }: OutboxFilter = {}): Promise<Map<string, OutboxStats>> {
    const rows = await this.query(
      `SELECT ${statsColumns}, service FROM ${this.table} WHERE ${matchFilter(2)} GROUP BY service ORDER BY service`,
      [now, service ?? null, subject ?? null, id ?? null],
    );
    return new Map(rows.map((row) => [String(row['service']), toStats(getCells(row), now)]));
  }

  async relays(): Promise<Map<string, 'running' | 'stopped'>> {
    const rows = await this.query(`SELECT service, until > clock_timestamp() AS held FROM ${this.table}_relays`, []);
    return getRelayStates(
      rows.map(getCells).map(([name, isHeld]) => ({ name: String(name), isHeld: isHeld === true })),
    );
  }

  async list({ service, subject, id, isDelayed }: OutboxFilter, now: number, limit: number): Promise<OutboxEntry[]> {
    const ofState = isDelayed === true ? ` AND ${stateColumn} = 'later'` : '';
    const rows = await this.query(
      `SELECT position, service, subject, id, ${stateColumn} AS state, headers, octet_length(payload) AS bytes,
              added_at AS added, due_at AS due, refusals, error
         FROM ${this.table} WHERE ${matchFilter(3)}${ofState} ORDER BY error IS NULL, added_at, position LIMIT $2`,
      [now, limit, service, subject, id],
    );
    return rows.map((row) => ({
      ref: String(row['position']),
      service: String(row['service']),
      subject: String(row['subject']),
      id: String(row['id']),
      state: row['state'] as OutboxEntry['state'],
      headerText: String(row['headers']),
      bytes: Number(row['bytes']),
      addedAtMs: Number(row['added']),
      dueAtMs: row['due'] === null ? undefined : Number(row['due']),
      refusals: Number(row['refusals']),
      error: (row['error'] as string | null) ?? undefined,
    }));
  }

  async retry({ service, subject, id }: OutboxFilter): Promise<number> {
    const text = `UPDATE ${this.table} SET due_at = NULL WHERE error IS NOT NULL AND ${matchFilter(1)} RETURNING id`;
    return (await this.query(text, [service, subject, id])).length;
  }

  async discard({ id, ref, addedAtMs }: OutboxEntry): Promise<boolean> {
    const text = `DELETE FROM ${this.table} WHERE id = $1 AND position = $2 AND added_at = $3 RETURNING id`;
    return (await this.query(text, [id, ref, addedAtMs])).length > 0;
  }

  discardAll({ service, subject, id }: OutboxFilter): Promise<number> {
    return this.deleteWhere(matchFilter(1), [service ?? null, subject ?? null, id ?? null]);
  }

  async snapshot(filter: OutboxFilter): Promise<OutboxSnapshot> {
    const [row = {}] = await this.query(
      `SELECT CAST(array_agg(${eventHash}) AS text) AS hashes FROM ${this.table} WHERE ${matchFilter(1)}`,
      [filter.service ?? null, filter.subject ?? null, filter.id ?? null],
    );
    // `IS TRUE` makes it a hash lookup. As a join, it may become a nested loop if the table's statistics are out of date.
    const condition = `${matchFilter(1)} AND (${eventHash} IN (SELECT unnest(${arrayParameter(4, 'bigint')}))) IS TRUE`;
    return {
      discardAll: ({ service, subject, id }) =>
        this.deleteWhere(condition, [service ?? null, subject ?? null, id ?? null, row['hashes'] ?? '{}']),
    };
  }

  async readPayload({ id, ref }: OutboxEntry): Promise<Buffer | undefined> {
    const [row] = await this.query(`SELECT payload FROM ${this.table} WHERE id = $1 AND position = $2`, [id, ref]);
    return row === undefined ? undefined : toBuffer(row['payload']);
  }

  private async deleteWhere(condition: string, values: unknown[]): Promise<number> {
    const [row = {}] = await this.query(
      `WITH deleted AS (DELETE FROM ${this.table} WHERE ${condition} RETURNING 1) SELECT count(*) AS total FROM deleted`,
      values,
    );
    return Number(getCells(row)[0]);
  }
}

/** Identifies one of millions of events in a few bytes. It omits the position, which changes when an event becomes due. */
const eventHash = `hashtextextended(concat_ws(' ', service, subject, id, added_at), 0)`;

/** A condition on three parameters, from number `first` on. A null matches every event, but no schedule. */
function matchFilter(first: number): string {
  return ['service', 'subject', 'id']
    .map((column, index) => `(CAST($${first + index} AS text) IS NULL OR ${column} = $${first + index})`)
    .concat(`NOT ${isSchedule}`)
    .join(' AND ');
}
