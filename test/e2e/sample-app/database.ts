import { afterAll, beforeAll } from 'vitest';
import { Database } from '../../../sample-app/database/database.js';
import { migrate } from '../../../sample-app/database/migrations/migrate.js';
import { createServiceDatabases } from '../../../sample-app/playground/shop/service-databases.js';
import type { ServiceName } from '../../../sample-app/service/service-environment.js';
import { startPostgres } from '../../support/postgres/use-postgres.js';

/** The Postgres of a test file. */
export interface TestPostgres {
  /** Set in `beforeAll`. */
  readonly url: string;
  /** An empty database with the tables of a service, closed when the file is over. */
  emptyDatabase(service: ServiceName, tables: string): Promise<Database>;
}

/** Starts a Postgres for the test file that calls this at its top (or takes `DATABASE_URL`), and stops it after it. */
export function usePostgres(): TestPostgres {
  const opened: Database[] = [];
  let url = process.env['DATABASE_URL'] ?? '';
  let stop = () => Promise.resolve();
  beforeAll(async () => {
    if (url === '') ({ url, stop } = await startPostgres());
  });
  afterAll(async () => {
    // Concurrently: a failed test may have left a transaction open, which only stopping the server ends.
    const closed = Promise.all(opened.map((database) => database.onApplicationShutdown()));
    await stop();
    await closed;
  });
  return {
    get url() {
      return url;
    },
    async emptyDatabase(service, tables) {
      const name = `test_${process.pid}_${opened.length}`;
      const urls = await createServiceDatabases([name], { url, fresh: true });
      const database = new Database(urls[name]!);
      opened.push(database);
      await migrate(database, service, tables);
      return database;
    },
  };
}
