import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import type pg from 'pg';
import { describe, expect, it } from 'vitest';
import { usePostgres } from '../support/postgres/use-postgres.js';

describe('the periodic statements on Postgres', () => {
  const postgres = usePostgres();

  /** Returns a store that counts the rows which its statements read, or discard in a join. */
  async function createCountingStore() {
    const [schema, sql, reads] = [postgres.schema(), fromPg<pg.PoolClient>(postgres.pool), { count: 0 }];
    await new PostgresEventStore(sql, { schema }).prepare();
    for (const table of ['inbox', 'versions', 'parked'])
      await postgres.pool.query(`ALTER TABLE ${schema}.${table} SET (autovacuum_enabled = false)`);
    const countReads = (node): void => {
      const scanned = 'Relation Name' in node ? node['Actual Rows'] + (node['Rows Removed by Filter'] ?? 0) : 0;
      reads.count += (scanned + (node['Rows Removed by Join Filter'] ?? 0)) * node['Actual Loops'];
      node.Plans?.forEach(countReads);
    };
    const query = async (tx: pg.PoolClient, text: string, values: readonly unknown[]) => {
      if (text.startsWith('SET ')) return sql.query(tx, text, values);
      await tx.query('SAVEPOINT explained');
      const { rows } = await tx.query(`EXPLAIN (ANALYZE, TIMING off, FORMAT JSON) ${text}`, [...values]);
      await tx.query('ROLLBACK TO explained');
      if (text.includes(schema)) countReads(rows[0]['QUERY PLAN'][0].Plan);
      return sql.query(tx, text, values);
    };
    return { schema, reads, store: new PostgresEventStore({ ...sql, query }, { schema }) };
  }

  it('prune() reads only the expired ids if the statistics still count deleted ones', async () => {
    const { schema, reads, store } = await createCountingStore();
    await postgres.pool.query(`
      INSERT INTO ${schema}.inbox SELECT 'orders', n, (n + 20000) % 30000 FROM generate_series(1, 30000) AS n;
      ANALYZE ${schema}.inbox;
      DELETE FROM ${schema}.inbox WHERE handled_at < 20000`);
    expect(await store.prune(20_042, ['orders'])).toBe(42);
    expect(reads.count).toBeLessThan(200);
  });

  it('pruning does not keep reading the old ids of a service that keeps them', async () => {
    const { schema, reads, store } = await createCountingStore();
    await postgres.pool.query(`
      INSERT INTO ${schema}.inbox SELECT 'billing', n, n FROM generate_series(1, 20000) AS n;
      INSERT INTO ${schema}.inbox SELECT 'orders', n, ${Date.now()} FROM generate_series(1, 20000) AS n;
      ANALYZE ${schema}.inbox`);
    const prune = () => store.prune(Date.now() - 86_400_000, ['orders']);
    await prune();
    reads.count = 0;
    expect([await prune(), await store.pruneRuns(Date.now(), ['orders#runs'])]).toEqual([0, 0]);
    expect(reads.count).toBeLessThan(200);
  });

  it.each([
    [1, 'missing'],
    [1, 'current'],
    [500, 'missing'],
    [500, 'current'],
  ])('gaps() reads each parked event a few times, with %i entities and %s statistics', async (entities, statistics) => {
    const { schema, reads, store } = await createCountingStore();
    await postgres.pool.query(`
      INSERT INTO ${schema}.versions SELECT 'orders', 'ticket', n, 0 FROM generate_series(0, 5000) AS n;
      INSERT INTO ${schema}.parked
        SELECT 'orders', 'ticket', n % ${entities}, n + 1, 'handler', 'subject', n, n, '', '', n
          FROM generate_series(1, 500) AS n`);
    if (statistics === 'current') await postgres.pool.query(`ANALYZE ${schema}.versions, ${schema}.parked`);
    const gaps = await store.gaps(['orders'], 500);
    expect(gaps).toHaveLength(entities);
    expect(gaps[0]).toMatchObject({ expected: 1, parked: 500 / entities, sinceMs: 1 });
    expect(reads.count).toBeLessThan(2_000);
  });
});
