import type { QuickRoundRequest, QuickRoundResult } from '../../../core/outbox/quick-round.js';
import { storeTimeoutMs } from '../../../core/store/store-timeout.js';
import { toArrayLiteral } from '../array-parameters.js';
import type { Query } from '../transactions/background-sql.js';
import { locked, quoted } from '../migrations.js';
import { rowRef, toPositions, toStoredEvent, toTransactionIds } from './outbox-round.js';
import { getCells } from '../rows.js';

/**
 * Runs a routine round of the relay as one statement. That commits by itself, so it works through PgBouncer.
 * @param schema - quoted
 * @returns `undefined` if a full round is needed
 */
export async function runQuickRound(
  query: Query,
  schema: string,
  service: string,
  request: QuickRoundRequest,
): Promise<QuickRoundResult | undefined> {
  const call = `SELECT * FROM ${schema}.outbox_round($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)`;
  // Only the last row has no payload.
  const rows = await query(`${call} WHERE o_payload IS NOT NULL OR ${clearTimeLimit}`, [
    service,
    request.owner,
    request.leaseMs,
    request.renewBelowMs,
    toArrayLiteral(request.transactions.map(String)),
    toArrayLiteral(request.acked),
    toPositions(request.acked),
    toArrayLiteral(request.exceptRefs),
    toPositions(request.exceptRefs),
    request.limit,
    request.maxBytes,
  ]);
  const state = rows.at(-1);
  if (state === undefined) {
    await query(`SELECT ${clearTimeLimit} AS cleared`, []);
    return undefined;
  }
  const [lease, ended] = getCells(state);
  return {
    lease: lease as QuickRoundResult['lease'],
    ended: toTransactionIds(ended),
    events: rows.slice(0, -1).map(toStoredEvent),
  };
}

/**
 * Clears the `transaction_timeout` that the function has set, and is always true. A test suite may keep the connection in a
 * transaction of its own, which the timeout would end. Older versions of pg do not say whether a connection is in one.
 */
const clearTimeLimit = `CASE current_setting('transaction_timeout', true)
  WHEN '10s' THEN set_config('transaction_timeout', '0', true) IS NOT NULL
  ELSE true
END`;

/** Whether the function exists, and this role may execute it. */
export async function canRunQuickRound(query: Query, schema: string): Promise<boolean> {
  const text = `SELECT 1 AS found WHERE has_function_privilege(to_regproc('${schema}.outbox_round'), 'EXECUTE')`;
  return (await query(text, [])).length > 0;
}

/**
 * Creates the optional function `outbox_round` if the role may. It is never replaced, since other releases may be calling it, so
 * a change to its behaviour needs a new name. For that reason it shares no statement with the full round.
 *
 * It returns the events, then a row whose first two columns are the lease and the ended transactions. Its settings have the same
 * reasons as `roundSettings`. Its plans are cached, perhaps while the table is empty and sorting it looks cheap.
 * Its read checks for refused events again, since another relay may have stored one meanwhile. Its delete may scan a whole backlog
 * before Postgres 17, but a relay with a backlog runs full rounds.
 *
 * A running statement cannot set its own `statement_timeout`. Before Postgres 17, which has `transaction_timeout`, the server
 * therefore limits only the waits for locks. The function reads at most one window, and the relay has its own time limit.
 */
export function quickRoundStatement(schema: string): string {
  const name = quoted(schema);
  const [events, leases] = [`${name}.outbox`, `${name}.outbox_relays`];
  return locked(`IF to_regproc('${name}.outbox_round') IS NULL
    AND has_schema_privilege('${schema}', 'CREATE')
    AND current_setting('plan_cache_mode', true) IS NOT NULL
  THEN
    CREATE FUNCTION ${name}.outbox_round(
      p_service text, p_owner text, p_lease_ms int, p_renew_below_ms int, p_transactions bigint[],
      p_acked_refs text[], p_acked_positions bigint[], p_except_refs text[], p_except_positions bigint[],
      p_limit int, p_max_bytes bigint
    ) RETURNS TABLE (o_ref text, o_subject text, o_key text, o_headers text, o_payload bytea, o_ttl_ms bigint, o_refusals int)
    LANGUAGE plpgsql
    SET plan_cache_mode = force_generic_plan
    SET enable_seqscan = off
    SET enable_bitmapscan = off
    SET enable_sort = off
    SET jit = off
    SET lock_timeout = ${storeTimeoutMs}
    AS $round$
    DECLARE
      state record;
      ignored text;
    BEGIN
      IF current_setting('transaction_isolation') <> 'read committed' OR current_setting('transaction_read_only') = 'on' THEN
        RETURN;
      END IF;
      ignored := set_config('synchronous_commit', 'off', true);
      IF current_setting('transaction_timeout', true) = '0' THEN
        ignored := set_config('transaction_timeout', '${storeTimeoutMs}', true);
      END IF;

      SELECT array_to_string(ARRAY(
               SELECT id FROM unnest(p_transactions) AS id
                WHERE txid_visible_in_snapshot(id, txid_current_snapshot())), ' ') AS ended,
             CASE WHEN lease.owner = p_owner THEN 1 ELSE (
               SELECT 1 FROM ${events} AS event WHERE service = p_service AND due_at IS NULL ORDER BY position LIMIT 1) END AS ready,
             CASE WHEN lease.owner IS NULL THEN 'free' WHEN lease.owner = p_owner THEN 'mine' ELSE 'other' END AS lease,
             CAST(extract(epoch FROM lease.until - clock_timestamp()) * 1000 AS int) AS left_ms,
             CAST(EXISTS (SELECT 1 FROM ${events} WHERE service = p_service AND error IS NOT NULL) AS int) AS refused
        FROM (SELECT 1) AS one
        LEFT JOIN ${leases} AS lease ON lease.service = p_service AND lease.until > clock_timestamp()
        INTO state;
      IF state.refused = 1 THEN
        RETURN;
      END IF;
      IF (state.lease = 'free' AND state.ready = 1) OR (state.lease = 'mine' AND state.left_ms < p_renew_below_ms) THEN
        WITH updated AS (
          UPDATE ${leases} SET owner = p_owner, until = clock_timestamp() + CAST(p_lease_ms AS int) * interval '1 millisecond'
           WHERE service = (
             SELECT service FROM ${leases} WHERE service = p_service AND (owner = p_owner OR until <= clock_timestamp())
                FOR UPDATE SKIP LOCKED)
          RETURNING 1 AS acquired),
        inserted AS (
          INSERT INTO ${leases} (service, owner, until)
          SELECT CAST(p_service AS text), CAST(p_owner AS text),
                 clock_timestamp() + CAST(p_lease_ms AS int) * interval '1 millisecond'
           WHERE NOT EXISTS (SELECT 1 FROM ${leases} WHERE service = p_service)
              ON CONFLICT DO NOTHING
          RETURNING 1 AS acquired)
        SELECT acquired FROM updated UNION ALL SELECT acquired FROM inserted INTO ignored;
        state.lease := CASE WHEN FOUND THEN 'mine' ELSE 'other' END;
      END IF;
      IF p_acked_refs <> '{}' THEN
        DELETE FROM ${events} AS event
         WHERE service = p_service AND due_at IS NULL AND position = ANY (p_acked_positions)
           AND (${rowRef} IN (SELECT unnest(p_acked_refs))) IS TRUE;
      END IF;
      IF state.lease = 'mine' THEN
        RETURN QUERY
          SELECT ${rowRef} AS ref, ':' || subject AS subject, ':' || key AS key, headers, payload, ttl_ms, refusals FROM (
            SELECT *, sum(octet_length(payload)) OVER (ORDER BY position) - octet_length(payload) AS bytes_before FROM (
              SELECT * FROM ${events} AS event
               WHERE service = p_service AND due_at IS NULL
                 AND (position NOT IN (SELECT unnest(p_except_positions)) OR ${rowRef} NOT IN (SELECT unnest(p_except_refs)))
                 AND NOT EXISTS (SELECT 1 FROM ${events} WHERE service = p_service AND error IS NOT NULL)
               ORDER BY position LIMIT p_limit) AS batch) AS sized
           WHERE bytes_before < CAST(p_max_bytes AS bigint) ORDER BY position;
        IF NOT FOUND AND p_except_refs = '{}' THEN
          UPDATE ${leases} SET until = '-infinity'
           WHERE service = (SELECT service FROM ${leases} WHERE service = p_service AND owner = p_owner FOR UPDATE SKIP LOCKED);
          state.lease := 'free';
        END IF;
      END IF;

      o_ref := state.lease;
      o_subject := state.ended;
      RETURN NEXT;
    END $round$;
  END IF`);
}
