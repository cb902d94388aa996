import type { QuickRoundRequest, QuickRoundResult } from '../../../core/outbox/quick-round.js';
import { storeTimeoutMs } from '../../../core/store/store-timeout.js';
import { toArrayLiteral } from '../array-parameters.js';
import type { Query } from '../transactions/background-sql.js';
import { locked, quoted } from '../migrations.js';
import { OutboxRoundSql, toPositions } from './outbox-round-sql.js';
import { toStoredEvent, toTransactionIds } from './outbox-round.js';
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
 * a change to its behaviour needs a new name.
 *
 * It returns the events, then a row whose first two columns are the lease and the ended transactions. Its settings have the same
 * reasons as `roundSettings`. Its plans are cached, perhaps while the table is empty and sorting it looks cheap.
 *
 * A running statement cannot set its own `statement_timeout`. Before Postgres 17, which has `transaction_timeout`, the server
 * therefore limits only the waits for locks. The function reads at most one window, and the relay has its own time limit.
 */
export function quickRoundStatement(schema: string): string {
  const name = quoted(schema);
  const sql = new OutboxRoundSql(name, 'p_service');
  const read = sql.read({
    exceptRefs: 'p_except_refs',
    exceptPositions: 'p_except_positions',
    // Another relay may have stored a refusal since the first check.
    condition: `NOT ${sql.hasRefused}`,
    limit: 'p_limit',
    maxBytes: 'p_max_bytes',
  });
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

      ${sql.inspect('p_owner', 'p_transactions')} INTO state;
      IF state.refused = 1 THEN
        RETURN;
      END IF;
      IF (state.lease = 'free' AND state.ready = 1) OR (state.lease = 'mine' AND state.left_ms < p_renew_below_ms) THEN
        ${sql.acquireLease('p_owner', 'p_lease_ms')} INTO ignored;
        state.lease := CASE WHEN FOUND THEN 'mine' ELSE 'other' END;
      END IF;
      IF p_acked_refs <> '{}' THEN
        ${sql.remove('p_acked_refs', 'p_acked_positions')};
      END IF;
      IF state.lease = 'mine' THEN
        RETURN QUERY ${read};
        IF NOT FOUND AND p_except_refs = '{}' THEN
          ${sql.releaseLease('p_owner')};
          state.lease := 'free';
        END IF;
      END IF;

      o_ref := state.lease;
      o_subject := state.ended;
      RETURN NEXT;
    END $round$;
  END IF`);
}
