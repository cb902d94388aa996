// The database libraries of workers/service.mjs. Each has a pool of ten connections.
import pg from 'pg';

const recordInbox = 'INSERT INTO inbox VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING 1';

/** @param {'pg' | 'pipelined pg' | 'TypeORM'} library */
export async function openDatabase(library, url, schema) {
  const config = { max: 10, options: `-c search_path=${schema}` };
  if (library === 'TypeORM') return openTypeOrm(url, config);
  const isPipelined = library === 'pipelined pg';
  const pool = new pg.Pool({ connectionString: url, ...config, ...(isPipelined && { pipeline: true }) });
  /** Sends the statements of both functions in one round trip if the pool allows it, and returns the second result. */
  const sendBoth = async (first, second) => {
    if (isPipelined) return (await Promise.all([first(), second()]))[1];
    await first();
    return second();
  };
  /** The counterpart of the store's option `prepare`. */
  const toStatement = (name, text) => (isPipelined ? { name, text } : text);
  return {
    pool,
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
    recordInbox: async (tx, ...values) =>
      (await tx.query(toStatement('inbox', recordInbox), [...values, Date.now()])).rows.length === 1,
    query: async (tx, text, values) => (await tx.query(text, values)).rows,
    close: () => pool.end(),
  };
}

async function openTypeOrm(url, extra) {
  const { DataSource, EntitySchema } = await import('typeorm');
  const columns = { id: { type: 'text', primary: true }, customer: { type: 'text' }, price: { type: 'int' } };
  const Order = new EntitySchema({ name: 'orders', columns });
  const dataSource = await new DataSource({ type: 'postgres', url, extra, entities: [Order] }).initialize();
  return {
    dataSource,
    pool: dataSource,
    transaction: (work) => dataSource.transaction(work),
    insertOrder: (tx, { id, customer, price }) => tx.insert(Order, { id, customer, price }),
    recordInbox: async (tx, ...values) => (await tx.query(recordInbox, [...values, Date.now()])).length === 1,
    query: (tx, text, values) => tx.query(text, values),
    close: () => dataSource.destroy(),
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
  const { rows } = await tx.query(db.toStatement('inbox batch', sql), [orders.map(({ id }) => id), Date.now()]);
  const newIds = new Set(rows.map((row) => row.message_id));
  return orders.filter(({ id }) => newIds.has(id));
}
