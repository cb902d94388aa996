/**
 * The SQL that the full round and the quick round share. Every argument is an SQL expression: a placeholder in a full round, and
 * a parameter of the function `outbox_round` in a quick one.
 */
export class OutboxRoundSql {
  readonly events: string;
  private readonly leases: string;
  /** The events that can be published, to follow `FROM`. */
  private readonly ready: string;
  readonly hasRefused: string;

  /** @param schema - quoted */
  constructor(
    schema: string,
    private readonly service: string,
  ) {
    this.events = `${schema}.outbox`;
    this.leases = `${schema}.outbox_relays`;
    this.ready = `${this.events} AS event WHERE service = ${service} AND due_at IS NULL`;
    this.hasRefused = `EXISTS (SELECT 1 FROM ${this.events} WHERE service = ${service} AND error IS NOT NULL)`;
  }

  inspect(owner: string, transactions: string): string {
    return `SELECT array_to_string(ARRAY(SELECT id FROM unnest(${transactions}) AS id
                                          WHERE txid_visible_in_snapshot(id, txid_current_snapshot())), ' ') AS ended,
                   CASE WHEN lease.owner = ${owner} THEN 1 ELSE (SELECT 1 FROM ${this.ready} ORDER BY position LIMIT 1) END AS ready,
                   CASE WHEN lease.owner IS NULL THEN 'free' WHEN lease.owner = ${owner} THEN 'mine' ELSE 'other' END AS lease,
                   CAST(extract(epoch FROM lease.until - clock_timestamp()) * 1000 AS int) AS left_ms,
                   CAST(${this.hasRefused} AS int) AS refused
              FROM (SELECT 1) AS one
              LEFT JOIN ${this.leases} AS lease ON lease.service = ${this.service} AND lease.until > clock_timestamp()`;
  }

  /** Returns a row if it has taken or renewed the lease. */
  acquireLease(owner: string, durationMs: string): string {
    const { leases, service } = this;
    const until = `clock_timestamp() + CAST(${durationMs} AS int) * interval '1 millisecond'`;
    return `WITH updated AS (
              UPDATE ${leases} SET owner = ${owner}, until = ${until} WHERE service = (
                SELECT service FROM ${leases} WHERE service = ${service} AND (owner = ${owner} OR until <= clock_timestamp())
                   FOR UPDATE SKIP LOCKED)
              RETURNING 1 AS acquired),
            inserted AS (
              INSERT INTO ${leases} (service, owner, until)
              SELECT CAST(${service} AS text), CAST(${owner} AS text), ${until}
               WHERE NOT EXISTS (SELECT 1 FROM ${leases} WHERE service = ${service})
                  ON CONFLICT DO NOTHING
              RETURNING 1 AS acquired)
            SELECT acquired FROM updated UNION ALL SELECT acquired FROM inserted`;
  }

  releaseLease(owner: string): string {
    return `UPDATE ${this.leases} SET until = '-infinity' WHERE service = (
              SELECT service FROM ${this.leases} WHERE service = ${this.service} AND owner = ${owner} FOR UPDATE SKIP LOCKED)`;
  }

  /** `position = ANY` may scan a whole backlog, but only the quick round uses this, and never during a backlog. */
  remove(refs: string, positions: string): string {
    return `DELETE FROM ${this.ready} AND position = ANY (${positions}) AND (${hasRefIn(refs)}) IS TRUE`;
  }

  /**
   * A condition for the ready events with these refs. `position = ANY` is faster, but Postgres before 17 then scans the whole
   * backlog if the statistics predate it. There each event is looked up, and `IS TRUE` keeps the last line from that scan.
   */
  isReadyAndIn(refs: string, positions: string, serverVersion: number): string {
    if (serverVersion >= 170_000)
      return `service = ${this.service} AND due_at IS NULL AND position = ANY (${positions}) AND (${hasRefIn(refs)}) IS TRUE`;
    return `ctid = ANY (ARRAY(
              SELECT unnest(ARRAY(SELECT ctid FROM ${this.ready} AND position = wanted))
                FROM unnest(${positions}) AS wanted))
            AND (due_at IS NULL AND ${hasRefIn(refs)}) IS TRUE`;
  }

  /** The ":" before names keeps Kysely's ParseJSONResultsPlugin from parsing a key such as [1.0]. */
  read(query: Record<'exceptRefs' | 'exceptPositions' | 'condition' | 'limit' | 'maxBytes', string>): string {
    return `SELECT ${rowRef} AS ref, ':' || subject AS subject, ':' || key AS key, headers, payload, ttl_ms, refusals FROM (
              SELECT *, sum(octet_length(payload)) OVER (ORDER BY position) - octet_length(payload) AS bytes_before FROM (
                SELECT * FROM ${this.ready}
                   AND (position NOT IN (SELECT unnest(${query.exceptPositions}))
                        OR ${rowRef} NOT IN (SELECT unnest(${query.exceptRefs})))
                   AND ${query.condition}
                 ORDER BY position LIMIT ${query.limit}) AS batch) AS sized
             WHERE bytes_before < CAST(${query.maxBytes} AS bigint) ORDER BY position`;
  }
}

/**
 * The ref of a row. After a crash or a failover the sequence hands out positions again, while the relay still has events with
 * those positions in memory. So a ref also has the time of the `add()`, and a hash of the subject and the headers with the id.
 */
export const rowRef = `concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0))`;

export function toPositions(refs: readonly string[]): string {
  return `{${refs.map((ref) => ref.split('/', 1)[0]).join(',')}}`;
}

/** Within `IS TRUE`, Postgres hashes the refs; `= ANY` or a join compares each row with each ref. */
function hasRefIn(refs: string): string {
  return `${rowRef} IN (SELECT unnest(${refs}))`;
}
