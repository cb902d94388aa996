import { getHeartbeatLease } from '../../../core/outbox/heartbeat.js';
import { scheduleServicePrefix } from '../../../core/store/outbox-schedules.js';
import type {
  OutboxQuery,
  OutboxRefusal,
  OutboxRound,
  OutboxState,
  StoredOutboxEvent,
} from '../../../core/store/outbox-store.js';
import { arrayParameter, toArrayLiteral } from '../array-parameters.js';
import type { Query } from '../transactions/background-sql.js';
import { OutboxRoundSql, rowRef, toPositions } from './outbox-round-sql.js';
import { fireSchedules } from './outbox-schedules.js';
import { getCells, toBuffer } from '../rows.js';
import type { SqlRow } from '../rows.js';

/** A full round of the relay, in one short transaction. It keeps no session state, so it works through PgBouncer. */
export class PostgresOutboxRound implements OutboxRound {
  private readonly sql: OutboxRoundSql;
  private mayHaveRefused = true;
  /** `sweep()` checks this too, which saves an idle round a statement. */
  private mayHaveDueSchedules = true;

  /** @param schema - quoted */
  constructor(
    private readonly query: Query,
    schema: string,
    private readonly service: string,
    private readonly serverVersion: number,
  ) {
    this.sql = new OutboxRoundSql(schema, '$1');
  }

  async inspect(owner: string, transactions: readonly unknown[]): Promise<OutboxState> {
    const [row = {}] = await this.query(this.sql.inspect('$2', arrayParameter(3, 'bigint')), [
      this.service,
      owner,
      toArrayLiteral(transactions.map(String)),
    ]);
    const [ended, ready, lease, leftMs, refused] = getCells(row);
    this.mayHaveRefused = Number(refused) !== 0;
    return {
      ended: toTransactionIds(ended),
      hasReadyEvents: ready !== null,
      lease: lease as OutboxState['lease'],
      leaseLeftMs: Number(leftMs),
    };
  }

  async remove(refs: readonly string[]): Promise<void> {
    const isAcked = this.sql.isReadyAndIn(arrayParameter(2, 'text'), arrayParameter(3, 'bigint'), this.serverVersion);
    await this.query(`DELETE FROM ${this.sql.events} WHERE ${isAcked}`, [
      this.service,
      toArrayLiteral(refs),
      toPositions(refs),
    ]);
  }

  async refuse(refusals: readonly OutboxRefusal[]): Promise<void> {
    this.mayHaveRefused = true;
    const index = `array_position(${arrayParameter(2, 'text')}, ${rowRef})`;
    const column = (name: keyof OutboxRefusal): string => toArrayLiteral(refusals.map((refusal) => refusal[name]));
    await this.query(
      `UPDATE ${this.sql.events} SET refusals = refusals + 1,
              error = (${arrayParameter(3, 'text')})[${index}], due_at = (${arrayParameter(4, 'bigint')})[${index}]
        WHERE ${this.sql.isReadyAndIn(arrayParameter(2, 'text'), arrayParameter(5, 'bigint'), this.serverVersion)}`,
      [this.service, column('ref'), column('error'), column('retryAtMs'), toPositions(refusals.map(({ ref }) => ref))],
    );
  }

  async sweep(now: number, limit: number): Promise<number> {
    // A locked row is being cancelled or replaced. A refused event keeps its position, ahead of the later events of its key.
    // Delayed events get new ones in the order of `due`: without sequential scans, the join is a nested loop over it.
    const [row = {}] = await this.query(
      `WITH due AS (
         SELECT ctid AS row_id, error FROM ${this.sql.events} WHERE service = $1 AND due_at <= $2
          ORDER BY due_at LIMIT $3 FOR UPDATE SKIP LOCKED),
       delayed AS (
         UPDATE ${this.sql.events} SET due_at = NULL, position = DEFAULT FROM due WHERE ctid = row_id AND due.error IS NULL),
       refused AS (
         UPDATE ${this.sql.events} SET due_at = NULL FROM due WHERE ctid = row_id AND due.error IS NOT NULL)
       SELECT count(*) AS swept,
              (SELECT min(due_at) FROM ${this.sql.events} WHERE service = $4 AND due_at <= $2) AS schedule_due_at
         FROM due`,
      [this.service, now, limit, scheduleServicePrefix + this.service],
    );
    const [swept, scheduleDueAt] = getCells(row);
    this.mayHaveDueSchedules = scheduleDueAt !== null;
    return Number(swept);
  }

  async fireSchedules(...args: Parameters<NonNullable<OutboxRound['fireSchedules']>>): Promise<number> {
    return this.mayHaveDueSchedules ? fireSchedules(this.query, this.sql.events, this.service, ...args) : 0;
  }

  acquireLease(owner: string, durationMs: number): Promise<boolean> {
    return this.takeLease(this.service, owner, durationMs);
  }

  async recordHeartbeat(durationMs: number): Promise<void> {
    const { name, owner } = getHeartbeatLease(this.service);
    await this.takeLease(name, owner, durationMs);
  }

  private async takeLease(name: string, owner: string, durationMs: number): Promise<boolean> {
    const rows = await this.query(this.sql.acquireLease('$2', '$3'), [name, owner, durationMs]);
    return rows.length > 0;
  }

  async releaseLease(owner: string): Promise<void> {
    await this.query(this.sql.releaseLease('$2'), [this.service, owner]);
  }

  async read(query: OutboxQuery): Promise<StoredOutboxEvent[]> {
    const { limit, maxBytes, exceptRefs, exceptSubjects, exceptKeys = [] } = query;
    const hasStalled = exceptSubjects.length > 0;
    // The plain condition is cheaper. It still has to check, since another relay may have stored a refusal after `inspect()`.
    const notBlocked = this.mayHaveRefused ? this.skipBehindRefused() : `AND NOT ${this.sql.hasRefused}`;
    const text = this.sql.read({
      exceptRefs: arrayParameter(2, 'text'),
      exceptPositions: arrayParameter(6, 'bigint'),
      condition: `(key IS NULL OR key NOT IN (SELECT unnest(${arrayParameter(5, 'text')})))
        ${notBlocked} ${hasStalled ? this.skipStalled() : ''}`,
      limit: '$3',
      maxBytes: '$4',
    });
    const rows = await this.query(text, [
      this.service,
      toArrayLiteral(exceptRefs),
      limit,
      maxBytes,
      toArrayLiteral(exceptKeys),
      toPositions(exceptRefs),
      ...(hasStalled ? [toArrayLiteral(exceptSubjects)] : []),
    ]);
    return rows.map(toStoredEvent);
  }

  /**
   * `NOT EXISTS` would become a join, which compares every row with every refused event while the statistics say that there are
   * none. The second condition is an index lookup per row. The first only saves most of those, with an object that is built once.
   */
  private skipBehindRefused(): string {
    const refused = `${this.sql.events} AS refused WHERE refused.service = $1 AND refused.error IS NOT NULL`;
    return `AND position <= COALESCE(CAST((
        SELECT jsonb_object_agg(key, position) FROM (SELECT key, position FROM ${refused} AND key IS NOT NULL LIMIT 1000) AS known
        ) ->> event.key AS bigint), position)
      AND (key IS NULL OR position <= COALESCE((SELECT min(refused.position) FROM ${refused} AND refused.key = event.key), position))`;
  }

  /** Looks keys up in a JSON object that is built once. No index serves a join here, so its plan could be quadratic. */
  private skipStalled(): string {
    const subjects = arrayParameter(7, 'text');
    return `AND subject <> ALL (${subjects}) AND position <= COALESCE(CAST((
      SELECT jsonb_object_agg(key, first) FROM (
        SELECT key, min(position) AS first FROM ${this.sql.events}
         WHERE service = $1 AND due_at IS NULL AND key IS NOT NULL AND subject = ANY (${subjects}) GROUP BY key) AS stalled
      ) ->> event.key AS bigint), position)`;
  }
}

/** The settings of Postgres for the transaction of a round. */
export const roundSettings = {
  // Frees the locks of a process that freezes during a round.
  idle_in_transaction_session_timeout: '3s',
  // Losing a round in a crash only causes duplicates.
  synchronous_commit: 'off',
  // The table's statistics are nearly always wrong, since it goes from empty to a large backlog and back.
  enable_seqscan: 'off',
  enable_bitmapscan: 'off',
  jit: 'off',
};

export function toStoredEvent(row: SqlRow): StoredOutboxEvent {
  const [ref, subject, key, headerText, payload, ttlMs, refusals] = getCells(row);
  return {
    ref: String(ref),
    subject: String(subject).slice(1),
    key: typeof key === 'string' ? key.slice(1) : undefined,
    headerText: String(headerText),
    payload: toBuffer(payload),
    ttlMs: ttlMs === null ? undefined : Number(ttlMs),
    refusals: Number(refusals),
  };
}

export function toTransactionIds(cell: unknown): string[] {
  return cell === '' ? [] : String(cell).split(' ');
}
