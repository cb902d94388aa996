// @module-tag slow
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { Propagation } from '@nestjs-cls/transactional';
import { Controller, UseFilters, UseGuards, UseInterceptors } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { ClsGuard, ClsInterceptor } from 'nestjs-cls';
import {
  allowOutsideWrites,
  NonRetriableException,
  ServerStan,
  StanBatch,
  StanEventPattern,
  StanParked,
} from 'nestjs-stan';
import type { OutsideWriteError, StanContext } from 'nestjs-stan';
import {
  PostgresEventStore,
  fromKnex,
  fromPg,
  fromPrisma,
  fromTransactionHost,
  fromTypeOrm,
} from 'nestjs-stan/postgres';
import pg from 'pg';
import Cursor from 'pg-cursor';
import { throwError } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { methodWrappers } from '../../lib/core/store/method-wrappers.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { createPrismaClient } from '../support/postgres/prisma-client.mjs';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually, latch } from '../support/wait.js';

const postgres = usePostgres();
const { adapters, hosts, queryOutside, createPool, createDataSource, createHost, injectedTransactions } =
  createLibraries(cleanUpAfterTest);

class OlderClient extends pg.Client {}
Object.assign(OlderClient.prototype, { getTransactionStatus: undefined });

async function createTable() {
  const table = postgres.schema();
  await postgres.pool.query(`CREATE TABLE ${table} (name text)`);
  const read = async () => (await postgres.pool.query(`TABLE ${table} ORDER BY 1`)).rows.map(({ name }) => name);
  return { table, read, insert: (name: string) => `INSERT INTO ${table} VALUES ('${name}')` };
}

/** Replaces Vitest's listeners for one test, and collects the errors that would end an app's process. */
function collectCrashes(): unknown[] {
  const emitter: EventEmitter = process;
  for (const event of ['unhandledRejection', 'uncaughtException']) {
    const listeners = emitter.listeners(event) as (() => void)[];
    emitter.removeAllListeners(event);
    cleanUpAfterTest(() => {
      emitter.removeAllListeners(event);
      for (const listener of listeners) emitter.on(event, listener);
    });
  }
  const crashes: unknown[] = [];
  process.on('uncaughtException', (error) => crashes.push(error));
  return crashes;
}

const libraries = Object.entries({
  ...adapters,
  'TransactionHost over Drizzle': hosts['TransactionHost over Drizzle'],
});

// Prisma without its pool fails the start instead.
describe.each(libraries.filter(([name]) => !name.endsWith('without pool')))(
  'writes outside of the transaction with %s',
  (name, create) => {
    const open = async (config: pg.PoolConfig = {}) => {
      const sql = await create(postgres.url, { max: 4, ...config });
      const store = new PostgresEventStore(sql, { schema: postgres.schema() });
      await store.prepare();
      const watch = async (handler: (tx: unknown) => Promise<unknown>): Promise<Error[]> => {
        const found: Error[] = [];
        const run = (tx: unknown) => () => handler(tx).then(() => undefined);
        await store.transaction((tx) => store.watchWrites(tx, run(tx), (refusal) => found.push(refusal)));
        return found;
      };
      const outside = (text: string) => queryOutside(sql, text);
      return { sql, store, watch, outside, ...(await createTable()) };
    };

    it('are refused with their command and table, and fail the run even if it catches the error', async () => {
      const { sql, watch, outside, table, insert, read } = await open();
      const handler = async (tx: unknown) => {
        await sql.query(tx, insert('own'), []);
        await outside(insert('secret')).catch(() => undefined);
      };
      const error = await watch(handler).catch((thrown: unknown) => thrown);
      expect(error).toMatchObject({ code: 'STAN_OUTSIDE_WRITE', command: 'INSERT', table });
      expect(String(error)).not.toContain('secret');
      await expect(watch(() => outside(`DELETE FROM ${table}`))).rejects.toMatchObject({ command: 'DELETE', table });
      expect(await read()).toEqual([]);
    });

    it('are refused through another pool of the same database', async () => {
      const { watch, table, insert, read } = await open();
      await expect(watch(() => postgres.pool.query(insert('other')))).rejects.toMatchObject({
        command: 'INSERT',
        table,
      });
      expect(await read()).toEqual([]);
    });

    it('do not end the process if nothing awaits them, although any other unhandled rejection does', async () => {
      const { sql, watch, outside, insert, read } = await open();
      const crashes = collectCrashes();
      const handler = async (tx: unknown) => {
        const settled = latch();
        void outside(insert('audit')).finally(() => settled.open());
        await settled.promise;
        await sql.query(tx, insert('own'), []);
      };
      await expect(watch(handler)).rejects.toMatchObject({ code: 'STAN_OUTSIDE_WRITE' });
      expect(await read()).toEqual([]);
      expect(crashes).toEqual([]);
      const bug = new Error('a bug of the app');
      void Promise.reject(bug);
      await eventually(() => crashes.length > 0);
      expect(crashes).toEqual([bug]);
    });

    it('are refused in a nested transaction, unless that joins, and its connection returns to the pool', async () => {
      const { sql, store, watch, insert, read } = await open();
      const nest = () => watch(() => store.transaction((tx) => sql.query(tx, insert('nested'), [])));
      const outcomes: unknown[] = [];
      for (let run = 0; run < 5; run += 1)
        outcomes.push(await nest().catch((error: unknown) => (error as OutsideWriteError).command));
      const joins = name.startsWith('TransactionHost');
      expect(outcomes).toEqual(upTo(5).map(() => (joins ? [] : 'BEGIN')));
      expect(await read()).toHaveLength(joins ? 5 : 0);
    });

    it("are refused within a nested transaction, also if that joins the handler's", async () => {
      const { store, watch, outside, insert, read } = await open();
      const run = watch(() => store.transaction(() => outside(insert('outside'))));
      await expect(run).rejects.toMatchObject({ code: 'STAN_OUTSIDE_WRITE' });
      expect(await read()).toEqual([]);
    });

    it('survive a rollback with allowOutsideWrites()', async () => {
      const { sql, watch, outside, insert, read } = await open();
      const handler = async (tx: unknown) => {
        await sql.query(tx, insert('own'), []);
        await allowOutsideWrites(() => outside(insert('audit')));
        throw new Error('a later step fails');
      };
      await expect(watch(handler)).rejects.toThrow('a later step fails');
      expect(await read()).toEqual(['audit']);
    });

    it('are sent if the run has ended', async () => {
      const { watch, outside, insert, read } = await open();
      const ended = latch();
      let late: Promise<unknown> | undefined;
      await watch(async () => void (late = ended.promise.then(() => outside(insert('late')))));
      ended.open();
      await late;
      expect(await read()).toEqual(['late']);
    });

    // Prisma sends the statements of one tick together, in the async context of the first.
    it.each([['a current', {}], ...(name === 'Prisma' ? [['an older', { Client: OlderClient }] as const] : [])])(
      'are not confused with those of a transaction in the same tick, on %s pg',
      async (_version, config) => {
        const { sql, watch, insert } = await open(config);
        const bothBegun = latch();
        let begun = 0;
        const handler = async (tx: unknown) => {
          if ((begun += 1) === 2) bothBegun.open();
          await bothBegun.promise;
          await sql.query(tx, insert('own'), []);
        };
        expect(await Promise.all([watch(handler), watch(handler)])).toEqual([[], []]);
      },
    );

    it('are not confused with the writes of others on a full pool', async () => {
      const { sql, store, watch, outside, insert, read } = await open();
      const handler = async (tx: unknown) => {
        await sql.query(tx, insert('own'), []);
        await outside('SELECT 1 AS one');
      };
      const writeElsewhere = async () => {
        for (let count = 0; count < 10; count += 1) await outside(insert('request'));
        await store.transaction((tx) => sql.query(tx, insert('request'), []));
      };
      const lanes = 5;
      const found: Error[] = [];
      const handle = async () => {
        for (let count = 0; count < 6; count += 1) found.push(...(await watch(handler)));
      };
      await Promise.all([...upTo(lanes).map(handle), ...upTo(5).map(writeElsewhere)]);
      expect([found, (await read()).length]).toEqual([[], lanes * 6 + 55]);
    });
  },
);

describe('a write through a second pool', () => {
  const onPool = ({ Pool }) => {
    const pool = new Pool({ connectionString: postgres.url, max: 1 });
    cleanUpAfterTest(() => pool.end());
    return pool;
  };
  const onWrapper = (copy) => {
    const pool = onPool(copy);
    return { connect: () => pool.connect() };
  };

  it.each<[string, (bundled, installed) => [unknown, pg.Pool]]>([
    ['both pools are on a bundled pg', (bundled) => [fromPg(onPool(bundled)), onPool(bundled)]],
    ['Knex and that pool are on a bundled pg', (bundled) => [fromKnex(createKnex(bundled)), onPool(bundled)]],
    ['that pool is on another copy of pg', (_bundled, installed) => [fromPg(onPool(pg)), onPool(installed)]],
    ['fromPg() has only a wrapper', (_bundled, installed) => [fromPg(onWrapper(installed)), onPool(installed)]],
  ])("is refused, unlike a route's, if %s", async (_name, create) => {
    const { table, insert, read } = await createTable();
    const [sql, other] = create(loadCopyOfPg(), loadCopyOfPg('/app/node_modules/orm/node_modules/pg/lib/index.js'));
    const store = new PostgresEventStore(sql, { schema: postgres.schema() });
    const inRoute = AsyncLocalStorage.snapshot();
    const handler = async () => {
      const connection = await other.connect();
      const route = inRoute(() => other.query(insert('route')));
      connection.release();
      await route;
      await other.query(insert('outside'));
    };
    const run = store.transaction((tx) => store.watchWrites(tx, handler, vi.fn()));
    await expect(run).rejects.toMatchObject({ code: 'STAN_OUTSIDE_WRITE', table });
    expect(await read()).toEqual(['route']);
  });
});

/** Without `installedAs`, the module cache does not list the copy, as in a bundle. */
function loadCopyOfPg(installedAs?: string): typeof pg {
  const require = createRequire(import.meta.url);
  const loaded = Object.entries(require.cache).filter(([path]) => /node_modules[\\/]pg(-pool)?[\\/]/.test(path));
  for (const [path] of loaded) Reflect.deleteProperty(require.cache, path);
  const copy = require('pg');
  const module = require.cache[require.resolve('pg')];
  Object.assign(require.cache, Object.fromEntries(loaded));
  if (installedAs === undefined) return copy;
  require.cache[installedAs] = module;
  cleanUpAfterTest(() => Reflect.deleteProperty(require.cache, installedAs));
  return copy;
}

function createKnex(driver: typeof pg) {
  const db = knex({ client: 'pg', connection: postgres.url, pool: { min: 0, max: 2 } });
  db.client.driver = driver;
  cleanUpAfterTest(() => db.destroy());
  return db;
}

describe('a handler on a pg pool', () => {
  const open = async (options = {}) => {
    const pool = createPool(postgres.url, { max: 4 });
    const store = new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema(), ...options });
    await store.prepare();
    const found: Error[] = [];
    const watch = (handler: () => PromiseLike<unknown>) =>
      store.transaction((tx) =>
        store.watchWrites(
          tx,
          async () => {
            await handler();
          },
          (refusal) => found.push(refusal),
        ),
      );
    return { pool, store, found, watch, ...(await createTable()) };
  };

  it("may start the store's own work", async () => {
    const { store, found, watch } = await open();
    const parked = new StanParked(store, 'orders');
    await watch(() => Promise.all([store.prune(0), parked.list(), parked.skip('ticket', 't1', 3)]));
    expect(found).toEqual([]);
  });

  it("may not write through another store's pool", async () => {
    const [{ watch, table, insert }, other] = [await open(), await open()];
    await expect(watch(() => other.pool.query(insert('other')))).rejects.toMatchObject({ table });
  });

  it.each<[string, (client: pg.PoolClient, text: string, procedure: string) => Promise<unknown>]>([
    ['a procedure', (client, _text, procedure) => client.query(`CALL ${procedure}()`)],
    ['a query object', (client, text) => once(client.query(new pg.Query(text)), 'end')],
    [
      'a query object with a callback',
      (client, text) => new Promise((resolve) => client.query(new pg.Query(text) as never, resolve)),
    ],
    ['a cursor', (client, text) => client.query(new Cursor(`${text} RETURNING name`)).read(1)],
  ])('may not write with %s', async (_name, send) => {
    const { pool, watch, table, insert, read } = await open();
    await pool.query(`CREATE PROCEDURE ${table}() LANGUAGE sql AS $$ ${insert('called')} $$`);
    for (const source of [pool, postgres.pool]) {
      const client = await source.connect();
      const run = watch(() => send(client, insert('sent'), table)).finally(() => client.release());
      await expect(run).rejects.toMatchObject({ code: 'STAN_OUTSIDE_WRITE', table });
    }
    expect(await read()).toEqual([]);
  });

  it('may read in a transaction that is READ ONLY or on another pool, but not write there', async () => {
    const { pool, watch, table, insert } = await open();
    await watch(() => drizzle(pool).transaction((tx) => tx.execute(`TABLE ${table}`), { accessMode: 'read only' }));
    for (const Client of [pg.Client, OlderClient]) {
      const other = drizzle(createPool(postgres.url, { max: 1, Client }));
      await watch(() => other.transaction((tx) => tx.execute(`TABLE ${table}`)));
      const run = watch(() => other.transaction((tx) => tx.execute(insert('nested'))));
      await expect(run).rejects.toMatchObject({ command: 'INSERT' });
    }
  });

  it.each([
    ['localhost', 'STAN_OUTSIDE_WRITE'],
    ['127.0.0.1', 'STAN_OUTSIDE_WRITE'],
    ['::1', 'STAN_OUTSIDE_WRITE'],
    ['127.0.0.2', undefined],
    ['db.example', undefined],
  ])('treats the host %s as its own only if both are names of the loopback', async (host, code) => {
    const { watch, insert } = await open();
    const client = await createPool(postgres.url).connect();
    // Renamed once it is connected, since Postgres listens on one address.
    client.host = host;
    const error = await watch(() => client.query(insert('other'))).catch((thrown: unknown) => thrown);
    client.release();
    expect(error?.code).toBe(code);
  });

  it('is advised to wrap a second transaction in allowOutsideWrites(), since outsideTables cannot help', async () => {
    const logs = await createTable();
    const { pool, watch } = await open({ outsideTables: [logs.table] });
    const save = () => drizzle(pool).transaction((tx) => tx.execute(logs.insert('saved')));
    const { message } = await watch(save).catch((thrown: unknown) => thrown);
    expect(message).toMatch(/BEGIN.*only reads, in allowOutsideWrites\(\)/);
    expect(message).not.toContain('outsideTables');
    await watch(() => allowOutsideWrites(save));
    expect(await logs.read()).toEqual(['saved']);
  });

  it('may write to another database', async () => {
    const [{ pool, watch }, name] = [await open(), postgres.schema()];
    await pool.query(`CREATE DATABASE ${name}`);
    const archive = createPool(Object.assign(new URL(postgres.url), { pathname: `/${name}` }).href);
    await archive.query('CREATE TABLE notes (name text)');
    await watch(() => archive.query("INSERT INTO notes VALUES ('event')"));
    expect((await archive.query('TABLE notes')).rowCount).toBe(1);
  });

  it("is not blamed for a route's write that waits for its connection of another pool", async () => {
    const [{ watch, insert, read }, other] = [await open(), createPool(postgres.url, { max: 1 })];
    const inRoute = AsyncLocalStorage.snapshot();
    await watch(async () => {
      const client = await other.connect();
      const route = inRoute(() => other.query(insert('route')));
      client.release();
      await route;
    });
    expect(await read()).toEqual(['route']);
  });

  it('may write to outsideTables, but to no other table in the same statement', async () => {
    const logs = await createTable();
    const { pool, watch, table, insert } = await open({ outsideTables: [logs.table] });
    await watch(() =>
      Promise.all([pool.query(logs.insert('own pool')), postgres.pool.query(logs.insert('other pool'))]),
    );
    const run = watch(() => pool.query(`WITH logged AS (${logs.insert('both')}) ${insert('both')}`));
    await expect(run).rejects.toMatchObject({ table, message: expect.stringMatching(/outsideTables.*async context/) });
    expect(await logs.read()).toEqual(['other pool', 'own pool']);
    await expect(open({ outsideTables: 'logs' })).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
  });

  it('may pass a lazy query to allowOutsideWrites()', async () => {
    const { pool, found, watch, insert, read } = await open();
    await watch(() => allowOutsideWrites(() => drizzle(pool).execute(insert('audit'))));
    expect([found, await read()]).toEqual([[], ['audit']]);
  });

  it('does not empty the pool if Drizzle keeps each connection whose BEGIN is refused', async () => {
    const { pool, watch } = await open();
    for (let run = 0; run < 5; run += 1)
      await expect(watch(() => drizzle(pool).transaction(async () => undefined))).rejects.toMatchObject({
        command: 'BEGIN',
      });
    await eventually(() => pool.idleCount === pool.totalCount);
  });
});

describe('the TransactionHost of a failed run', () => {
  /** `inRun` calls a function as a late branch of the run. `branch` is started by the handler, which does not await it. */
  const failOnce = async ({ knowsPool = true, branch = (_host): unknown => undefined } = {}) => {
    const [dataSource, { insert, read }] = [await createDataSource(postgres.url), await createTable()];
    const host = await createHost(dataSource);
    const query = knowsPool ? fromTypeOrm(dataSource).query : (tx, text, values) => tx.query(text, values);
    const store = new PostgresEventStore(fromTransactionHost(host, query), { schema: postgres.schema() });
    let inRun!: ReturnType<typeof AsyncLocalStorage.snapshot>;
    let branched: unknown;
    const method = async () => {
      inRun = AsyncLocalStorage.snapshot();
      branched = branch(host);
      throw new Error('the fraud service is down');
    };
    const run = store.transaction((tx) => store.watchWrites(tx, () => methodWrappers.get(tx)!(method), vi.fn()));
    await expect(run).rejects.toThrow('the fraud service is down');
    const write = (name: string) => host.tx.query(insert(name));
    return { dataSource, host, store, inRun, branched, write, insert, read };
  };
  const refusal = { code: 'STAN_OUTSIDE_WRITE', command: 'INSERT' };
  const select = (host) => host.tx.query('SELECT 1 AS one');

  it('lets a late branch read, and refuses its writes', async () => {
    const { host, store, inRun, write, read } = await failOnce();
    expect(await inRun(() => select(host))).toEqual([{ one: 1 }]);
    await expect(inRun(() => write('direct'))).rejects.toMatchObject(refusal);
    for (const propagation of [Propagation.Required, Propagation.Supports, Propagation.Mandatory]) {
      const transactional = (work) => inRun(() => host.withTransaction(propagation, work));
      expect(await transactional(() => select(host))).toEqual([{ one: 1 }]);
      await expect(transactional(() => write(propagation))).rejects.toMatchObject(refusal);
    }
    await expect(inRun(() => store.transaction(() => write('store')))).rejects.toThrow(/released/);
    expect(await read()).toEqual([]);
  });

  it('refuses a late write inside a function, which the text does not show', async () => {
    const { dataSource, host, inRun, insert, read } = await failOnce();
    const book = postgres.schema();
    await dataSource.query(`CREATE FUNCTION ${book}() RETURNS void LANGUAGE sql AS $$ ${insert('booked')} $$`);
    const send = (text: string) => host.tx.query(text);
    for (const [command, text] of [
      ['SELECT', `/* ledger */ select ${book}()`],
      ['WITH', `WITH booked AS (SELECT ${book}()) TABLE booked`],
      ['DO', `DO $$ BEGIN ${insert('block')}; END $$`],
    ] as const)
      await expect(inRun(() => send(text))).rejects.toMatchObject({ ...refusal, command });
    await expect(inRun(() => send('SELECT 1 / 0'))).rejects.toMatchObject({ code: '22012' });
    expect(await read()).toEqual([]);

    await inRun(() => host.withoutTransaction(() => send(`SELECT ${book}()`)));
    await inRun(() => allowOutsideWrites(() => send(`SELECT ${book}()`)));
    expect(await read()).toEqual(['booked', 'booked']);
  });

  it('lets a branch read during the rollback', async () => {
    const { branched } = await failOnce({
      branch: (host) => new Promise((resolve) => setImmediate(() => resolve(select(host)))),
    });
    expect(await branched).toEqual([{ one: 1 }]);
  });

  it('lets a late branch read if it has joined the transaction before', async () => {
    const failed = latch();
    const branch = (host) => host.withTransaction(() => failed.promise.then(() => select(host)));
    const { branched } = await failOnce({ branch });
    failed.open();
    expect(await branched).toEqual([{ one: 1 }]);
  });

  it('watches all branches for 30 s, but only once one has asked for the transaction', async () => {
    const { dataSource, host, inRun, write, insert, read } = await failOnce();
    await inRun(() => dataSource.query(insert('before')));
    const manager = inRun(() => host.tx);
    await expect(inRun(() => manager.query(insert('passed on')))).rejects.toMatchObject(refusal);

    const now = performance.now.bind(performance);
    const later = vi.spyOn(performance, 'now').mockImplementation(() => now() + 30_000);
    await inRun(() => write('later')).finally(() => later.mockRestore());
    expect(await read()).toEqual(['before', 'later']);
  });

  it('stores the writes in withoutTransaction(), even if the running handler has called it', async () => {
    const audit = Promise.withResolvers<string>();
    const branch = (host) => host.withoutTransaction(() => audit.promise.then((text) => host.tx.query(text)));
    const { host, store, inRun, branched, write, insert, read } = await failOnce({ branch });
    await inRun(() => select(host));
    audit.resolve(insert('early'));
    await branched;
    await inRun(() => host.withoutTransaction(() => write('late')));
    await inRun(() => host.withoutTransaction(() => store.transaction(() => write('store'))));
    expect(await read()).toEqual(['early', 'late', 'store']);
  });

  it('stores the writes in allowOutsideWrites(), where a transaction is a new one', async () => {
    const { host, inRun, write, read } = await failOnce();
    await inRun(() => allowOutsideWrites(() => write('audit')));
    const failing = () => write('rolled back').then(() => Promise.reject(new Error('its second step fails')));
    await expect(inRun(() => allowOutsideWrites(() => host.withTransaction(failing)))).rejects.toThrow('second step');
    expect(await read()).toEqual(['audit']);
  });

  it('keeps the rolled-back transaction if the store does not know the pool', async () => {
    const { host, inRun, write, read } = await failOnce({ knowsPool: false });
    await expect(inRun(() => write('direct'))).rejects.toThrow(/released/);
    await expect(inRun(() => host.withTransaction(() => write('joined')))).rejects.toThrow(/released/);
    expect(await read()).toEqual([]);
  });
});

// These depend on a private field of Prisma.
describe.each([
  ['fromPrisma()', (prisma, pool) => fromPrisma(prisma, { pool })],
  ['fromPrisma() of an extended client', (prisma, pool) => fromPrisma(prisma.$extends({}), { pool })],
  [
    'fromTransactionHost()',
    (prisma, pool) => {
      const current = new AsyncLocalStorage({ defaultValue: prisma });
      const host = {
        get tx() {
          return current.getStore();
        },
        withTransaction: (work) => prisma.$transaction((tx) => current.run(tx, work)),
      };
      return fromTransactionHost(host, (tx, text, values) => tx.$queryRawUnsafe(text, ...values), { pool });
    },
  ],
])("Prisma's batches of one tick, with %s", (_name, createAdapter) => {
  const open = async () => {
    const [pool, { insert, read }] = [createPool(postgres.url), await createTable()];
    const prisma = createPrismaClient(pool);
    const store = new PostgresEventStore(createAdapter(prisma, pool), { schema: postgres.schema() });
    await store.prepare();
    const watch = (handler: (tx) => Promise<unknown>) =>
      store.transaction((tx) => store.watchWrites(tx, () => handler(tx), vi.fn()));
    const write = (db, name: string) => db.$executeRawUnsafe(insert(name));
    const sendBatch = (name: string) => prisma.$transaction([write(prisma, name), write(prisma, name)]);
    return { watch, write, sendBatch, read, inRoute: AsyncLocalStorage.snapshot() };
  };

  it("store a route's writes if a handler is the first caller", async () => {
    const { watch, write, sendBatch, read, inRoute } = await open();
    await watch(async (tx) => {
      const own = write(tx, 'own').then();
      await Promise.all([own, inRoute(() => sendBatch('route'))]);
    });
    expect(await read()).toEqual(['own', 'route', 'route']);
  });

  it("refuse a handler's outside writes if a route is the first caller", async () => {
    const { watch, sendBatch, read, inRoute } = await open();
    const run = watch(() => Promise.allSettled([inRoute(() => sendBatch('route')), sendBatch('outside')]));
    await expect(run).rejects.toMatchObject({ code: 'STAN_OUTSIDE_WRITE', command: 'BEGIN' });
    expect(await read()).toEqual(['route', 'route']);
  });
});

contract('a service', (t) => {
  const inbox = { id: 'header' } as const;
  const start = async (store: PostgresEventStore, controller, subject: string, events: number) => {
    const options = { service: fresh('orders'), store };
    const { app, log } = await startServiceApp(t.broker, { options, controllers: [controller] });
    const errors: unknown[] = [];
    app.get(ServerStan).on('handlerError', ({ error }) => errors.push(error));
    const client = await t.client();
    for (const id of upTo(events)) await client.emitAsync(subject, {}, { id: String(id) });
    return { errors, getWarnings: () => log.filter(({ level }) => level === 'warn').map(({ text }) => text) };
  };

  it.each(['handler', 'batch'])('fails a %s that writes outside of its transaction', async (kind) => {
    const [pool, subject, { insert, read }] = [createPool(postgres.url), fresh('paid'), await createTable()];
    const write = () => pool.query(insert('secret'));
    const batch = new StanBatch((items) => Promise.all(items.map(write)), { inbox });
    @Controller()
    class Payments {
      @StanEventPattern(subject, kind === 'handler' ? { inbox } : {})
      paid(@Payload() data: object, @Ctx() context: StanContext) {
        return kind === 'handler' ? write() : batch.add(data, context);
      }
    }
    const store = new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema() });
    const { errors } = await start(store, Payments, subject, 1);
    await t.eventually(() => errors.length > 0);
    expect(String(errors[0])).toMatch(/Payments\.paid.*INSERT/);
    expect(await read()).toEqual([]);
  });

  it.each([
    [
      'rethrows the error',
      (error: Error, write: Promise<unknown>) => write.catch(() => undefined).then(() => error),
      'no order 7',
    ],
    ['fails with the refusal', (error: Error, write: Promise<unknown>) => write.then(() => error), 'no order 7'],
    ['masks the error', (_error: Error, write: Promise<unknown>) => write.catch(() => new Error('masked')), 'masked'],
  ])('logs the refused write of an exception filter that %s', async (_name, replace, expected) => {
    const [pool, subject, { table, insert }] = [createPool(postgres.url), fresh('paid'), await createTable()];
    const filter = {
      catch: (error: Error) => replace(error, pool.query(insert('error'))).then((next) => throwError(() => next)),
    };
    @Controller()
    class Payments {
      @StanEventPattern(subject, { inbox })
      @UseFilters(filter)
      paid() {
        throw new NonRetriableException('no order 7');
      }
    }
    const store = new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema() });
    const { errors, getWarnings } = await start(store, Payments, subject, 1);
    await t.eventually(() => errors.length > 0);
    expect(errors[0]).toMatchObject({ message: expected });
    expect(getWarnings()).toContainEqual(expect.stringContaining(`INSERT on ${table}`));
  });

  it.each([
    ['its own context', []],
    ['the empty context of ClsGuard', [UseGuards(new ClsGuard({}))]],
  ])('lets a failed run read in %s, and logs its first refused write, which nothing awaits', async (_name, guards) => {
    const [dataSource, subject, { table, insert, read }] = [
      await createDataSource(postgres.url),
      fresh('paid'),
      await createTable(),
    ];
    const host = await createHost(dataSource);
    let inRun!: ReturnType<typeof AsyncLocalStorage.snapshot>;
    const paid = async () => {
      inRun = AsyncLocalStorage.snapshot();
      await dataSource.query(`DELETE FROM ${table}`);
    };
    const sql = fromTransactionHost(host, fromTypeOrm(dataSource).query);
    const store = new PostgresEventStore(sql, { schema: postgres.schema() });
    const { errors, getWarnings } = await start(store, listenerFor(subject, { inbox }, paid, guards), subject, 1);
    await eventually(() => errors.length > 0);
    const [crashes, settled] = [collectCrashes(), latch()];
    inRun(() => void host.tx.query(insert('unawaited')).finally(() => settled.open()));
    await settled.promise;
    await expect(inRun(() => host.tx.query(insert('second')))).rejects.toThrow();
    expect(await inRun(() => host.tx.query('SELECT 1 AS one'))).toEqual([{ one: 1 }]);
    expect(getWarnings().filter((text) => text.includes(`INSERT on ${table}`))).toEqual([
      expect.stringContaining('After its run had failed'),
    ]);
    expect([crashes, await read()]).toEqual([[], []]);
  });

  it.each([
    ['interceptor', () => UseInterceptors(new ClsInterceptor({}))],
    ['guard', () => UseGuards(new ClsGuard({}))],
  ])('gives a TransactionHost its transaction back after the %s of nestjs-cls', async (_name, mount) => {
    const [dataSource, subject, { insert, read }] = [
      await createDataSource(postgres.url),
      fresh('paid'),
      await createTable(),
    ];
    const host = await createHost(dataSource);
    let runs = 0;
    @Controller()
    class Payments {
      @StanEventPattern(subject, { inbox, retry: { attempts: 2, delayMs: 0 } })
      @mount()
      async paid() {
        runs += 1;
        await host.tx.query(insert(`direct ${runs}`));
        await injectedTransactions.get(host)!.query(insert(`injected ${runs}`));
        await host.withTransaction(() => host.tx.query(insert(`joined ${runs}`)));
        await allowOutsideWrites(() => host.withoutTransaction(() => host.tx.query(insert(`audit ${runs}`))));
        if (runs === 1) throw new Error('the first run fails');
      }
    }
    const sql = fromTransactionHost(host, fromTypeOrm(dataSource).query);
    await start(new PostgresEventStore(sql, { schema: postgres.schema() }), Payments, subject, 1);
    await eventually(async () => (await read()).includes('direct 2'));
    await eventually(async () =>
      expect(await read()).toEqual(['audit 1', 'audit 2', 'direct 2', 'injected 2', 'joined 2']),
    );
    expect(host.tx).toBe(dataSource.manager);
  });

  it.each(['guard', 'interceptor'])(
    'fails the run if a later %s writes through a host that nestjs-cls has emptied',
    async (kind) => {
      const [dataSource, subject, { insert, read }] = [
        await createDataSource(postgres.url),
        fresh('paid'),
        await createTable(),
      ];
      const host = await createHost(dataSource);
      const write = () => host.tx.query(insert(kind));
      const mount =
        kind === 'guard'
          ? UseGuards(new ClsGuard({}), { canActivate: () => write().then(() => true) })
          : UseInterceptors(new ClsInterceptor({}), {
              intercept: (_context, next) => write().then(() => next.handle()),
            });
      @Controller()
      class Payments {
        @StanEventPattern(subject, { inbox })
        @mount
        paid() {}
      }
      const sql = fromTransactionHost(host, fromTypeOrm(dataSource).query);
      const { errors } = await start(new PostgresEventStore(sql, { schema: postgres.schema() }), Payments, subject, 1);
      await eventually(() => errors.length > 0);
      expect(errors[0]).toMatchObject({ code: 'STAN_OUTSIDE_WRITE', handler: 'Payments.paid' });
      expect(await read()).toEqual([]);
    },
  );

  it('fails its start with Prisma without pool, if a handler has inbox', async () => {
    vi.stubEnv('NODE_ENV', 'production');
    cleanUpAfterTest(() => vi.unstubAllEnvs());
    const store = new PostgresEventStore(await adapters['Prisma without pool'](postgres.url), {
      schema: postgres.schema(),
    });
    const [plain, gated] = [{}, { inbox }].map((options) => listenerFor(fresh('paid'), options, () => undefined));
    await start(store, plain, fresh('paid'), 0);
    await expect(start(store, gated, fresh('paid'), 0)).rejects.toThrow(/fromPrisma\(prisma, { pool }\)/);
  });
});
