// The ORMs of workers/service.mjs. `pool` is a pg Pool for the set-up, and `insertOrder` uses the ORM's own query builder.
import pg from 'pg';

export const orms = {
  async TypeORM(url, extra) {
    const { DataSource, EntitySchema } = await import('typeorm');
    const columns = { id: { type: 'text', primary: true }, customer: { type: 'text' }, price: { type: 'int' } };
    const Order = new EntitySchema({ name: 'orders', columns });
    const dataSource = await new DataSource({ type: 'postgres', url, extra, entities: [Order] }).initialize();
    return {
      pool: dataSource.driver.master,
      createAdapter: ({ fromTypeOrm }) => fromTypeOrm(dataSource),
      insertOrder: (tx, order) => tx.insert(Order, toRow(order)),
      close: () => dataSource.destroy(),
      // For the hand-written service.
      transaction: (work) => dataSource.transaction(work),
      query: (tx, text, values) => tx.query(text, values),
    };
  },

  async Drizzle(url, config) {
    const { drizzle } = await import('drizzle-orm/node-postgres');
    const { integer, pgTable, text } = await import('drizzle-orm/pg-core');
    const orders = pgTable('orders', { id: text(), customer: text(), price: integer() });
    const pool = createPool(url, config);
    return {
      pool,
      createAdapter: ({ fromDrizzle }) => fromDrizzle(drizzle(pool)),
      insertOrder: (tx, order) => tx.insert(orders).values(toRow(order)),
      close: () => pool.end(),
    };
  },

  /** A raw statement, since a client with models would have to be generated. */
  async Prisma(url, config) {
    const { createPrismaClient } = await import('../../test/support/postgres/prisma-client.mjs');
    const pool = createPool(url, config);
    return {
      pool,
      createAdapter: ({ fromPrisma }) =>
        fromPrisma(createPrismaClient(pool), { pool, timeout: 60_000, maxWait: 60_000 }),
      insertOrder: (tx, { id, customer, price }) =>
        tx.$executeRaw`INSERT INTO orders VALUES (${id}, ${customer}, ${price})`,
      close: () => pool.end(),
    };
  },

  async Kysely(url, config) {
    const { Kysely, PostgresDialect } = await import('kysely');
    const pool = createPool(url, config);
    return {
      pool,
      createAdapter: ({ fromKysely }) => fromKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { pool }),
      insertOrder: (tx, order) => tx.insertInto('orders').values(toRow(order)).execute(),
      close: () => pool.end(),
    };
  },

  async Knex(url, { max, ...config }) {
    const { default: knex } = await import('knex');
    const db = knex({ client: 'pg', connection: { connectionString: url, ...config }, pool: { min: 0, max } });
    const pool = createPool(url, config);
    return {
      pool,
      createAdapter: ({ fromKnex }) => fromKnex(db),
      insertOrder: (tx, order) => tx('orders').insert(toRow(order)),
      close: () => Promise.all([db.destroy(), pool.end()]),
    };
  },

  async MikroORM(url, { max, ...config }) {
    const { EntitySchema, MikroORM, Utils } = await import('@mikro-orm/postgresql');
    const properties = { id: { type: 'string', primary: true }, customer: { type: 'string' }, price: { type: 'int' } };
    const Order = new EntitySchema({ name: 'Order', tableName: 'orders', properties });
    // MikroORM 6, which a `--control` may have, passes these to Knex.
    const driverOptions = Utils.getORMVersion().startsWith('6.') ? { connection: config } : config;
    const orm = await MikroORM.init({ clientUrl: url, entities: [Order], pool: { min: 0, max }, driverOptions });
    const pool = createPool(url, config);
    return {
      pool,
      createAdapter: ({ fromMikroOrm }) => fromMikroOrm(orm),
      insertOrder: (tx, order) => tx.insert(Order, toRow(order)),
      close: () => Promise.all([orm.close(), pool.end()]),
    };
  },
};

function createPool(url, config) {
  return new pg.Pool({ connectionString: url, ...config });
}

function toRow({ id, customer, price }) {
  return { id, customer, price };
}
