import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { describe } from 'vitest';
import { cleanUpAfterTest } from '../cleanup.js';
import { freePort } from '../free-port.js';
import { retryStart } from '../start-retries.js';
import { eventually } from '../wait.js';

const pgBouncer = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin']
  .map((folder) => join(folder, 'pgbouncer'))
  .find((file) => existsSync(file));

/** Declares a suite that needs `pgbouncer`. Without it the suite is shown as skipped. */
export function describeWithPgBouncer(title: string, suite: () => void): void {
  if (pgBouncer === undefined) describe.skip(`${title} (skipped: pgbouncer is not installed)`, suite);
  else describe(title, suite);
}

/** The settings with which PgBouncer passes prepared statements through. Before 1.21 it always does, and rejects this one. */
export function withoutPreparedStatements(): string[] {
  const [, minor] = /1\.(\d+)/.exec(execFileSync(pgBouncer ?? 'pgbouncer', ['--version'], { encoding: 'utf8' })) ?? [];
  return Number(minor) < 21 ? [] : ['max_prepared_statements = 0'];
}

/** Starts PgBouncer in transaction mode before a database, until the test ends. Resolves with its URL. */
export async function startPgBouncer(databaseUrl: string, ...moreSettings: string[]): Promise<string> {
  const { hostname, port, username, password } = new URL(databaseUrl);
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-pgbouncer-'));
  await chmod(folder, 0o755);
  cleanUpAfterTest(() => rm(folder, { recursive: true, force: true }));
  return retryStart('PgBouncer', async () => {
    const url = Object.assign(new URL(databaseUrl), { hostname: '127.0.0.1', port: String(await freePort()) });
    const file = join(folder, 'pgbouncer.ini');
    const settings = [
      '[databases]',
      `* = host=${hostname} port=${port} user=${username} password=${password}`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${url.port}`,
      'unix_socket_dir =',
      'auth_type = any',
      'pool_mode = transaction',
      'default_pool_size = 60',
      ...moreSettings,
    ];
    await writeFile(file, settings.join('\n'));
    // PgBouncer refuses to run as root.
    const user = process.getuid?.() === 0 ? ['--user', 'nobody'] : [];
    const child = spawn(pgBouncer ?? 'pgbouncer', [...user, file], { stdio: ['ignore', 'ignore', 'pipe'] });
    const exit = once(child, 'exit');
    cleanUpAfterTest(() => (child.kill('SIGKILL'), exit));
    let output = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (output = (output + text).slice(-4_000)));
    await eventually(() => output.includes('process up') || child.exitCode !== null, { what: 'PgBouncer' });
    if (child.exitCode !== null) throw new Error(`PgBouncer did not start:\n${output}`);
    return url.href;
  });
}
