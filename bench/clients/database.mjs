// The database libraries of workers/service.mjs. Each has a pool of ten connections.
import pg from 'pg';

import { openMongoDb } from './mongodb.mjs';
import { orms } from './orms.mjs';

const recordInbox = 'INSERT INTO inbox VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING 1';

/** @param {string} library `pg`, `MongoDB` or a key of `orms`; with `pipelined ` in front, it is in the fast set-up */
export async function openDatabase(library, url, schema) {
  if (library === 'MongoDB') return openMongoDb(url, schema);
  const name = library.replace(/^pipelined /, '');
  const isPipelined = name !== library;
  const config = { max: 10, options: `-c search_path=${schema}`, ...(isPipelined && { pipeline: true }) };
  const db = name === 'pg' ? openPg(url, config) : await orms[name](url, config);
  return {
    ...db,
    async createStore() {
      const stores = await import('nestjs-stan/postgres');
      return new stores.PostgresEventStore(db.createAdapter(stores), { schema, prepare: isPipelined });
    },
    async createOrders() {
      await db.pool.query(`CREATE SCHEMA ${schema}`);
      await db.pool.query('CREATE TABLE orders (id text PRIMARY KEY, customer text, price int)');
    },
    countOrders: async () => (await db.pool.query('SELECT FROM orders')).rowCount,
    drop: () => db.pool.query(`DROP SCHEMA IF EXISTS ${schema}, ${schema}_queue CASCADE`),
    recordInbox: async (tx, ...values) =>
      (await db.query(tx, db.toStatement?.(recordInbox) ?? recordInbox, [...values, Date.now()])).length === 1,
  };
}

function openPg(url, config) {
  const isPipelined = config.pipeline === true;
  const pool = new pg.Pool({ connectionString: url, ...config });
  /** Sends the statements of both functions in one round trip if the pool allows it, and returns the second result. */
  const sendBoth = async (first, second) => {
    if (isPipelined) return (await Promise.all([first(), second()]))[1];
    await first();
    return second();
  };
  const names = new Map();
  /** The counterpart of the store's option `prepare`. */
  const toStatement = (text) =>
    isPipelined ? { name: names.getOrInsert(text, `statement ${names.size}`), text } : text;
  return {
    pool,
    createAdapter: ({ fromPg }) => fromPg(pool),
    sendBoth,
    toStatement,
    async transaction(work) {
      const client = await pool.connect();
      const result = await sendBoth(
        () => client.query('BEGIN'),
        () => work(client),
      );
      await client.query('COMMIT');
      client.release();
      return result;
    },
    insertOrder: (tx, { id, customer, price }) =>
      tx.query('INSERT INTO orders VALUES ($1, $2, $3)', [id, customer, price]),
    query: async (tx, text, values) => (await tx.query(text, values)).rows,
    close: () => pool.end(),
  };
}

/** The same columns and indexes as the store's inbox. */
export function createInbox({ pool }) {
  return pool.query(`
    CREATE TABLE inbox (consumer text, message_id text, handled_at bigint NOT NULL, PRIMARY KEY (consumer, message_id));
    CREATE INDEX ON inbox (handled_at)`);
}

export function insertOrders(tx, orders, table = 'orders') {
  const columns = ['id', 'customer', 'price'].map((column) => orders.map((order) => order[column]));
  return tx.query(`INSERT INTO ${table} SELECT * FROM unnest($1::text[], $2::text[], $3::int[])`, columns);
}

/** Records the orders in the inbox, and returns those that it did not have. */
export async function recordNewOrders(db, tx, orders) {
  const sql = `INSERT INTO inbox SELECT 'orders', unnest($1::text[]), $2 ON CONFLICT DO NOTHING RETURNING message_id`;
  const { rows } = await tx.query(db.toStatement(sql), [orders.map(({ id }) => id), Date.now()]);
  const newIds = new Set(rows.map((row) => row.message_id));
  return orders.filter(({ id }) => newIds.has(id));
}
