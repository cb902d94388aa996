import { Logger } from '@nestjs/common';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import type { ServiceName } from '../../service/service-environment.js';
import type { Database, Queryable } from '../database.js';

/**
 * The schema version that this release creates and reads. In version 1 the service tracked event versions in its own
 * `inbox` table; in version 2 the transport's event store tracks them.
 */
const newestNumber = 2;

/** Any number, the same in all instances of a service. */
const migrationLock = 727_001;

/** The event store and the outbox create their own tables. */
const commonTables = 'CREATE TABLE IF NOT EXISTS tables_number (number integer NOT NULL)';

/** Earlier releases ignore these columns, so they have no schema version of their own. */
const addPaymentColumns = `
  ALTER TABLE IF EXISTS orders
    ADD COLUMN IF NOT EXISTS payment text NOT NULL DEFAULT 'unpaid' CHECK (payment IN ('unpaid', 'paid', 'expired')),
    ADD COLUMN IF NOT EXISTS expires_at timestamptz`;

/**
 * Creates the tables of a service, or migrates those of an earlier release. Several instances may start at once:
 * one does it, the others wait for it.
 * @throws Error if a newer release has changed the tables
 */
export async function migrate(database: Database, service: ServiceName, tables: string): Promise<void> {
  await database.transaction(async (transaction) => {
    await transaction.query('SELECT pg_advisory_xact_lock($1)', [migrationLock]);
    await transaction.query(commonTables);
    const found = await readSchemaVersion(transaction);
    if (found > newestNumber) {
      throw new Error(
        `the database of ${service} has tables ${found}, of a newer release, and this one knows tables up to ` +
          `${newestNumber}: start that release, or name another database`,
      );
    }
    if (service === 'orders') await transaction.query(addPaymentColumns);
    await transaction.query(tables);
    if (found === newestNumber) return;
    if (await hasTable(transaction, 'inbox')) await copyInboxVersions(database, transaction, service);
    await transaction.query('DELETE FROM tables_number');
    await transaction.query('INSERT INTO tables_number VALUES ($1)', [newestNumber]);
  });
}

/** 0 if the database is new, or was written by a release that recorded no version. */
async function readSchemaVersion(transaction: Queryable): Promise<number> {
  const { rows } = await transaction.query<{ number: number }>('SELECT number FROM tables_number');
  return rows[0]?.number ?? 0;
}

export async function hasTable(on: Queryable, name: string): Promise<boolean> {
  const { rows } = await on.query<{ there: boolean }>('SELECT to_regclass($1) IS NOT NULL AS there', [name]);
  return rows[0]?.there === true;
}

/**
 * Copies the versions from `inbox` to the event store. Without them the store would park every event of an existing
 * ticket; events that it has already parked run once it has the right version.
 */
async function copyInboxVersions(database: Database, transaction: Queryable, service: ServiceName): Promise<void> {
  const began = performance.now();
  await new PostgresEventStore(database.sql).prepare();
  const { rowCount } = await transaction.query(
    `INSERT INTO nestjs_stan.versions AS known (consumer, stream, key, version)
       SELECT $1, stream, aggregate_id::text, version FROM inbox
       ON CONFLICT (consumer, stream, key) DO UPDATE SET version = GREATEST(known.version, EXCLUDED.version)`,
    [service],
  );
  // A warning: `npm start` logs nothing below it.
  new Logger('Migration').warn(
    `tables of an earlier release: took over the versions of ${rowCount ?? 0} tickets in ` +
      `${Math.round(performance.now() - began)} ms. The table "inbox" stays, and only that release reads it: drop it ` +
      'unless you may go back',
  );
}
