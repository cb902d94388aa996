// @module-tag slow
// @module-tag starts-first
import { durableQueue, StanBatch, StanOutbox } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { fromPg, fromTypeOrm, PostgresEventStore } from 'nestjs-stan/postgres';
import { DataSource } from 'typeorm';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { startServiceApp } from '../support/service-app.js';

const postgres = usePostgres();
const { adapters, createPool } = createLibraries(cleanUpAfterTest);

const levels = ['read committed', 'repeatable read', 'serializable'];
const atLevel = (level: string) => ({ options: `-c default_transaction_isolation=${level.replace(' ', '\\ ')}` });
const inbox = { id: 'header' } as const;
const timeout = { timeoutMs: 50_000 };

contract("the app's isolation level", (t) => {
  /** A service whose handlers read a balance, add to it and save it, which needs a row lock at READ COMMITTED. */
  async function start(adapter: string, level: string) {
    const sql = await adapters[adapter](postgres.url, atLevel(level));
    const [schema, prefix] = [postgres.schema(), fresh('bank')];
    await postgres.pool.query(`
      CREATE TABLE ${schema}_accounts AS SELECT 0 AS balance;
      CREATE TABLE ${schema}_applied (position serial, name text, level text)`);
    const lock = level === 'read committed' ? 'FOR UPDATE' : '';
    const apply = async (tx: unknown, name: string) => {
      const [{ balance }] = await sql.query(tx, `SELECT balance FROM ${schema}_accounts ${lock}`, []);
      await sql.query(tx, `UPDATE ${schema}_accounts SET balance = $1 RETURNING 1 AS one`, [Number(balance) + 1]);
      const values = "$1, current_setting('transaction_isolation')";
      await sql.query(tx, `INSERT INTO ${schema}_applied (name, level) VALUES (${values}) RETURNING name`, [name]);
      await service.app.get(StanOutbox).add(tx, `${prefix}.applied`, { name }, { key: 'account' });
    };
    const handle = ({ name }, context: StanContext) => apply(context.getTransaction(), name);
    const write = async (names: string[], tx: unknown) => {
      for (const name of names) await apply(tx, name);
    };
    const batch = new StanBatch(write, { inbox, size: 3 });
    const version = { stream: 'account', key: ({ id }) => id, version: ({ version }) => version, waitMs: 0 };
    const [published, failures] = [new Set<string>(), [] as unknown[]];
    const service = await startServiceApp(t.broker, {
      options: { service: prefix, store: new PostgresEventStore(sql, { schema, sweepMs: 100 }), outbox: true },
      controllers: [
        listenerFor(`${prefix}.inbox`, { inbox }, handle),
        listenerFor(`${prefix}.version`, { version }, handle),
        listenerFor(`${prefix}.batch`, {}, ({ name }, context) => batch.add(name, context)),
        listenerFor(`${prefix}.applied`, durableQueue('audit'), ({ name }) => void published.add(name)),
      ],
    });
    service.server.on('handlerError', ({ error }) => failures.push(error));
    /** Resolves with the names in the order of their commits, once each event has taken effect. */
    const run = async (subject: string, events: { name: string }[]) => {
      const before = published.size;
      await Promise.all(
        events.map((event) => service.client.emitAsync(`${prefix}.${subject}`, event, { id: event.name })),
      );
      await t.eventually(() => published.size === before + events.length || failures.length > 0, timeout);
      expect(failures).toEqual([]);
      const { rows } = await postgres.pool.query(`SELECT name, level FROM ${schema}_applied ORDER BY position`);
      expect(rows).toEqual([...published].map((name) => ({ name, level })));
      expect((await postgres.pool.query(`TABLE ${schema}_accounts`)).rows).toEqual([{ balance: published.size }]);
      return [...published].slice(before);
    };
    return { run };
  }

  const payments = (kind: string, count: number) => upTo(count).map((index) => ({ name: `${kind}${index}` }));

  describe.each(levels)('%s', (level) => {
    it.each(Object.keys(adapters))(
      'holds for inbox, parked versions, batches and the outbox with %s',
      async (adapter) => {
        const { run } = await start(adapter, level);
        await run('inbox', payments('payment', 6));
        await run('batch', payments('item', 6));
        const versions = [2, 1, 0].flatMap((version) => ['a', 'b'].map((id) => ({ id, version, name: id + version })));
        const applied = await run('version', versions);
        expect(applied.toSorted((one, other) => one[0].localeCompare(other[0])).join()).toBe('a0,a1,a2,b0,b1,b2');
      },
    );
  });

  it('fails no event of a backlog for one row at SERIALIZABLE', async () => {
    const { run } = await start('pg', 'serializable');
    await run('inbox', payments('payment', 300));
  });
});

it("runs a transaction at the level of TypeORM's DataSource", async () => {
  const db = await new DataSource({ type: 'postgres', url: postgres.url, isolationLevel: 'SERIALIZABLE' }).initialize();
  cleanUpAfterTest(() => db.destroy());
  const store = new PostgresEventStore(fromTypeOrm(db), { schema: postgres.schema() });
  await store.prepare();
  const [row] = await store.transaction((tx) => tx.query('SHOW transaction_isolation'));
  expect(row.transaction_isolation).toBe('serializable');
});

it('creates the tables once if several instances start together at SERIALIZABLE', async () => {
  const schema = postgres.schema();
  const stores = upTo(4).map(
    () => new PostgresEventStore(fromPg(createPool(postgres.url, atLevel('serializable'))), { schema }),
  );
  await expect(Promise.all(stores.map((store) => store.prepare()))).resolves.toHaveLength(4);
});
