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
import { fireSchedules } from './outbox-schedules.js';
import { getCells, toBuffer } from '../rows.js';
import type { SqlRow } from '../rows.js';

/** A full round of the relay, in one short transaction. It keeps no session state, so it works through PgBouncer. */
export class PostgresOutboxRound implements OutboxRound {
  private readonly events: string;
  private readonly leases: string;

  /** @param schema - quoted */
  constructor(
    private readonly query: Query,
    schema: string,
    private readonly service: string,
    private readonly serverVersion: number,
  ) {
    this.events = `${schema}.outbox`;
    this.leases = `${schema}.outbox_relays`;
  }

  async inspect(owner: string, transactions: readonly unknown[]): Promise<OutboxState> {
    const { events, leases, service } = this;
    const [row = {}] = await this.query(
      `SELECT array_to_string(ARRAY(
                SELECT id FROM unnest(${arrayParameter(3, 'bigint')}) AS id
                 WHERE txid_visible_in_snapshot(id, txid_current_snapshot())), ' ') AS ended,
              CASE WHEN lease.owner = $2 THEN 1
                   ELSE (SELECT 1 FROM ${events} WHERE service = $1 AND due_at IS NULL ORDER BY position LIMIT 1) END AS ready,
              CASE WHEN lease.owner IS NULL THEN 'free' WHEN lease.owner = $2 THEN 'mine' ELSE 'other' END AS lease,
              CAST(extract(epoch FROM lease.until - clock_timestamp()) * 1000 AS int) AS left_ms,
              (SELECT min((SELECT due_at FROM ${events} WHERE service = name AND due_at IS NOT NULL ORDER BY due_at LIMIT 1))
                 FROM (VALUES ($1), ($4)) AS services (name)) AS next_due_at
         FROM (SELECT 1) AS one
         LEFT JOIN ${leases} AS lease ON lease.service = $1 AND lease.until > clock_timestamp()`,
      [service, owner, toArrayLiteral(transactions.map(String)), scheduleServicePrefix + service],
    );
    const [ended, ready, lease, leftMs, nextDueAt] = getCells(row);
    return {
      ended: toTransactionIds(ended),
      hasReadyEvents: ready !== null,
      lease: lease as OutboxState['lease'],
      leaseLeftMs: Number(leftMs),
      nextDueAtMs: Number(nextDueAt ?? Infinity),
    };
  }

  async remove(refs: readonly string[]): Promise<void> {
    const values = [this.service, toArrayLiteral(refs), toPositions(refs)];
    await this.query(`DELETE FROM ${this.events} WHERE ${this.isListed()}`, values);
  }

  async refuse(refusals: readonly OutboxRefusal[]): Promise<void> {
    const column = (name: keyof OutboxRefusal): string => toArrayLiteral(refusals.map((refusal) => refusal[name]));
    await this.query(
      `UPDATE ${this.events}
          SET refusals = refusals + 1,
              error = (${arrayParameter(4, 'text')})[array_position(${arrayParameter(2, 'text')}, ${rowRef})],
              due_at = (${arrayParameter(5, 'bigint')})[array_position(${arrayParameter(2, 'text')}, ${rowRef})]
        WHERE ${this.isListed()}`,
      [this.service, column('ref'), toPositions(refusals.map(({ ref }) => ref)), column('error'), column('retryAtMs')],
    );
  }

  /**
   * The condition for the ready events of the service `$1` with the refs `$2` and the positions `$3`. `position = ANY` is faster,
   * but Postgres before 17 then scans the whole backlog if the statistics predate it, so there each event is looked up. Within
   * `IS TRUE`, Postgres hashes the refs, and chooses no scan or join for the condition.
   */
  private isListed(): string {
    const [refs, positions] = [arrayParameter(2, 'text'), arrayParameter(3, 'bigint')];
    return this.serverVersion >= 170_000
      ? `service = $1 AND due_at IS NULL AND position = ANY (${positions}) AND (${rowRef} IN (SELECT unnest(${refs}))) IS TRUE`
      : `ctid = ANY (ARRAY(
           SELECT unnest(ARRAY(SELECT ctid FROM ${this.events} WHERE service = $1 AND due_at IS NULL AND position = wanted))
             FROM unnest(${positions}) AS wanted))
         AND (due_at IS NULL AND ${rowRef} IN (SELECT unnest(${refs}))) IS TRUE`;
  }

  async sweep(now: number, limit: number): Promise<number> {
    // A locked row is being cancelled or replaced. A refused event keeps its position, ahead of the later events of its key.
    // Delayed events get new ones in the order of `due`: without sequential scans, the join is a nested loop over it.
    const [row = {}] = await this.query(
      `WITH due AS (
         SELECT ctid AS row_id, error FROM ${this.events} WHERE service = $1 AND due_at <= $2
          ORDER BY due_at LIMIT $3 FOR UPDATE SKIP LOCKED),
       delayed AS (
         UPDATE ${this.events} SET due_at = NULL, position = DEFAULT FROM due WHERE ctid = row_id AND due.error IS NULL),
       refused AS (
         UPDATE ${this.events} SET due_at = NULL FROM due WHERE ctid = row_id AND due.error IS NOT NULL)
       SELECT count(*) AS swept FROM due`,
      [this.service, now, limit],
    );
    return Number(getCells(row)[0]);
  }

  fireSchedules(...args: Parameters<NonNullable<OutboxRound['fireSchedules']>>): Promise<number> {
    return fireSchedules(this.query, this.events, this.service, ...args);
  }

  acquireLease(owner: string, durationMs: number): Promise<boolean> {
    return this.takeLease(this.service, owner, durationMs);
  }

  async recordHeartbeat(durationMs: number): Promise<void> {
    const { name, owner } = getHeartbeatLease(this.service);
    await this.takeLease(name, owner, durationMs);
  }

  private async takeLease(name: string, owner: string, durationMs: number): Promise<boolean> {
    const { leases } = this;
    const rows = await this.query(
      `WITH updated AS (
         UPDATE ${leases} SET owner = $2, until = clock_timestamp() + CAST($3 AS int) * interval '1 millisecond'
          WHERE service = (
            SELECT service FROM ${leases} WHERE service = $1 AND (owner = $2 OR until <= clock_timestamp())
               FOR UPDATE SKIP LOCKED)
         RETURNING 1 AS acquired),
       inserted AS (
         INSERT INTO ${leases} (service, owner, until)
         SELECT CAST($1 AS text), CAST($2 AS text), clock_timestamp() + CAST($3 AS int) * interval '1 millisecond'
          WHERE NOT EXISTS (SELECT 1 FROM ${leases} WHERE service = $1)
             ON CONFLICT DO NOTHING
         RETURNING 1 AS acquired)
       SELECT acquired FROM updated UNION ALL SELECT acquired FROM inserted`,
      [name, owner, durationMs],
    );
    return rows.length > 0;
  }

  async releaseLease(owner: string): Promise<void> {
    await this.query(
      `UPDATE ${this.leases} SET until = '-infinity'
        WHERE service = (SELECT service FROM ${this.leases} WHERE service = $1 AND owner = $2 FOR UPDATE SKIP LOCKED)`,
      [this.service, owner],
    );
  }

  /**
   * The last two conditions leave out the events behind a refused event, and behind an event of a stalled subject. As joins they
   * could compare every row with every such event, since the statistics say that there are none. So both look the key up in a JSON
   * object that is built once. The object of refused events is limited, and only saves most of the index lookups that follow it.
   *
   * The ":" before names keeps Kysely's ParseJSONResultsPlugin from parsing a key such as [1.0].
   */
  async read(query: OutboxQuery): Promise<StoredOutboxEvent[]> {
    const { limit, maxBytes, exceptRefs, exceptSubjects, exceptKeys = [] } = query;
    const { events } = this;
    const rows = await this.query(
      `WITH batch AS (
         SELECT * FROM ${events} AS event
          WHERE service = $1 AND due_at IS NULL
            AND (position NOT IN (SELECT unnest(${arrayParameter(4, 'bigint')}))
                 OR ${rowRef} NOT IN (SELECT unnest(${arrayParameter(5, 'text')})))
            AND (key IS NULL OR key NOT IN (SELECT unnest(${arrayParameter(6, 'text')})))
            AND (key IS NULL OR NOT EXISTS (SELECT 1 FROM ${events} WHERE service = $1 AND error IS NOT NULL) OR (
              position <= COALESCE(CAST((
                SELECT jsonb_object_agg(key, position) FROM (
                  SELECT key, position FROM ${events}
                   WHERE service = $1 AND error IS NOT NULL AND key IS NOT NULL LIMIT 1000) AS refused
                ) ->> event.key AS bigint), position)
              AND position <= COALESCE((
                SELECT min(position) FROM ${events} WHERE service = $1 AND error IS NOT NULL AND key = event.key), position)))
            AND (CAST($7 AS text) = '{}' OR (
              subject <> ALL (${arrayParameter(7, 'text')})
              AND position <= COALESCE(CAST((
                SELECT jsonb_object_agg(key, first) FROM (
                  SELECT key, min(position) AS first FROM ${events}
                   WHERE service = $1 AND due_at IS NULL AND key IS NOT NULL AND subject = ANY (${arrayParameter(7, 'text')})
                   GROUP BY key) AS stalled
                ) ->> event.key AS bigint), position)))
          ORDER BY position LIMIT $2)
       SELECT ${rowRef} AS ref, ':' || subject AS subject, ':' || key AS key, headers, payload, ttl_ms, refusals
         FROM (SELECT *, sum(octet_length(payload)) OVER (ORDER BY position) - octet_length(payload) AS bytes_before
                 FROM batch) AS sized
        WHERE bytes_before < CAST($3 AS bigint)
        ORDER BY position`,
      [
        this.service,
        limit,
        maxBytes,
        toPositions(exceptRefs),
        ...[exceptRefs, exceptKeys, exceptSubjects].map(toArrayLiteral),
      ],
    );
    return rows.map(toStoredEvent);
  }
}

/**
 * The ref of a row. After a crash or a failover the sequence hands out positions again, while the relay still has events with
 * those positions in memory. So a ref also has the time of the `add()`, and a hash of the subject and the headers with the id.
 * The stored function `outbox_round` contains it too.
 */
export const rowRef = `concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0))`;

export function toPositions(refs: readonly string[]): string {
  return `{${refs.map((ref) => ref.split('/', 1)[0]).join(',')}}`;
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
