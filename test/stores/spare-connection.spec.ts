import { allowOutsideWrites, durableQueue } from 'nestjs-stan';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { StanTestHarness } from 'nestjs-stan/testing';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor, upTo } from '../support/contract.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { moduleOf } from '../support/stan-app.js';
import { eventually, latch } from '../support/wait.js';

const postgres = usePostgres();
const patient = { timeoutMs: 30_000 };

// The two calls differ only in their async context, and each deadlocks if it is treated like the other.
describe('store.transaction() while handlers hold all connections but the spare one', () => {
  it('takes the spare connection when a handler calls it', async () => {
    const { finishHandlers } = await startHandlers((store) =>
      allowOutsideWrites(() => store.transaction((tx) => tx.query('SELECT 1'))),
    );
    await finishHandlers();
  });

  it('leaves the spare connection to queries when it is called outside a handler', async () => {
    const { store, pool, finishHandlers } = await startHandlers((_, shared) => shared.query('SELECT 1'));
    await Promise.all([store.transaction(() => pool.query('SELECT 1')), finishHandlers()]);
  });
});

it.each([2, 3, 4])(
  'finishes a backlog on a pool of %i if handlers also read outside their transaction',
  async (size) => {
    const { finishHandlers } = await startHandlers((_, pool) => pool.query('SELECT 1'), size, 10);
    await finishHandlers();
  },
);

/** Resolves when handlers hold as many connections as they may. They call `work` in `finishHandlers()`. */
async function startHandlers(
  work: (store: PostgresEventStore<pg.PoolClient>, pool: pg.Pool) => Promise<unknown>,
  poolSize = 4,
  events = poolSize - 1,
) {
  const pool = new pg.Pool({ connectionString: postgres.url, max: poolSize });
  cleanUpAfterTest(() => pool.end());
  const store = new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema() });
  const resumed = latch();
  let running = 0;
  const handle = async () => {
    running += 1;
    await resumed.promise;
    await work(store, pool);
  };
  const options = { ...durableQueue('orders'), inbox: { id: 'delivery' } } as const;
  const harness = await StanTestHarness.start({
    module: moduleOf({ controllers: [listenerFor('created', options, handle)] }),
    server: { store },
  });
  cleanUpAfterTest(() => harness.close());
  const orders = upTo(events);
  for (const order of orders) await harness.emit('created', order);
  await eventually(() => running >= Math.min(events, store.maxTransactions()), patient);
  const finishHandlers = async () => {
    resumed.open();
    await eventually(() => harness.facts('acked', 'created').length === orders.length, patient);
    expect(harness.facts('failed', 'created')).toEqual([]);
  };
  return { store, pool, finishHandlers };
}
