import { EventEmitter } from 'node:events';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import type { Knex } from 'knex';
import { UnfinishedHandlerError } from 'nestjs-stan';
import { PostgresEventStore, fromDrizzle, fromKnex, fromPg, fromPrisma, fromTypeOrm } from 'nestjs-stan/postgres';
import type { StanSql } from 'nestjs-stan/postgres';
import { MemoryEventStore } from 'nestjs-stan/testing';
import pg from 'pg';
import { describe, expect, it, vi } from 'vitest';
import { withRunningHandler } from '../../lib/core/errors/delivery.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { createPrismaClient } from '../support/postgres/prisma-client.mjs';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { eventually, latch, withDeadline } from '../support/wait.js';

/* What `habits.spec.ts` cannot see in the rows of one event: connections, other transactions, and the hooks of a library. */

const postgres = usePostgres();
const libraries = createLibraries(cleanUpAfterTest);
const adapters = { ...libraries.adapters, ...libraries.hosts };
const failure = new Error('the handler fails');
const ignore = () => undefined;

describe.each(Object.keys(adapters).filter((name) => name !== 'Prisma without pool'))(
  'a transaction with %s',
  (name) => {
    const open = async () => createTable(await adapters[name](postgres.url, { max: 1 }));

    it('keeps its connection if one of several branches fails', async () => {
      const { sql, insert } = await open();
      const pids = new Set<unknown>();
      for (let run = 0; run < 3; run += 1) {
        const failing = sql.transaction(async (tx) => {
          const keepWriting = async () => {
            for (let value = 0; ; value += 1) await insert(tx, value);
          };
          const readPid = sql.query(tx, 'SELECT pg_backend_pid() AS pid', []).then(([row]) => pids.add(row?.['pid']));
          await Promise.all([keepWriting(), readPid.then(() => Promise.reject(failure))]);
        });
        await expect(failing).rejects.toBe(failure);
      }
      expect(pids.size).toBe(1);
    });

    it('discards a statement that waits behind a COMMIT that fails', async () => {
      const { sql, insert, read } = await open();
      let late: Promise<unknown> | undefined;
      const failing = sql.transaction(async (tx) => {
        // The second violates a deferred constraint.
        for (const value of [1, 1]) await insert(tx, value);
        late = (async () => {
          for (let value = 2; value < 10; value += 1) await insert(tx, value);
        })().catch((error: unknown) => error);
      });
      await expect(failing).rejects.toThrow();
      expect(await late).toBeInstanceOf(Error);
      expect(await read()).toEqual([]);
    });

    it.each(['ROLLBACK', 'COMMIT'])("is not ended by the late %s of the connection's last handler", async (text) => {
      const { sql, insert, read } = await open();
      let ended: unknown;
      await sql.transaction((tx) => ((ended = tx), Promise.reject(failure))).catch(ignore);
      const next = sql.transaction(async (tx) => {
        await insert(tx, 1);
        await sql.query(ended, text, []).catch(ignore);
        if (text === 'COMMIT') throw failure;
      });
      await next.catch(ignore);
      expect(await read()).toEqual(text === 'COMMIT' ? [] : [1]);
    });

    it('rejects at once if its handler is given up during a statement', async () => {
      const { sql, table } = await open();
      const sleep = `SELECT 1 AS ${table} FROM pg_sleep(100)`;
      const running = `FROM pg_stat_activity WHERE query = '${sleep}'`;
      cleanUpAfterTest(() => postgres.pool.query(`SELECT pg_terminate_backend(pid) ${running}`));
      const run = sql.transaction(async (tx) => {
        const handler = sql.query(tx, sleep, []).catch(ignore);
        await eventually(async () => (await postgres.pool.query(`SELECT ${running}`)).rowCount === 1);
        throw withRunningHandler(new UnfinishedHandlerError('created', 1, 1_000), handler);
      });
      await expect(withDeadline(run, { timeoutMs: 8_000 })).rejects.toBeInstanceOf(UnfinishedHandlerError);
    });
  },
);

describe('fromTypeOrm()', () => {
  it('lets subscribers write after the commit and after the rollback', async () => {
    const dataSource = await libraries.createDataSource(postgres.url, { max: 1 });
    const { sql, insert, read } = await createTable(fromTypeOrm(dataSource));
    dataSource.subscribers.push({
      afterTransactionCommit: ({ manager }) => insert(manager, 1),
      afterTransactionRollback: ({ manager }) => insert(manager, 2),
    });
    await sql.transaction(async () => undefined);
    await expect(sql.transaction(() => Promise.reject(failure))).rejects.toBe(failure);
    expect(await read()).toEqual([1, 2]);
  });

  it('rejects if TypeORM releases a savepoint instead of committing, since a nested transaction is still open', async () => {
    const { sql, insert, read } = await createTable(fromTypeOrm(await libraries.createDataSource(postgres.url)));
    const run = sql.transaction(async (tx) => {
      await insert(tx, 1);
      await tx.queryRunner.startTransaction();
    });
    await expect(run).rejects.toMatchObject({ code: 'STAN_TRANSACTION_ROLLED_BACK' });
    expect(await read()).toEqual([]);
  });
});

it.each(['TypeORM', 'Kysely'])(
  'refuses a branch that ignores errors until %s has ended the transaction',
  async (name) => {
    const { sql, insert, read } = await createTable(await adapters[name](postgres.url));
    // The ORM's ROLLBACK needs no round trip after the handler's own. Each offset shifts the branch against it.
    for (let offset = 0; offset < 20; offset += 1) {
      let branch: Promise<unknown> | undefined;
      const run = sql.transaction(async (tx) => {
        await sql.query(tx, 'ROLLBACK', []);
        branch = (async () => {
          for (let tick = 0; tick < offset; tick += 1) await Promise.resolve();
          for (let value = 0; value < 10; value += 1) await insert(tx, offset * 10 + value).catch(ignore);
        })();
        throw failure;
      });
      await expect(run).rejects.toBe(failure);
      await branch;
    }
    expect(await read()).toEqual([]);
  },
);

it('sees a COMMIT to which a tracing tool has appended a comment', async () => {
  const db = knex({ client: 'pg', connection: postgres.url });
  cleanUpAfterTest(() => db.destroy());
  const { sql, insert, read } = await createTable(fromKnex(db));
  // As sqlcommenter does.
  const prototype = knex.Client.prototype;
  const { query } = prototype;
  const commented = vi.spyOn(prototype, 'query').mockImplementation(function (connection, statement) {
    const parts = typeof statement === 'string' ? { sql: statement } : statement;
    return query.call(this, connection, { ...parts, sql: `${parts.sql} /*route='%2F*'*/` });
  });
  cleanUpAfterTest(() => commented.mockRestore());
  await sql.transaction((tx) => insert(tx, 1));
  expect(await read()).toEqual([1]);
});

it("rejects with the error that the work has passed to Knex's rollback()", async () => {
  const { sql, insert, read } = await createTable(await adapters.Knex(postgres.url));
  const run = sql.transaction(async (trx: Knex.Transaction) => {
    await insert(trx, 1);
    await trx.rollback(failure);
  });
  await expect(run).rejects.toBe(failure);
  expect(await read()).toEqual([]);
});

it("rejects with Prisma's own error if Prisma has rolled back at its timeout", async () => {
  const pool = libraries.createPool(postgres.url);
  const sql = fromPrisma(createPrismaClient(pool), { pool, timeout: 50, maxWait: 20_000 });
  await expect(sql.transaction(() => eventually(() => pool.idleCount === 1))).rejects.toMatchObject({ code: 'P2028' });
});

describe('fromPg()', () => {
  it('keeps the connection if a handler releases it', async () => {
    const pool = libraries.createPool(postgres.url);
    await fromPg<pg.PoolClient>(pool).transaction(async (tx) => {
      tx.release();
      expect(pool.idleCount).toBe(0);
    });
    expect(pool.idleCount).toBe(1);
  });

  it('rejects if a ROLLBACK is the last of several statements in one string', async () => {
    const store = new PostgresEventStore(fromPg<pg.PoolClient>(postgres.pool), { schema: postgres.schema() });
    await store.prepare();
    const run = store.transaction(async (tx) => {
      await store.recordInbox(tx, 'orders', 'a', 0);
      await tx.query('SELECT 1; ROLLBACK');
    });
    await expect(run).rejects.toMatchObject({ code: 'STAN_TRANSACTION_ROLLED_BACK' });
  });

  it('passes the refusal of a late statement to its callback', async () => {
    let ended: pg.PoolClient;
    await fromPg<pg.PoolClient>(postgres.pool)
      .transaction((tx) => ((ended = tx), Promise.reject(failure)))
      .catch(ignore);
    expect(await new Promise((resolve) => ended.query('SELECT 1', resolve))).toMatchObject({ code: '25P02' });
  });

  it('survives a new connection that emits an error before connect() has resolved', async () => {
    const pool = Object.assign(new EventEmitter(), { connect: () => Promise.reject(failure) });
    fromPg(pool);
    const client = new EventEmitter();
    pool.emit('acquire', client);
    expect(() => client.emit('error', failure)).not.toThrow();
  });
});

it('a Drizzle database over a single client stays usable after a failed transaction', async () => {
  const client = new pg.Client(postgres.url);
  await client.connect();
  cleanUpAfterTest(() => client.end());
  const db = drizzle(client);
  await expect(fromDrizzle(db).transaction(() => Promise.reject(failure))).rejects.toBe(failure);
  expect((await db.execute('SELECT 1')).rowCount).toBe(1);
});

it.each(['a custom adapter', 'MemoryEventStore'])(
  '%s waits for a handler that has rolled back a Knex transaction, and rejects',
  async (kind) => {
    const db = knex({ client: 'pg', connection: postgres.url });
    cleanUpAfterTest(() => db.destroy());
    const transaction = (work) => db.transaction(work);
    const store =
      kind === 'MemoryEventStore'
        ? new MemoryEventStore({ transaction })
        : new PostgresEventStore({ transaction, query: async () => [] });
    const run = (end: () => unknown) =>
      store.transaction(async (trx) => {
        await trx.rollback();
        await db.raw('SELECT 1');
        return end();
      });
    await expect(run(ignore)).rejects.toMatchObject({ code: 'STAN_TRANSACTION_ROLLED_BACK' });
    await expect(run(() => Promise.reject(failure))).rejects.toBe(failure);
  },
);

it('MemoryEventStore rejects an outbox event that is added through a failed transaction', async () => {
  const store = new MemoryEventStore();
  const outbox = store.openOutbox('orders', ignore);
  const event = { subject: 'paid', id: 'a', headerText: '', payload: Buffer.from('{}'), addedAtMs: 0 };
  const failed = latch();
  let late: Promise<unknown> | undefined;
  const run = store.transaction((tx) => {
    late = failed.promise.then(() => outbox.add(tx, event));
    return Promise.reject(failure);
  });
  await expect(run).rejects.toBe(failure);
  failed.open();
  await expect(late).rejects.toMatchObject({ code: 'STAN_NO_TRANSACTION' });
});

async function createTable<Tx>(sql: StanSql<Tx>) {
  const table = postgres.schema();
  await postgres.pool.query(`CREATE TABLE ${table} (value int UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
  return {
    sql,
    table,
    insert: (tx: Tx, value: number) => sql.query(tx, `INSERT INTO ${table} VALUES (${value})`, []),
    read: async () => (await postgres.pool.query(`TABLE ${table} ORDER BY 1`)).rows.map(({ value }) => value),
  };
}
