import { MikroORM } from '@mikro-orm/postgresql';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapter } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { Global, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { drizzle } from 'drizzle-orm/node-postgres';
import type { NodePgDatabase } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect } from 'kysely';
import { ClsModule } from 'nestjs-cls';
import {
  fromDrizzle,
  fromKnex,
  fromKysely,
  fromMikroOrm,
  fromPg,
  fromPrisma,
  fromTransactionHost,
  fromTypeOrm,
  guardDrizzle,
} from 'nestjs-stan/postgres';
import type { SqlRow, StanSql } from 'nestjs-stan/postgres';
import pg from 'pg';
import { DataSource } from 'typeorm';
import type { EntityManager } from 'typeorm';
import { createPrismaClient } from './prisma-client.mjs';

export type CreateAdapter = (url: string, config?: pg.PoolConfig) => StanSql<unknown> | Promise<StanSql<unknown>>;

/**
 * Creates adapters over the real libraries, with pools as an app would create them: without an error listener.
 * @param onClose - receives what closes each of them
 */
export function createLibraries(onClose: (close: () => Promise<unknown>) => void) {
  const createPool = (url: string, config: pg.PoolConfig = {}): pg.Pool => {
    const pool = new pg.Pool({ connectionString: url, ...config });
    onClose(() => pool.end());
    return pool;
  };
  const createDataSource = async (url: string, extra: pg.PoolConfig = {}): Promise<DataSource> => {
    const dataSource = await new DataSource({ type: 'postgres', url, extra }).initialize();
    onClose(() => dataSource.destroy());
    return dataSource;
  };
  /** The host that an app with nestjs-cls injects. */
  const startHost = async <Adapter>(plugin: ClsPluginTransactional): Promise<TransactionHost<Adapter>> => {
    const app = await NestFactory.createApplicationContext(ClsModule.forRoot({ plugins: [plugin] }), { logger: false });
    onClose(() => app.close());
    return app.get(TransactionHost);
  };
  const createHost = (dataSource: DataSource): Promise<TransactionHost<TransactionalAdapterTypeOrm>> => {
    const provider = { provide: DataSource, useValue: dataSource };
    const plugin = new ClsPluginTransactional({
      imports: [{ module: DatabaseModule, providers: [provider], exports: [provider] }],
      adapter: new TransactionalAdapterTypeOrm({
        dataSourceToken: DataSource,
        defaultTxOptions: { isolationLevel: 'READ COMMITTED' },
      }),
    });
    return startHost(plugin);
  };
  const createDrizzleHost = (db: NodePgDatabase): Promise<TransactionHost<DrizzleHostAdapter>> => {
    const adapter: DrizzleHostAdapter = {
      connection: db,
      optionsFactory: () => ({
        wrapWithTransaction: (_options, work, setTx) => db.transaction((tx) => (setTx(tx), work())),
        getFallbackInstance: () => db,
      }),
    };
    return startHost(new ClsPluginTransactional({ adapter }));
  };
  const createKysely = (pool: pg.Pool): Kysely<object> =>
    // These plugins change the results of the store's statements too.
    new Kysely({
      dialect: new PostgresDialect({ pool }),
      plugins: [new CamelCasePlugin(), new ParseJSONResultsPlugin()],
    });
  const adapters: Record<string, CreateAdapter> = {
    pg: (url, config) => fromPg<pg.PoolClient>(createPool(url, config)),
    'pg with pipeline': (url, config) => fromPg<pg.PoolClient>(createPool(url, { ...config, pipeline: true })),
    TypeORM: async (url, config) => fromTypeOrm(await createDataSource(url, config)),
    Drizzle: (url, config) => fromDrizzle(drizzle(createPool(url, config))),
    Kysely: (url, config) => {
      const pool = createPool(url, config);
      return fromKysely(createKysely(pool), { pool });
    },
    'Kysely without pool': (url, config) =>
      // eslint-disable-next-line @typescript-eslint/no-deprecated -- it must keep working
      fromKysely(createKysely(createPool(url, config).on('error', () => undefined))),
    Knex: (url, { max = 10, ...config } = {}) => {
      const connection = { connectionString: url, ...config };
      const db = knex({ client: 'pg', connection, pool: { min: 0, max }, log: { warn: () => undefined } });
      onClose(() => db.destroy());
      return fromKnex(db);
    },
    Prisma: (url, config) => {
      const pool = createPool(url, config);
      return fromPrisma(createPrismaClient(pool), { pool, ...prismaLimits });
    },
    'Prisma without pool': (url, config) => fromPrisma(createPrismaClient(createPool(url, config)), prismaLimits),
    MikroORM: async (url, { max = 10, ...connection } = {}) => {
      const orm = await MikroORM.init({
        clientUrl: url,
        entities: [],
        discovery: { warnWhenNoEntities: false },
        pool: { min: 0, max },
        driverOptions: { connection, log: { warn: () => undefined } },
      });
      onClose(() => orm.close());
      return fromMikroOrm(orm);
    },
    TransactionHost: async (url, config) => {
      const dataSource = await createDataSource(url, config);
      return fromTransactionHost(await createHost(dataSource), fromTypeOrm(dataSource).query);
    },
  };
  /** These differ from the others only in how they get and return connections. */
  const hosts: Record<string, CreateAdapter> = {
    'TransactionHost over Drizzle': async (url, config) => {
      const db = guardDrizzle(drizzle(createPool(url, config)));
      return fromTransactionHost<never>((await createDrizzleHost(db)) as never, fromDrizzle(db).query);
    },
    'TransactionHost with the option pool': async (url, config) => {
      const dataSource = await createDataSource(url, config);
      const query = (manager: EntityManager, text: string, values: readonly unknown[]) =>
        manager.query<SqlRow[]>(text, [...values]);
      const pool = Reflect.get(dataSource.driver, 'master') as pg.Pool;
      return fromTransactionHost(await createHost(dataSource), query, { pool });
    },
  };
  return { adapters, hosts, createPool, createDataSource, createHost, createDrizzleHost };
}

type DrizzleHostAdapter = TransactionalAdapter<NodePgDatabase, unknown, object>;

/** Generous, for a busy machine. */
const prismaLimits = { timeout: 60_000, maxWait: 20_000 };

@Global()
@Module({})
class DatabaseModule {}
