/* The entry point nestjs-stan/postgres: the Postgres event store, with adapters for database libraries. */
export { PostgresEventStore } from './postgres-event-store.js';
export { migrateModes } from './postgres-event-store.options.js';
export type { MigrateMode, PostgresEventStoreOptions } from './postgres-event-store.options.js';
export {
  fromDrizzle,
  fromKnex,
  fromKysely,
  fromMikroOrm,
  fromPg,
  fromPrisma,
  fromTransactionHost,
  fromTypeOrm,
} from './adapters.js';
export type {
  DrizzleDatabaseLike,
  DrizzleTransactionLike,
  KnexLike,
  KnexTransactionLike,
  KyselyLike,
  KyselyTransactionLike,
  MikroOrmLike,
  MikroOrmManagerLike,
  PgClientLike,
  PgPoolLike,
  PrismaClientLike,
  PrismaTransactionLike,
  PrismaTransactionOptions,
  SqlRow,
  StanSql,
  TransactionHostLike,
  TypeOrmDataSourceLike,
  TypeOrmManagerLike,
} from './adapters.js';
