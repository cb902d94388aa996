import { readFileSync } from 'node:fs';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

const postgres = usePostgres();
const read = (path: string): string => readFileSync(new URL(path, import.meta.url), 'utf8');
const [, statements] = /```sql\n(DROP TABLE[^`]+)```/.exec(read('../../docs/reference/event-store.md'))!;

const setups: Record<string, (pool: pg.Pool) => Promise<unknown>> = {
  "migrate: 'auto'": async (pool) => {
    const store = new PostgresEventStore(fromPg(pool));
    await store.prepare();
    await store.openOutbox('orders', () => undefined).prepare();
  },
  'migrationSql()': (pool) => pool.query(PostgresEventStore.migrationSql()),
  'migrationSql({ outbox: true })': (pool) => pool.query(PostgresEventStore.migrationSql({ outbox: true })),
  '0.6.0': (pool) => pool.query(read('../released/0.6.0/programs/stores/postgres.sql')),
};

describe("the manual's statements that remove the event store", () => {
  it.each(Object.keys(setups))('leave nothing that %s has created', async (name) => {
    const role = postgres.schema();
    await postgres.pool.query(`CREATE ROLE ${role}`);
    await postgres.pool.query(`CREATE DATABASE ${role} OWNER ${role}`);
    const connectionString = Object.assign(new URL(postgres.url), { pathname: role }).href;
    const pool = new pg.Pool({ connectionString, options: `-c role=${role}` });
    cleanUpAfterTest(() => pool.end());
    const owned = `SELECT pg_describe_object(classid, objid, 0) AS name FROM pg_shdepend WHERE refobjid = to_regrole($1)`;
    const listOwned = async () => (await pool.query(owned, [role])).rows.map((row) => row.name);

    await setups[name](pool);
    expect(await listOwned()).toContain('table nestjs_stan.inbox');
    await pool.query(statements!);
    expect(await listOwned()).toEqual([`database ${role}`]);
  });
});
