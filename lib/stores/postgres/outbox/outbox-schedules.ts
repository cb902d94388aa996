import { scheduleServicePrefix } from '../../../core/store/outbox-schedules.js';
import type {
  OutboxSchedule,
  OutboxScheduleInfo,
  OutboxScheduleName,
  OutboxSchedules,
} from '../../../core/store/outbox-schedules.js';
import type { OutboxCallQueue } from '../../../core/store/outbox-call-queue.js';
import type { NewOutboxEvent, OutboxRound } from '../../../core/store/outbox-store.js';
import { arrayParameter, toArrayLiteral } from '../array-parameters.js';
import type { BackgroundSql, Query } from '../transactions/background-sql.js';
import { getCells, toBuffer } from '../rows.js';
import type { SqlRow } from '../rows.js';

/** The schedules of one service, as rows of the table `outbox`. */
export class PostgresSchedules<Tx> implements OutboxSchedules<Tx> {
  private readonly service: string;

  constructor(
    private readonly outbox: ScheduleHost<Tx>,
    private readonly background: BackgroundSql<Tx>,
  ) {
    this.service = scheduleServicePrefix + outbox.service;
  }

  async get(
    { subject, id }: OutboxScheduleName,
    within: { readonly tx: Tx } | { readonly signal: AbortSignal },
  ): Promise<OutboxSchedule | undefined> {
    const [text, values] = [this.selectOne('$2', '$3'), [this.service, subject, id]];
    const [row] = await ('tx' in within
      ? this.outbox.queryIn(within.tx, subject, text, values)
      : this.background.transaction((query) => query(text, values), within));
    return row === undefined ? undefined : toSchedule(row);
  }

  async lock(tx: Tx, names: readonly OutboxScheduleName[]): Promise<OutboxSchedule[]> {
    const rows = await this.outbox.queryIn(
      tx,
      names[0]?.subject ?? '',
      `SELECT found.*
         FROM unnest(${arrayParameter(2, 'text')}, ${arrayParameter(3, 'text')}) AS wanted (subject, id),
              LATERAL (${this.selectOne('wanted.subject', 'wanted.id')} FOR UPDATE) AS found`,
      [this.service, toArrayLiteral(names.map(({ subject }) => subject)), toArrayLiteral(names.map(({ id }) => id))],
    );
    return rows.map(toSchedule);
  }

  save(tx: Tx, schedules: readonly OutboxSchedule[], queue: OutboxCallQueue = {}): Promise<void> {
    const rows = schedules.map((schedule) => ({ ...schedule, key: undefined, addedAtMs: schedule.dueAtMs }));
    return this.outbox.insertRows(tx, this.service, rows, queue);
  }

  async delete(tx: Tx, { subject, id }: OutboxScheduleName, queue: OutboxCallQueue = {}): Promise<void> {
    await this.outbox.deleteDelayedRow(tx, this.service, subject, id, queue);
  }

  async findNextDueTime(afterMs: number, signal?: AbortSignal): Promise<number | undefined> {
    const text = `SELECT due_at FROM ${this.outbox.schema}.outbox WHERE service = $1 AND due_at > $2 ORDER BY due_at LIMIT 1`;
    const [row] = await this.background.transaction((query) => query(text, [this.service, afterMs]), { signal });
    return row === undefined ? undefined : Number(getCells(row)[0]);
  }

  /** Without a condition on `due_at`, it cannot use the index of due times, which would scan all schedules. */
  private selectOne(subject: string, id: string): string {
    return `SELECT ${scheduleColumns}, payload, ttl_ms
              FROM ${this.outbox.schema}.outbox
             WHERE service = $1 AND subject = ${subject} AND id = ${id}`;
  }
}

/**
 * Implements `OutboxRound.fireSchedules()` in the round's transaction. The payloads stay in the database.
 * @param table - quoted
 */
export async function fireSchedules(
  query: Query,
  table: string,
  service: string,
  ...[now, limit, plan]: Parameters<NonNullable<OutboxRound['fireSchedules']>>
): Promise<number> {
  // A locked row is being changed by the app, or fired by another instance.
  const rows = await query(
    `SELECT ${scheduleColumns}, CAST(ctid AS text) AS row_id
       FROM ${table}
      WHERE service = $1 AND due_at <= $2
      ORDER BY due_at
      LIMIT $3
        FOR UPDATE SKIP LOCKED`,
    [scheduleServicePrefix + service, now, limit],
  );
  if (rows.length === 0) return 0;
  const firings = await plan(rows.map(toScheduleInfo));
  const types = ['text', 'bigint', 'text', 'text', 'bigint'] as const;
  await query(
    `WITH fired AS (
       UPDATE ${table}
          SET due_at = next_ms, added_at = CASE WHEN event_id IS NULL THEN added_at ELSE next_ms END
         FROM unnest(${types.map((type, index) => arrayParameter(index + 2, type)).join(', ')})
              AS firing (row_id, next_ms, event_id, event_headers, event_added_at)
        WHERE ctid = CAST(row_id AS tid)
       RETURNING subject, event_id, event_headers, payload, ttl_ms, event_added_at)
     INSERT INTO ${table} (service, subject, id, headers, payload, ttl_ms, added_at)
     SELECT CAST($1 AS text), fired.*
       FROM fired
      WHERE event_id IS NOT NULL
      ORDER BY event_added_at`,
    [
      service,
      toArrayLiteral(rows.slice(0, firings.length).map((row) => String(getCells(row).at(-1)))),
      toArrayLiteral(firings.map(({ nextMs }) => nextMs)),
      ...(['id', 'headerText', 'addedAtMs'] as const).map((name) =>
        toArrayLiteral(firings.map(({ occurrence }) => occurrence?.[name])),
      ),
    ],
  );
  return firings.length;
}

/** The statements of the outbox that also serve its schedules. */
interface ScheduleHost<Tx> {
  readonly schema: string;
  readonly service: string;
  queryIn(tx: Tx, subject: string, text: string, values: readonly unknown[]): Promise<readonly SqlRow[]>;
  insertRows(tx: Tx, service: string, events: readonly NewOutboxEvent[], queue: OutboxCallQueue): Promise<void>;
  deleteDelayedRow(tx: Tx, service: string, subject: string, id: string, queue: OutboxCallQueue): Promise<boolean>;
}

/** The columns that `toScheduleInfo()` reads. The ":" keeps Kysely's ParseJSONResultsPlugin from parsing an id such as [1.0]. */
export const scheduleColumns = `':' || subject AS schedule_subject, ':' || id AS schedule_id, headers, added_at`;

export function toScheduleInfo(row: SqlRow): OutboxScheduleInfo {
  const [subject, id, headerText, dueAtMs] = getCells(row);
  return {
    subject: String(subject).slice(1),
    id: String(id).slice(1),
    headerText: String(headerText),
    dueAtMs: Number(dueAtMs),
  };
}

function toSchedule(row: SqlRow): OutboxSchedule {
  const [payload, ttlMs] = getCells(row).slice(-2);
  return { ...toScheduleInfo(row), payload: toBuffer(payload), ttlMs: ttlMs === null ? undefined : Number(ttlMs) };
}
