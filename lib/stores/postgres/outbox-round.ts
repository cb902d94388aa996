import { getHeartbeatLease } from '../../core/outbox/heartbeat.js';
import type {
  OutboxQuery,
  OutboxRefusal,
  OutboxRound,
  OutboxState,
  StoredOutboxEvent,
} from '../../core/store/outbox-store.js';
import { arrayParameter, toArrayLiteral } from './array-parameters.js';
import type { Query } from './background-sql.js';
import { getCells, toBuffer } from './rows.js';

/** One round of the relay, in one short transaction. It keeps no session state, so it works through PgBouncer. */
export class PostgresOutboxRound implements OutboxRound {
  private readonly events: string;
  private readonly leases: string;
  private readonly refused: string;
  private mayHaveRefused = true;

  /** @param schema - quoted */
  constructor(
    private readonly query: Query,
    schema: string,
    private readonly service: string,
  ) {
    this.events = `${schema}.outbox`;
    this.leases = `${schema}.outbox_relays`;
    this.refused = `SELECT 1 FROM ${this.events} WHERE service = $1 AND error IS NOT NULL`;
  }

  async inspect(owner: string, transactions: readonly unknown[]): Promise<OutboxState> {
    const [row = {}] = await this.query(
      `SELECT array_to_string(ARRAY(SELECT id FROM unnest(${arrayParameter(3, 'bigint')}) AS id
                                     WHERE txid_visible_in_snapshot(id, txid_current_snapshot())), ' ') AS ended,
              CASE WHEN lease.owner = $2 THEN 1 ELSE (${this.findReady()}) END AS ready,
              CASE WHEN lease.owner IS NULL THEN 'free' WHEN lease.owner = $2 THEN 'mine' ELSE 'other' END AS lease,
              CAST(extract(epoch FROM lease.until - clock_timestamp()) * 1000 AS int) AS left_ms,
              CAST(EXISTS (${this.refused}) AS int) AS refused
         FROM (SELECT 1) AS one LEFT JOIN ${this.leases} AS lease ON lease.service = $1 AND lease.until > clock_timestamp()`,
      [this.service, owner, toArrayLiteral(transactions.map(String))],
    );
    const [ended, ready, lease, leftMs, refused] = getCells(row);
    this.mayHaveRefused = Number(refused) !== 0;
    return {
      ended: ended === '' ? [] : String(ended).split(' '),
      hasReadyEvents: ready !== null,
      lease: lease as OutboxState['lease'],
      leaseLeftMs: Number(leftMs),
    };
  }

  async remove(refs: readonly string[]): Promise<void> {
    await this.query(`DELETE FROM ${this.events} WHERE service = $1 AND due_at IS NULL AND ${hasRefIn(2, 3)}`, [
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
      `UPDATE ${this.events} SET refusals = refusals + 1,
              error = (${arrayParameter(3, 'text')})[${index}], due_at = (${arrayParameter(4, 'bigint')})[${index}]
        WHERE service = $1 AND due_at IS NULL AND ${hasRefIn(2, 5)}`,
      [this.service, column('ref'), column('error'), column('retryAtMs'), toPositions(refusals.map(({ ref }) => ref))],
    );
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

  acquireLease(owner: string, durationMs: number): Promise<boolean> {
    return this.takeLease(this.service, owner, durationMs);
  }

  async recordHeartbeat(durationMs: number): Promise<void> {
    const { name, owner } = getHeartbeatLease(this.service);
    await this.takeLease(name, owner, durationMs);
  }

  private async takeLease(name: string, owner: string, durationMs: number): Promise<boolean> {
    const until = `clock_timestamp() + CAST($3 AS int) * interval '1 millisecond'`;
    const rows = await this.query(
      `WITH updated AS (
         UPDATE ${this.leases} SET owner = $2, until = ${until} WHERE service = (
           SELECT service FROM ${this.leases} WHERE service = $1 AND (owner = $2 OR until <= clock_timestamp())
              FOR UPDATE SKIP LOCKED) RETURNING 1 AS acquired),
       inserted AS (
         INSERT INTO ${this.leases} (service, owner, until) SELECT CAST($1 AS text), CAST($2 AS text), ${until}
          WHERE NOT EXISTS (SELECT 1 FROM ${this.leases} WHERE service = $1) ON CONFLICT DO NOTHING RETURNING 1 AS acquired)
       SELECT acquired FROM updated UNION ALL SELECT acquired FROM inserted`,
      [name, owner, durationMs],
    );
    return rows.length > 0;
  }

  async releaseLease(owner: string): Promise<void> {
    await this.query(
      `UPDATE ${this.leases} SET until = '-infinity' WHERE service = (
         SELECT service FROM ${this.leases} WHERE service = $1 AND owner = $2 FOR UPDATE SKIP LOCKED)`,
      [this.service, owner],
    );
  }

  async read(query: OutboxQuery): Promise<StoredOutboxEvent[]> {
    const { limit, maxBytes, exceptRefs, exceptSubjects, exceptKeys = [] } = query;
    const hasStalled = exceptSubjects.length > 0;
    // The plain condition is cheaper. It still has to check, since another relay may have stored a refusal after `inspect()`.
    const notBlocked = this.mayHaveRefused ? this.skipBehindRefused() : `AND NOT EXISTS (${this.refused})`;
    // The ":" before names keeps Kysely's ParseJSONResultsPlugin from parsing a key such as [1.0].
    const rows = await this.query(
      `SELECT ${rowRef} AS ref, ':' || subject AS subject, ':' || key AS key, headers, payload, ttl_ms, refusals FROM (
         SELECT *, sum(octet_length(payload)) OVER (ORDER BY position) - octet_length(payload) AS bytes_before FROM (
           SELECT * FROM ${this.events} AS event
            WHERE service = $1 AND due_at IS NULL AND (key IS NULL OR key NOT IN (SELECT unnest(${arrayParameter(5, 'text')})))
              AND (position NOT IN (SELECT unnest(${arrayParameter(6, 'bigint')})) OR ${rowRef} NOT IN (SELECT unnest(${arrayParameter(2, 'text')})))
              ${notBlocked} ${hasStalled ? this.skipStalled() : ''}
            ORDER BY position LIMIT $3) AS batch) AS sized
        WHERE bytes_before < CAST($4 AS bigint) ORDER BY position`,
      [
        this.service,
        toArrayLiteral(exceptRefs),
        limit,
        maxBytes,
        toArrayLiteral(exceptKeys),
        toPositions(exceptRefs),
        ...(hasStalled ? [toArrayLiteral(exceptSubjects)] : []),
      ],
    );
    return rows.map((row) => {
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
    });
  }

  private findReady(): string {
    return `SELECT 1 FROM ${this.events} WHERE service = $1 AND due_at IS NULL ORDER BY position LIMIT 1`;
  }

  /**
   * `NOT EXISTS` would become a join, which compares every row with every refused event while the statistics say that there are
   * none. The second condition is an index lookup per row. The first only saves most of those, with an object that is built once.
   */
  private skipBehindRefused(): string {
    const refused = `${this.events} AS refused WHERE refused.service = $1 AND refused.error IS NOT NULL`;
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
        SELECT key, min(position) AS first FROM ${this.events}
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

/**
 * The ref of a row. After a crash or a failover the sequence hands out positions again, while the relay still has events with
 * those positions in memory. So a ref also has the time of the `add()`, and a hash of the subject and the headers with the id.
 */
const rowRef = `concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0))`;

function toPositions(refs: readonly string[]): string {
  return `{${refs.map((ref) => ref.split('/', 1)[0]).join(',')}}`;
}

/** The positions are for the index. `IS TRUE` makes Postgres hash the refs; `= ANY` or a join compares each row with each ref. */
function hasRefIn(refsParameter: number, positionsParameter: number): string {
  return `position = ANY (${arrayParameter(positionsParameter, 'bigint')})
    AND (${rowRef} IN (SELECT unnest(${arrayParameter(refsParameter, 'text')}))) IS TRUE`;
}
