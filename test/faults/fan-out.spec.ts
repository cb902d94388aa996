// @module-tag gate-on-jetstream
// @module-tag starts-first
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { StanLag } from 'nestjs-stan';
import pg from 'pg';
import ts from 'typescript';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract } from '../support/contract.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { eventually } from '../support/wait.js';

const root = join(import.meta.dirname, '../..');
const page = readFileSync(join(root, 'docs/recipes/fan-out.md'), 'utf8');
const [tables, recipe] = [...page.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code]) => code);
const main = `
  import { NestFactory } from '@nestjs/core';
  import { startService } from 'nestjs-stan';
  const app = await NestFactory.create(AppModule, { logger: ['error'] });
  // Dies in the middle of a chunk, however fast the machine is.
  const client = app.get(ClientStan);
  const emit = client.emitAsync.bind(client);
  client.emitAsync = (subject, data, options) =>
    data.customer === Number(process.env.KILL_AT) ? process.kill(process.pid, 'SIGKILL') : emit(subject, data, options);
  await startService(app);`;
const { outputText: program } = ts.transpileModule(recipe + main, {
  compilerOptions: { target: 'es2022', module: 'es2022', experimentalDecorators: true, emitDecoratorMetadata: true },
});

const postgres = usePostgres();
const timeouts = { timeoutMs: 400_000, intervalMs: 1_000 };

contract(
  'the fan-out recipe',
  (t) => {
    it('gives each of 3,000 customers one message of 25 kB through a kill', { timeout: 600_000 }, async () => {
      const database = postgres.schema();
      await postgres.pool.query(`CREATE DATABASE ${database}`);
      const databaseUrl = Object.assign(new URL(postgres.url), { pathname: database }).href;
      const pool = new pg.Pool({ connectionString: databaseUrl });
      cleanUpAfterTest(() => pool.end());
      await pool.query(`${tables} INSERT INTO customers SELECT generate_series(1, 3000)`);
      const { url: servers, clusterId, cliEnv, driver, monitoringUrl: monitoring } = t.broker;
      const env = { DATABASE_URL: databaseUrl, NATS_URL: servers, NATS_CLUSTER_ID: clusterId, ...cliEnv };
      const client = await t.client();
      await client.emitAsync('campaign.started', { campaign: 'spring', text: 'x'.repeat(25_000) });

      expect(await once(startInstance({ ...env, KILL_AT: '1550' }), 'close')).toEqual([null, 'SIGKILL']);
      startInstance(env);

      const lag = new StanLag({ ...(driver === undefined ? { monitoring } : { driver, servers }), cacheMs: 0 });
      cleanUpAfterTest(() => lag.close());
      const group = { queueGroup: 'campaigns', durableName: 'campaigns' };
      for (const subject of ['campaign.started', 'message.due'])
        await eventually(async () => (await lag.of(subject, group))?.total === 0, timeouts);
      const { rows } = await pool.query('SELECT count(*), count(DISTINCT customer) AS customers FROM messages');
      expect(rows).toEqual([{ count: '3000', customers: '3000' }]);
    });
  },
  { withoutEmbedded: true },
);

function startInstance(env: NodeJS.ProcessEnv) {
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: root,
    env,
    stdio: 'inherit',
  });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  return child;
}
