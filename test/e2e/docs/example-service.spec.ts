import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { ClientStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { violationsOf } from '../infra/kubernetes-schema.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { eventually } from '../../support/wait.js';

const root = join(import.meta.dirname, '../../..');
// Inside the project, where its packages are found.
const folder = join(root, '.cache', `complete-service-${process.pid}`);
const page = await readFile(join(root, 'docs/example-service.md'), 'utf8');

await mkdir(folder, { recursive: true });
// Without it the compiler would take the decorators for none.
await writeFile(join(folder, 'tsconfig.json'), '{ "extends": "../../tsconfig.json", "include": ["."] }');
for (const [, file, code] of page.matchAll(/```ts\n\/\/ (\S+)\n(.*?)```/gs)) await writeFile(join(folder, file), code);
afterAll(() => rm(folder, { recursive: true, force: true }));

describe('the service on the page "One complete service"', () => {
  const postgres = usePostgres();

  describe('its own test', async () => {
    await import(join(folder, 'revenue.spec.ts'));
  });

  it('starts, counts an event that comes twice once, and answers for health and metrics', async () => {
    const broker = await StanBroker.start({ port: 0 });
    vi.stubEnv('DATABASE_URL', postgres.url);
    vi.stubEnv('NATS_URL', broker.url);
    vi.resetModules();
    const { start } = await import(join(folder, 'revenue.ts'));
    const app = await start(0);
    const client = new ClientStan({ servers: broker.url, clusterId: broker.clusterId, clientId: 'shop' });
    const ask = async (path) => fetch(`${await app.getUrl()}/${path}`.replace('[::1]', '127.0.0.1'));
    try {
      for (const id of ['1', '1', '2']) await client.emitAsync('ticket:sold', { ticketId: '7', price: 20 }, { id });
      await eventually(async () => {
        expect((await postgres.pool.query('SELECT total FROM revenue')).rows).toEqual([{ total: 40 }]);
        expect(await (await ask('metrics')).text()).toMatch(/stan_handled_total\{[^}]*outcome="duplicate"\} 1/);
      });
      expect(await (await ask('health')).json()).toMatchObject({ status: 'ok' });
    } finally {
      vi.unstubAllEnvs();
      await client.close();
      await app.close();
      await broker.close();
    }
  });

  it('has a manifest that fits the schema of Kubernetes', () => {
    const [, text] = /```yaml\n(.*?)```/s.exec(page);
    expect(violationsOf([parse(text)])).toEqual([]);
  });
});
