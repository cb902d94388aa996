// Global setup: starts one Postgres for the real servers if the run uses their SQL store.
import { sqlStoreUrl } from './server-database.js';

/** Starts Postgres if `TEST_STORE=sql`, and returns the teardown. */
export default async function setUp(): Promise<(() => Promise<void>) | undefined> {
  // Each project of the run calls this.
  if (process.env['TEST_STORE'] !== 'sql' || sqlStoreUrl() !== undefined) return undefined;
  const { startPostgres } = await import('./use-postgres.js');
  const { url, stop } = await startPostgres();
  // Workers inherit it.
  process.env['SQL_STORE_URL'] = url;
  return stop;
}
