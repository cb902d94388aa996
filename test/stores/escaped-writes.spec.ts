// @module-tag slow
import { Controller, UseGuards, UseInterceptors } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClsGuard, ClsInterceptor } from 'nestjs-cls';
import { StanBatch, StanEventPattern } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { PostgresEventStore, fromPg, fromTransactionHost, fromTypeOrm } from 'nestjs-stan/postgres';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createLibraries } from '../support/postgres/adapters.js';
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

describe.each(Object.entries({ ...adapters, 'TransactionHost over Drizzle': hosts['TransactionHost over Drizzle'] }))(
  'escaped writes with %s',
  (name, create) => {
    const open = async (config: pg.PoolConfig = {}) => {
      const sql = await create(postgres.url, { max: 4, ...config });
      const store = new PostgresEventStore(sql, { schema: postgres.schema() });
      await store.prepare();
      const watch = async (handler: (tx: unknown) => Promise<unknown>): Promise<string[]> => {
        const found: string[] = [];
        const run = (tx: unknown) => () => handler(tx).then(() => undefined);
        await store.transaction((tx) => store.watchWrites(tx, run(tx), (write) => found.push(write)));
        return found;
      };
      const outside = (text: string) => queryOutside(sql, text);
      return { sql, store, watch, outside, ...(await createTable()) };
    };

    it('are reported with their command and table', async () => {
      const { sql, store, watch, outside, table, insert } = await open();
      const expected = (command: string) => (name === 'Prisma without pool' ? [] : [`${command} on ${table}`]);
      expect(await watch(() => outside(insert('secret')))).toEqual(expected('INSERT'));
      expect(await watch(() => outside(`DELETE FROM ${table}`))).toEqual(expected('DELETE'));
      const nested = await watch(() => store.transaction((tx) => sql.query(tx, `UPDATE ${table} SET name = 'a'`, [])));
      // A host joins the open transaction.
      expect(nested).toEqual(name.startsWith('TransactionHost') ? [] : expected('UPDATE'));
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
      // Without the pool, the store keeps no connection free for the reads of further handlers.
      const lanes = name.endsWith('without pool') ? 1 : 5;
      const found: string[] = [];
      const handle = async () => {
        for (let count = 0; count < 6; count += 1) found.push(...(await watch(handler)));
      };
      await Promise.all([...upTo(lanes).map(handle), ...upTo(5).map(writeElsewhere)]);
      expect([found, (await read()).length]).toEqual([[], lanes * 6 + 55]);
    });
  },
);

it("the store's background work is no escaped write, even if a handler has started it", async () => {
  const store = new PostgresEventStore(fromPg<pg.PoolClient>(createPool(postgres.url)), { schema: postgres.schema() });
  await store.prepare();
  const found: string[] = [];
  const handler = () => store.prune(0).then(() => undefined);
  await store.transaction((tx) => store.watchWrites(tx, handler, (write) => found.push(write)));
  expect(found).toEqual([]);
});

contract('a service', (t) => {
  const inbox = { id: 'header' } as const;
  const start = async (store: PostgresEventStore, controller, subject: string, events: number) => {
    const options = { service: fresh('orders'), store };
    const { log } = await startServiceApp(t.broker, { options, controllers: [controller] });
    const client = await t.client();
    for (const id of upTo(events)) await client.emitAsync(subject, {}, { id: String(id) });
    return () => log.filter(({ level }) => level === 'warn').map(({ text }) => text);
  };

  it.each(['handler', 'batch'])('warns once about a %s that writes outside of its transaction', async (kind) => {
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
    const getWarnings = await start(store, Payments, subject, 3);
    await t.eventually(async () => (await read()).length === 3);
    expect(getWarnings()).toEqual([expect.stringMatching(/Payments\.paid.*INSERT/)]);
    expect(getWarnings().join()).not.toContain('secret');
  });

  it('warns once for each of the first ten tables that a handler writes outside of its transaction', async () => {
    const [pool, subject] = [createPool(postgres.url), fresh('paid')];
    const tables = await Promise.all(upTo(11).map(createTable));
    let runs = 0;
    @Controller()
    class Payments {
      @StanEventPattern(subject, { inbox, concurrency: 1 })
      async paid() {
        for (const { table, insert } of runs === 0 ? tables.slice(0, 1) : tables) {
          await pool.query(insert('a'));
          await pool.query(`DELETE FROM ${table}`);
        }
        runs += 1;
      }
    }
    const store = new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema() });
    const getWarnings = await start(store, Payments, subject, 2);
    await t.eventually(() => runs === 2);
    expect(getWarnings()).toEqual(
      tables.slice(0, 10).map(({ table }) => expect.stringContaining(`INSERT on ${table}`)),
    );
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
        await host.withoutTransaction(() => host.tx.query(insert(`audit ${runs}`)));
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
    'warns if a later %s writes through a host that nestjs-cls has emptied',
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
      const getWarnings = await start(new PostgresEventStore(sql, { schema: postgres.schema() }), Payments, subject, 1);
      await eventually(async () => (await read()).length === 1);
      await eventually(() => expect(getWarnings()).toEqual([expect.stringMatching(/Payments\.paid.*INSERT/)]));
    },
  );
});
