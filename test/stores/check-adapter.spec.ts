// @module-tag slow
import { Controller } from '@nestjs/common';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { StanEventPattern } from 'nestjs-stan';
import { PostgresEventStore, fromDrizzle, fromKnex, fromMikroOrm, fromPg, fromTypeOrm } from 'nestjs-stan/postgres';
import type { StanSql } from 'nestjs-stan/postgres';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { startServiceApp } from '../support/service-app.js';

const postgres = usePostgres();
const { adapters, createPool, createDataSource } = createLibraries(cleanUpAfterTest);

beforeEach(() => {
  vi.stubEnv('NODE_ENV', 'production');
  return () => vi.unstubAllEnvs();
});

async function check<Tx>(sql: StanSql<Tx>) {
  const store = new PostgresEventStore(sql, { schema: postgres.schema(), migrate: 'off' });
  await store.prepare();
  return { error: store.getSetupError(), warning: store.getSetupWarning(), maxTransactions: store.maxTransactions() };
}

async function createDrizzleOnClient(options?: string) {
  const client = new pg.Client({ connectionString: postgres.url, options });
  await client.connect();
  cleanUpAfterTest(() => client.end());
  return fromDrizzle(drizzle(client));
}

describe('the check of an adapter', () => {
  it.each(Object.keys(adapters).filter((name) => !name.endsWith('without pool')))(
    'passes %s on a pool of one',
    async (name) => {
      expect(await check(await adapters[name](postgres.url, { max: 1 }))).toEqual({ maxTransactions: 1 });
    },
  );

  it('fails if statements leave their transaction', async () => {
    const pool = createPool(postgres.url);
    const query = async (_tx, text: string) => (await pool.query(text)).rows;
    expect((await check({ ...fromPg(pool), query })).error).toMatchObject({ found: 'noTransaction' });
  });

  it('fails if transactions share one client', async () => {
    expect((await check(await createDrizzleOnClient())).error).toMatchObject({ found: 'sharedConnection' });
  });

  it('only warns about either finding under NODE_ENV=test', async () => {
    vi.stubEnv('NODE_ENV', 'test');
    const pool = createPool(postgres.url);
    const query = async (_tx, text: string) => (await pool.query(text)).rows;
    const expected = { error: undefined, warning: expect.stringContaining('STAN_UNSAFE_ADAPTER') };
    expect(await check({ ...fromPg(pool), query })).toMatchObject(expected);
    expect(await check(await createDrizzleOnClient())).toMatchObject(expected);
  });

  it('passes a store that runs inside a transaction of a test', async () => {
    const db = knex({ client: 'pg', connection: postgres.url });
    cleanUpAfterTest(() => db.destroy());
    expect((await db.transaction((trx) => check(fromKnex(trx)))).error).toBeUndefined();
  });

  it("leaves a test's TypeORM transaction usable, which allows only one savepoint at a time", async () => {
    const runner = (await createDataSource(postgres.url)).createQueryRunner();
    await runner.startTransaction();
    cleanUpAfterTest(() => runner.release());
    expect((await check(fromTypeOrm(runner.manager))).error).toBeUndefined();
    expect(await runner.query('SELECT 1 AS one')).toEqual([{ one: 1 }]);
    await runner.rollbackTransaction();
  });

  it.each([
    ['0.2.17', 'PostgreSQL 16.4 on x86_64-pc-linux-gnu'],
    ['0.4.6', 'PostgreSQL 17.5 on wasm32-unknown-linux-gnu'],
    ['0.6.4', 'PostgreSQL 19.0 (PGlite 0.6.4) on wasm32-unknown-emscripten'],
  ])('only warns if transactions share the one connection of PGlite %s', async (_, platform) => {
    const compiler = 'emcc (Emscripten gcc/clang-like replacement + linker emulating GNU ld)';
    const schema = postgres.schema();
    await postgres.pool.query(`
      CREATE SCHEMA ${schema};
      CREATE FUNCTION ${schema}.version() RETURNS text LANGUAGE sql
        AS $$ SELECT '${platform}, compiled by ${compiler}' $$`);
    const { error, warning } = await check(await createDrizzleOnClient(`-c search_path=${schema},pg_catalog`));
    expect(error).toBeUndefined();
    expect(warning).toContain('PGlite');
  });

  it('does not ask for the pool of a DataSource that is not initialized yet', async () => {
    const db = new DataSource({ type: 'postgres', url: postgres.url });
    expect((await check(fromTypeOrm(db))).warning).toBeUndefined();
  });

  it('passes an adapter at a stricter isolation level', async () => {
    const pool = createPool(postgres.url, { max: 3, options: '-c default_transaction_isolation=serializable' });
    expect(await check(fromPg(pool))).toEqual({ maxTransactions: 2 });
  });

  it('warns about a pool that is hidden in a wrapper, unless it is passed too', async () => {
    const pool = createPool(postgres.url, { max: 5 });
    const wrapper = { connect: () => pool.connect() };
    expect((await check(fromPg(wrapper))).warning).toContain('{ pool }');
    expect(await check(fromPg(wrapper, { pool }))).toEqual({ maxTransactions: 4 });
  });

  it('rejects a MikroORM whose driver has no SQL', async () => {
    class MongoEntityManager {
      readonly name = 'default';
    }
    const sql = fromMikroOrm({ em: { fork: () => ({ transactional: (work) => work(new MongoEntityManager()) }) } });
    await expect(sql.query(new MongoEntityManager(), 'SELECT 1', [])).rejects.toMatchObject({
      code: 'STAN_INVALID_OPTION',
      message: expect.stringMatching(/@mikro-orm\/postgresql.*MongoEntityManager/),
    });
  });

  it('finds the pool of a MikroORM without Knex, and its successor after a reconnect', async () => {
    let pool = new pg.Pool({ connectionString: postgres.url, max: 5 });
    const transactional = async (work) => {
      const client = await pool.connect();
      await client.query('BEGIN');
      const result = await work({ execute: async (text: string) => (await client.query(text)).rows });
      await client.query('COMMIT').finally(() => client.release());
      return result;
    };
    const em = { fork: () => ({ transactional }), getConnection: () => ({ getNativeClient: async () => pool }) };
    const sql = fromMikroOrm({ em });
    expect(await check(sql)).toEqual({ maxTransactions: 4 });
    await pool.end();
    pool = createPool(postgres.url, { max: 7 });
    expect(await check(sql)).toEqual({ maxTransactions: 6 });
  });
});

contract('a service whose adapter would lose events', (t) => {
  it.each(['inbox', 'outbox'])('does not start with an %s', async (kind) => {
    @Controller()
    class Listener {
      @StanEventPattern(fresh('ticket'), kind === 'inbox' ? { inbox: { id: 'header' } } : {})
      handle(): void {
        // No event arrives.
      }
    }
    const store = new PostgresEventStore(await createDrizzleOnClient(), { schema: postgres.schema() });
    const options = { service: fresh('orders'), store, outbox: kind === 'outbox' };
    await expect(startServiceApp(t.broker, { options, controllers: [Listener] })).rejects.toMatchObject({
      code: 'STAN_UNSAFE_ADAPTER',
    });
  });
});
