import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, cp, mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { EmbeddedPostgres } from '../../../sample-app/database/embedded-postgres.js';
import { findPostgresBinaries } from '../../../sample-app/database/postgres-binaries.js';
import { freePort } from '../free-port.js';
import { retryStart } from '../start-retries.js';

const run = promisify(execFile);

/**
 * Creates a fresh Postgres data directory at `folder`, which must not exist. initdb takes a second of CPU time, so its
 * result is cached in .cache and copied.
 */
export async function createDataDirectory(folder: string): Promise<void> {
  const { initdb } = await findPostgresBinaries();
  const { stdout } = await run(initdb, ['--version']);
  const version = /\d[\d.]*/.exec(stdout)![0];
  const made = join(import.meta.dirname, '../../../.cache', `postgres-${version}`);
  if (!existsSync(made)) await make(made);
  await copy(made, folder);
}

async function make(wanted: string): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-postgres-'));
  // Under root, Postgres runs as another user.
  await chmod(folder, 0o755);
  const postgres = await retryStart('Postgres', async () =>
    EmbeddedPostgres.start({ folder: join(folder, 'data'), port: await freePort() }),
  );
  await postgres.stop();
  await mkdir(dirname(wanted), { recursive: true });
  const draft = `${wanted}.${randomUUID()}`;
  await copy(postgres.folder, draft);
  // Another test may have been quicker.
  await rename(draft, wanted).catch(() => rm(draft, { recursive: true }));
  await rm(folder, { recursive: true, force: true });
}

/** Unlike `fs.cp()`, `cp -a` preserves the owner, which Postgres checks except on Windows. */
async function copy(from: string, to: string): Promise<void> {
  if (process.platform === 'win32') await cp(from, to, { recursive: true });
  else await run('cp', ['-a', from, to]);
}
