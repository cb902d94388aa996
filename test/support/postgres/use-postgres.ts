import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll } from 'vitest';
import { EmbeddedPostgres } from '../../../sample-app/database/embedded-postgres.js';
import { freePort } from '../free-port.js';
import { fresh } from '../fresh.js';
import { retryStart } from '../start-retries.js';
import { eventually } from '../wait.js';
import { createDataDirectory } from './data-directory.js';

/** A database of its own for each test that asks for one. */
export interface UsedPostgres {
  readonly url: string;
  /** A pool on this file's database, closed automatically. */
  readonly pool: pg.Pool;
  /** A schema name that no other test uses. */
  schema(): string;
}

/** Starts a Postgres for the test file that calls this at its top (or takes `DATABASE_URL`), and stops it after it. */
export function usePostgres(): UsedPostgres {
  let url = process.env['DATABASE_URL'] ?? '';
  let stop: (() => Promise<void>) | undefined;
  let pool: pg.Pool | undefined;
  beforeAll(async () => {
    if (url === '') ({ url, stop } = await startPostgres());
    pool = new pg.Pool({ connectionString: url, max: 20 });
    pool.on('error', () => undefined);
  });
  afterAll(async () => {
    await pool?.end();
    await stop?.();
  });
  return {
    get url() {
      return url;
    },
    get pool() {
      if (pool === undefined) throw new Error('Postgres is started in beforeAll: use it inside of a test');
      return pool;
    },
    schema: () => fresh('s').replaceAll('-', '_'),
  };
}

/** A Postgres in a temporary folder. */
export async function startPostgres(): Promise<{ url: string; stop: () => Promise<void> }> {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-postgres-'));
  // Under root, Postgres runs as another user.
  await chmod(folder, 0o755);
  await createDataDirectory(join(folder, 'data'));
  const postgres = await retryStart('Postgres', async () =>
    EmbeddedPostgres.start({ folder: join(folder, 'data'), port: await freePort() }),
  );
  const stop = async () => {
    await letConnectionsClose(postgres.url);
    await postgres.stop();
    await rm(folder, { recursive: true, force: true });
  };
  return { url: postgres.url, stop };
}

/**
 * `pool.end()` resolves before its connections have closed. If Postgres stops in between, it sends them an error, which
 * is unhandled on a pool without a listener. Connections that are still in use delay this by one second.
 */
async function letConnectionsClose(connectionString: string): Promise<void> {
  const others = `SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`;
  const client = new pg.Client({ connectionString, connectionTimeoutMillis: 5_000, query_timeout: 5_000 });
  client.on('error', () => undefined);
  try {
    await client.connect();
    await eventually(async () => (await client.query(others)).rowCount === 0, { timeoutMs: 1_000, intervalMs: 20 });
  } catch {
    // Connections are still in use, or the test has stopped Postgres.
  } finally {
    await client.end();
  }
}
