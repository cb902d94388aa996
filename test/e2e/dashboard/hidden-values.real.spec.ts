import { DrizzleQueryError } from 'drizzle-orm';
import { NonRetriableException } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import { brokers } from '../../support/brokers.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { call, startDashboardCommand } from '../../support/dashboard.js';
import { useBrowser } from '../../support/dashboard-page.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch } from '../../support/wait.js';

const patient = { timeoutMs: 60_000 };
const row = brokers.find(({ name }) => name === 'jetstream')!;
const user = { id: 'u1', email: 'dup@example.com', password: 'hunter2' };
const hiddenValues = /dup@example|hunter2/;

function createInsertError({ email, password }: typeof user): Error {
  const cause = new Error(`Failing row contains (1, ${email}, ${password}).`);
  return new DrizzleQueryError('insert into users', [email, password], cause);
}

describe.skipIf(missingChromium || row.missing)(withSkipReason('the values that the dashboard hides'), () => {
  const postgres = usePostgres();
  const open = useBrowser();

  const startBroker = async () => {
    const broker = await row.start();
    cleanUpAfterTest(() => broker.close());
    return broker;
  };

  it('are not in the stack, the causes or the search of a dead letter', async () => {
    const broker = await startBroker();
    const insert = (event: typeof user) => {
      const { message, cause } = createInsertError(event);
      throw new NonRetriableException(message, { cause });
    };
    const controllers = [listenerFor('user.created', {}, insert)];
    const { client } = await startServiceApp(broker, { options: { service: 'users' }, controllers });
    await client.emitAsync('user.created', user, { id: `welcome-${user.email}` });
    await eventually(async () => (await broker.facts.storedCount('users:dead')) === 1, patient);
    const dashboard = await startDashboardCommand(broker, ['--redact', 'email']);

    const page = await open(`${dashboard.url}#/dead-letters`);
    await shows(page.getByRole('main'), /Stack.*params: \[redacted\],\[redacted\].*row contains \(1, \[redacted\]/i);
    expect(await page.content()).not.toMatch(hiddenValues);
    for (const path of ['events?subject=user.created&sequence=1', 'events?subject=users:dead&sequence=1'])
      expect((await call(dashboard, `api/${path}`)).text).toSatisfy(
        (text: string) => text.includes('insert into') && !hiddenValues.test(text),
      );
    const count = async (q: string) =>
      (await call(dashboard, `api/dead-letters?service=users&q=${q}`)).body.items.length;
    expect([await count('failing+row'), await count('dup@'), await count('hunter2')]).toEqual([1, 0, 0]);
  });

  it.each([
    ['--redact email', /insert into users/],
    ['--no-payloads', /\[hidden\]/],
  ])('with %s, are not in the keys and errors of waiting events, whose actions work', async (flags, shownError) => {
    const broker = await startBroker();
    const schema = postgres.schema();
    const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
    const key = (event: typeof user) => event.email;
    const [applied, finished] = [latch(), latch()];
    let failures = 0;
    const fail = (event: typeof user) => {
      failures += 1;
      throw createInsertError(event);
    };
    const version = { stream: 'user', key, version: (event) => event.version };
    const { client } = await startServiceApp(broker, {
      options: { service: 'users', store, drainTimeoutMs: 100 },
      controllers: [
        listenerFor('user.changed', { version }, () => applied.open()),
        listenerFor('user.synced', { perKey: { key, concurrency: 1 }, backoffMs: [1e6, 1e6], retry: false }, fail),
        listenerFor('user.exported', { perKey: { key, concurrency: 1 } }, () => finished.promise),
      ],
    });
    cleanUpAfterTest(() => finished.open());
    const subjects = ['user.changed', 'user.synced', 'user.exported'];
    for (const subject of subjects) await client.emitAsync(subject, { ...user, version: 1 }, { key: user.email });
    const database = ['--database', postgres.url, '--schema', schema];
    const dashboard = await startDashboardCommand(broker, ['--allow-writes', ...database, ...flags.split(' ')]);
    const get = (path: string) => call(dashboard, `api/${path}`);
    // Each `limit` is a separate query, which bypasses the cache.
    let limit = 0;
    for (const path of ['parked', 'retries', 'running'])
      await eventually(async () => (await get(`${path}?limit=${(limit++ % 200) + 1}`)).body.items.length > 0, patient);

    const finds = subjects.map((subject) => `events?subject=${subject}&sequence=1`);
    const paths = ['overview', 'parked', 'running', 'retries', 'retries/groups?by=key', 'redeliveries', ...finds];
    for (const { status, text } of await Promise.all(paths.map(get))) {
      expect(status).toBe(200);
      expect(text).not.toMatch(hiddenValues);
    }
    for (const path of [
      'retries?q=dup@',
      'retries/groups?q=hunter',
      `retries?key=${user.email}`,
      `search?key=${user.email}`,
    ])
      expect((await get(path)).body.items, path).toEqual([]);

    const page = await open(`${dashboard.url}#/waiting?by=key`);
    await shows(page.getByRole('region', { name: 'Retries' }), shownError);
    await page.getByRole('button', { name: /^Retry 1 event of \[redacted / }).click();
    await page.getByRole('button', { name: 'Retry 1', exact: true }).click();
    await eventually(() => failures === 2, patient);
    await page.getByRole('button', { name: /^Skip user \[redacted / }).click();
    await page.getByRole('button', { name: 'Skip', exact: true }).click();
    await shows(page.locator('.notice'), /Skipped version 0 of user \[redacted /);
    await applied.wait();
    expect(JSON.stringify(dashboard.audit()) + (await page.content())).not.toMatch(hiddenValues);
  });
});
