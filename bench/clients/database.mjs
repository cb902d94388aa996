// The database libraries of workers/service.mjs. Each has a pool of ten connections.
import pg from 'pg';

/** @param {'pg' | 'pipelined pg' | 'TypeORM'} library */
export async function openDatabase(library, url, schema) {
  const config = { max: 10, options: `-c search_path=${schema}` };
  if (library === 'TypeORM') return openTypeOrm(url, config);
  const pool = new pg.Pool({ connectionString: url, ...config, ...(library === 'pipelined pg' && { pipeline: true }) });
  return {
    pool,
    async transaction(work) {
      const client = await pool.connect();
      await client.query('BEGIN');
      const result = await work(client);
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
    query: (tx, text, values) => tx.query(text, values),
    close: () => dataSource.destroy(),
  };
}
