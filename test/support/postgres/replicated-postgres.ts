import { appendFile, chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { EmbeddedPostgres } from '../../../sample-app/database/embedded-postgres.js';
import { cleanUpAfterTest } from '../cleanup.js';
import { freePort } from '../free-port.js';
import { retryStart } from '../start-retries.js';
import { startTcpProxy } from '../tcp-proxy.js';
import { eventually } from '../wait.js';
import { createDataDirectory } from './data-directory.js';

/** Starts a Postgres with an asynchronous streaming standby. Both are stopped when the test ends. */
export async function startReplicatedPostgres() {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-postgres-'));
  cleanUpAfterTest(() => rm(folder, { recursive: true, force: true }));
  // Under root, Postgres runs as another user.
  await chmod(folder, 0o755);
  // Two copies of a cluster that was shut down cleanly need no base backup.
  const [primaryData, standbyData] = [join(folder, 'primary'), join(folder, 'standby')];
  await Promise.all([createDataDirectory(primaryData), createDataDirectory(standbyData)]);
  await appendFile(join(primaryData, 'postgresql.conf'), 'wal_keep_size = 1GB\n');
  const primary = await retryStart('Postgres', async () =>
    EmbeddedPostgres.start({ folder: primaryData, port: await freePort() }),
  );
  cleanUpAfterTest(() => primary.stop());

  const replication = await startTcpProxy(() => primary.port);
  const withPort = (port: number) => Object.assign(new URL(primary.url), { port: String(port) }).href;
  const settings = `primary_conninfo = '${withPort(replication.port)}'\nwal_retrieve_retry_interval = 100ms\n`;
  await appendFile(join(standbyData, 'postgresql.conf'), settings);
  await writeFile(join(standbyData, 'standby.signal'), '');
  const standbyPort = await freePort();
  const standbyUrl = withPort(standbyPort);
  // Resolves only once the standby accepts writes.
  const promoted = EmbeddedPostgres.start({ folder: standbyData, port: standbyPort });
  const promote = async () => {
    await eventually(() => query(standbyUrl, 'SELECT pg_promote(false) WHERE pg_is_in_recovery()'), patient);
    return promoted;
  };
  cleanUpAfterTest(async () => (await promote()).stop());

  return {
    primaryUrl: primary.url,
    standbyUrl,
    promote,
    /** Kills one backend, as the kernel does for lack of memory. Postgres then drops all sessions and recovers from its WAL. */
    async crash(url: string) {
      const client = new pg.Client({ connectionString: url }).on('error', () => undefined);
      await client.connect();
      const [{ pid, now }] = (await client.query('SELECT pg_backend_pid() AS pid, now()::text')).rows;
      process.kill(pid, 'SIGKILL');
      await client.end();
      const restarted = `SELECT 1 FROM pg_stat_activity WHERE backend_type = 'checkpointer' AND backend_start > '${now}'`;
      await eventually(async () => (await query(url, restarted)).length > 0, { ...patient, what: 'the recovery' });
    },
    /** Lets the standby catch up, then cuts it off, so that it lacks all later commits. */
    async stopReplication() {
      const [{ lsn }] = await query(primary.url, 'SELECT pg_current_wal_flush_lsn() AS lsn');
      const replayed = `SELECT 1 WHERE pg_last_wal_replay_lsn() >= '${lsn}'`;
      await eventually(async () => (await query(standbyUrl, replayed)).length > 0, { ...patient, what: 'the standby' });
      replication.refuse();
    },
  };
}

const patient = { timeoutMs: 60_000, intervalMs: 100 };

/** Uses a new connection, so that it works across crashes. */
export async function query(url: string, text: string) {
  const client = new pg.Client({ connectionString: url }).on('error', () => undefined);
  await client.connect();
  try {
    return (await client.query(text)).rows;
  } finally {
    await client.end();
  }
}
