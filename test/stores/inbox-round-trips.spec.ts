import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { InboxGate } from '../../lib/core/exactly-once/inbox-gate.js';
import { PostgresEventStore, fromPg } from '../../lib/stores/postgres/index.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { eventually, latch } from '../support/wait.js';

const postgres = usePostgres();

describe('inbox with pg', () => {
  it.each([
    [2, { pipeline: true }],
    [2, { pipeline: true, binary: true }],
    [3, { pipeline: false }],
  ])('takes %i round trips with the pool options %j', async (roundTrips, config) => {
    const { handle, wire, readIds } = await createInbox({ config });
    expect(await handle('a')).toBeUndefined();
    expect(wire.roundTrips).toBe(roundTrips);
    expect(await handle('a')).toBe('skipped');
    expect(await readIds()).toEqual(['a']);
  });

  it.each([true, false])('takes 3 round trips for a wildcard handler with pipeline: %s', async (pipeline) => {
    const { handle, wire } = await createInbox({ config: { pipeline }, subject: '*' });
    expect(await handle('a')).toBeUndefined();
    expect(wire.roundTrips).toBe(3);
    expect(await handle('a')).toBe('skipped');
    await expect(handle('a', fail, 'paid')).rejects.toMatchObject({ code: 'STAN_REUSED_EVENT_ID' });
  });

  it('autocommits neither the record nor another statement after a BEGIN that failed', async () => {
    // Like a BEGIN that is cancelled: the connection is then idle, and runs the next statement.
    const onConnect = (client) => {
      const query = client.query.bind(client);
      client.query = (text, ...rest) => query(text.startsWith('BEGIN') ? 'SELECT 1 / 0' : text, ...rest);
    };
    const { handle, pool, schema, readIds } = await createInbox({ onConnect });
    await expect(handle('a', fail)).rejects.toMatchObject({ cause: { code: '22012' } });
    const write = fromPg(pool).transaction((tx) => tx.query(`INSERT INTO ${schema}.inbox VALUES ('orders', 'b', 0)`));
    await expect(write).rejects.toMatchObject({ code: '22012' });
    expect(await readIds()).toEqual([]);
  });

  it('binds the id as a parameter', async () => {
    const { handle, wire, readIds } = await createInbox();
    const id = `marker'); COMMIT; -- \\ $1 "é😀`;
    await handle(id);
    expect(await readIds()).toEqual([id]);
    expect(wire.statements.join()).toMatch(/INSERT/);
    expect(wire.statements.join()).not.toContain('marker');
  });

  it('runs the handler at SERIALIZABLE if that is the default', async () => {
    const { handle } = await createInbox({ config: { options: '-c default_transaction_isolation=serializable' } });
    let rows;
    await handle('a', async (tx) => ({ rows } = await tx.query('SHOW transaction_isolation')));
    expect(rows).toEqual([{ transaction_isolation: 'serializable' }]);
  });

  it('reports a rejected record without its id, and handles the next event on the same connection', async () => {
    const { handle, schema, readIds } = await createInbox();
    await postgres.pool.query(`ALTER TABLE ${schema}.inbox ADD CHECK (message_id <> 'card-4711')`);
    const error = await handle('card-4711', fail).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ cause: { name: 'DatabaseError', code: '23514' } });
    expect(JSON.stringify([error.message, error.cause])).not.toContain('card-4711');
    await handle('a');
    expect(await readIds()).toEqual(['a']);
  });

  it('fails as a store error if the connection is lost while the record waits for a lock', async () => {
    const { handle, schema, readIds } = await createInbox({ config: { max: 3 } });
    const [started, finish] = [latch(), latch()];
    const first = handle('a', () => {
      started.open();
      return finish.promise;
    });
    await started.promise;
    const second = handle('a', fail).catch((error: unknown) => error);
    const terminate = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE $1`;
    await eventually(async () => (await postgres.pool.query(terminate, [`%${schema}%`])).rowCount === 1);
    expect(await second).toMatchObject({ cause: { code: '57P01' } });
    finish.open();
    await first;
    expect(await readIds()).toEqual(['a']);
  });

  it('reports a read-only database as such', async () => {
    const { handle, pool } = await createInbox();
    await pool.query('SET default_transaction_read_only = on');
    await expect(handle('a')).rejects.toMatchObject({ cause: { code: 'STAN_STORE_READ_ONLY' } });
  });

  it('writes only the changed record if another store delegates to it', async () => {
    const wrapStore = (store) => ({
      transaction: (work) => store.transaction(work),
      recordInbox: (tx, consumer, id, now) => store.recordInbox(tx, consumer, `tenant/${id}`, now),
    });
    const { handle, readIds } = await createInbox({ wrapStore });
    await handle('a');
    expect(await readIds()).toEqual(['tenant/a']);
  });

  it.each(['created', '*'])('writes no record for %s if a subclass has replaced recordInbox()', async (subject) => {
    class OwnInbox extends PostgresEventStore {
      override recordInbox = async () => true;
    }
    const { handle, readIds } = await createInbox({ Store: OwnInbox, subject });
    await handle('a');
    expect(await readIds()).toEqual([]);
  });

  it('writes the record after the statements of a subclass that wraps transaction()', async () => {
    class TenantStore extends PostgresEventStore {
      override transaction(work) {
        return super.transaction((tx) => tx.query("SET LOCAL app.tenant = 'a'").then(() => work(tx)));
      }
    }
    const { handle, wire } = await createInbox({ Store: TenantStore });
    await handle('a');
    expect(wire.statements.join('\n')).toMatch(/^BEGIN.*SET LOCAL app\.tenant.*INSERT.*COMMIT$/s);
  });

  it('sends the record through the query() of a wrapped adapter', async () => {
    const ids = [];
    const wrapAdapter = (sql) => ({
      ...sql,
      query: (tx, text, values) => (ids.push(values[1]), sql.query(tx, text, values)),
    });
    await (await createInbox({ wrapAdapter })).handle('a');
    expect(ids).toEqual(['a']);
  });
});

const failure = new Error('the handler fails');
const fail = () => Promise.reject(failure);

/** An inbox gate on a pool of one connection. `wire` has what that connection has sent. */
async function createInbox({
  config = {},
  onConnect,
  subject = 'created',
  Store = PostgresEventStore,
  wrapAdapter = (sql) => sql,
  wrapStore = (store) => store,
} = {}) {
  const schema = postgres.schema();
  await new PostgresEventStore(fromPg(postgres.pool), { schema }).prepare();
  const pool = new pg.Pool({ connectionString: postgres.url, max: 1, pipeline: true, ...config });
  cleanUpAfterTest(() => pool.end());
  const wire = { roundTrips: 0, statements: [] as string[] };
  pool.on('connect', (client) => {
    const { connection } = client;
    let hasReplied = true;
    for (const method of ['parse', 'query']) {
      const send = connection[method].bind(connection);
      connection[method] = (statement) => {
        wire.statements.push(statement.text ?? statement);
        if (hasReplied) wire.roundTrips += 1;
        hasReplied = false;
        send(statement);
      };
    }
    connection.prependListener('readyForQuery', () => (hasReplied = true));
    onConnect?.(client);
  });
  const store = wrapStore(new Store(wrapAdapter(fromPg(pool)), { schema }));
  const handler = { name: 'handle', service: 'orders', subject, run: ({ work }, _, tx) => work(tx) };
  const gate = new InboxGate({ store, emit: () => undefined }, handler, { id: ({ id }) => id });
  const message = { sequence: 1, redeliveryCount: 0, data: Buffer.from('{}') };
  return {
    pool,
    schema,
    wire,
    handle: (id: string, work = async (_tx): Promise<unknown> => undefined, sentTo = 'created') =>
      gate.handle({ id, work }, { message: { ...message, subject: sentTo }, source: {} }),
    readIds: async () => (await postgres.pool.query(`SELECT * FROM ${schema}.inbox`)).rows.map((row) => row.message_id),
  };
}
