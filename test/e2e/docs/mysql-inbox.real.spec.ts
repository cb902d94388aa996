// @module-tag long
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createPool } from 'mysql2/promise';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { findMysqld, startMysql } from '../../support/mysql/start-mysql.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { latch } from '../../support/wait.js';
import { root, writePageFiles } from './page-files.js';

const path = 'docs/recipes/mysql-inbox.md';
const mysqld = findMysqld();
const reason = 'needs npm run server:install -- --mysql';
if (mysqld === undefined && process.env['CI'] === 'true') throw new Error(`${path} ${reason}`);

// The page's files read the URL when they are imported, which is before any hook.
const mysql = mysqld === undefined ? undefined : await startMysql(mysqld);
afterAll(() => mysql?.stop());
const folder = await writePageFiles('mysql-inbox', await readFile(join(root, path), 'utf8'));

describe.skipIf(mysql === undefined)(`${path} (${reason})`, async () => {
  vi.stubEnv('DATABASE_URL', mysql?.url ?? 'mysql://127.0.0.1');
  vi.stubEnv('TEST_DATABASE_URL', process.env['DATABASE_URL']);
  const { AppModule, pool } = await import(join(folder, 'app.module.ts'));
  const { MysqlInbox } = await import(join(folder, 'mysql-inbox.ts'));
  const store = new MysqlInbox(pool, 10);
  const add = (tx, id = 'A') => tx.query('UPDATE orders SET paid = paid + 20 WHERE id = ?', [id]);
  const readPaid = async () => (await pool.query('SELECT paid FROM orders ORDER BY id'))[0].map(({ paid }) => paid);

  beforeAll(() => store.prepare());
  beforeEach(async () => {
    await pool.query('DROP TABLE IF EXISTS orders');
    await pool.query('CREATE TABLE orders (id varchar(20) PRIMARY KEY, paid int NOT NULL DEFAULT 0)');
    await pool.query(`INSERT INTO orders (id) VALUES ('A'), ('B')`);
  });
  afterAll(async () => {
    vi.unstubAllEnvs();
    await pool.end();
  });

  describe('its own test', async () => {
    await import(join(folder, 'mysql-inbox.spec.ts'));
  });

  it('books each of 50 payments once, although each is published twice to two instances', async () => {
    const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 60_000 });
    cleanUpAfterTest(() => harness.close());
    await harness.addApp({ module: AppModule });
    const ids = Array.from({ length: 100 }, (_, index) => `payment-${index >> 1}`);
    await Promise.all(ids.map((id) => harness.emit('payment:received', { orderId: 'A', amount: 20 }, { id })));
    await harness.acked('payment:received', undefined, { times: 100 });

    expect(await readPaid()).toEqual([1_000, 0]);
  });

  it.for([[null], [19.5]])('dead-letters a payment of %s, and books the corrected event', async ([amount]) => {
    const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 60_000 });
    cleanUpAfterTest(() => harness.close());
    for (const [index, value] of [amount, 1_950].entries()) {
      await harness.emit('payment:received', { orderId: 'A', amount: value }, { id: `corrected-${amount}` });
      await harness.acked('payment:received', undefined, { times: index + 1 });
    }

    expect(await readPaid()).toEqual([1_950, 0]);
    expect(harness.facts('emitted', 'orders:dead')).toHaveLength(1);
  });

  it.for(['COMMIT', 'ROLLBACK', 'TRUNCATE stan_inbox'])('refuses a %s in the transaction', async (statement) => {
    const work = async (tx) => {
      await add(tx);
      await tx.query(statement);
    };
    await expect(store.transaction(work)).rejects.toMatchObject({ code: 'ER_XAER_RMFAIL' });
    expect(await readPaid()).toEqual([0, 0]);
  });

  it('refuses a statement after the work has ended', async () => {
    const tx = await store.transaction(async (open) => open);
    await expect(add(tx)).rejects.toThrow(/has ended/);
    expect(await readPaid()).toEqual([0, 0]);
  });

  it('commits nothing after a deadlock that the work has caught, and calls that a conflict', async () => {
    const isLocked = { A: latch(), B: latch() };
    const errors = [];
    const transfer = (first, second) =>
      store.transaction(async (tx) => {
        await add(tx, first);
        isLocked[first].open();
        await isLocked[second].wait();
        await add(tx, second).catch((error) => errors.push(error) && add(tx, second));
      });
    const results = await Promise.allSettled([transfer('A', 'B'), transfer('B', 'A')]);

    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(errors.map((error) => store.isConflict(error))).toEqual([true]);
    expect(await readPaid()).toEqual([20, 20]);
  });

  it('commits nothing after a statement has got no response, even if the work catches that, and recovers', async () => {
    const url = new URL(mysql.url);
    const proxy = await startTcpProxy(() => Number(url.port));
    const proxied = createPool({ uri: Object.assign(new URL(url), { port: proxy.port }).href, connectionLimit: 1 });
    cleanUpAfterTest(() => proxied.end());
    const remote = new MysqlInbox(proxied, 1);
    const errors = [];
    const work = async (tx) => {
      await add(tx);
      proxy.swallow('toClient');
      vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
      const statement = add(tx, 'B').catch((error) => errors.push(error));
      vi.advanceTimersByTime(20_000).useRealTimers();
      await statement;
    };
    await expect(remote.transaction(work)).rejects.toThrow(/closed/);
    expect(errors).toMatchObject([{ name: 'TimeoutError' }]);

    proxy.restore();
    await remote.transaction(add);
    expect(await readPaid()).toEqual([20, 0]);
  });

  it.for([
    ['a table', ['LOCK TABLES orders READ LOCAL']],
    ['a row', ['BEGIN', 'SELECT * FROM orders FOR UPDATE']],
  ])('times out without leaving a waiting session while %s is locked', async ([, statements]) => {
    const backup = await pool.getConnection();
    cleanUpAfterTest(() => backup.destroy());
    for (const statement of statements) await backup.query(statement);
    // The server's limit is then 1 s. The client's timer is stopped, so that a slow machine cannot let it win.
    const impatient = new MysqlInbox(pool, 10, 2_000);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    cleanUpAfterTest(() => void vi.useRealTimers());
    const work = async (tx) => {
      const [limits] = await tx.query('SELECT @@lock_wait_timeout AS tables, @@innodb_lock_wait_timeout AS records');
      expect(limits).toEqual([{ tables: 1, records: 1 }]);
      await add(tx);
    };
    await expect(impatient.transaction(work)).rejects.toMatchObject({ name: 'TimeoutError' });

    const [sessions] = await backup.query('SHOW PROCESSLIST');
    expect(sessions.filter(({ Info, State }) => Info?.startsWith('UPDATE') && /lock|updating/.test(State))).toEqual([]);
  });

  it('rejects an id that the column would cut off', async () => {
    const record = store.transaction((tx) => store.recordInbox(tx, 'orders', 'x'.repeat(1_401), Date.now()));
    await expect(record).rejects.toThrow(/too long/);
  });
});
