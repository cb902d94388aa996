import { DrizzleQueryError } from 'drizzle-orm';
import { NonRetriableException, RetryLaterException } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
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

  it('are not in the findings of a throttle, whose advice can be followed', async () => {
    const broker = await startBroker();
    const sent: string[] = [];
    const send = ({ id, apiToken }: { id: string; apiToken?: string }) => {
      if (apiToken === undefined) return void sent.push(id);
      throw new RetryLaterException(3_600_000, `${apiToken} is over quota`, { throttle: true, countsAsAttempt: false });
    };
    const driver = jetstream({ declare: [{ name: 'sms', subjects: ['sms.*'] }] });
    const { client, server } = await startServiceApp(
      { ...broker, driver },
      {
        options: { service: 'sms', drainTimeoutMs: 100 },
        controllers: [
          listenerFor('sms.*', { ackWaitMs: 1_000 }, send),
          listenerFor('push.due', { perKey: { key: (event) => event.apiToken } }, send),
        ],
      },
    );
    for (const subject of ['sms.due', 'push.due']) await client.emitAsync(subject, { id: 'a', apiToken: 'hunter2' });
    await eventually(() => expect(server.problems().join()).toContain('is throttled'), patient);
    await client.emitAsync('sms.due', { id: 'b' });
    const dashboard = await startDashboardCommand(broker, ['--allow-writes']);

    const page = await open(dashboard.url);
    const getFinding = (text: RegExp) => page.getByRole('listitem').filter({ hasText: text });
    const [stalled, throttled] = [getFinding(/Stalled.*sms\./), getFinding(/Throttled.*push\.due/)];
    const state = String.raw`throttled until [\w ]*\d\d:\d\d:\d\d in 1 instance \(\[redacted\] is over quota\)`;
    await shows(stalled, new RegExp(`${state}.* by pausing and resuming`));
    await shows(throttled, new RegExp(`${state}.* by retrying its events`));
    for (const path of ['overview', 'redeliveries', 'retries', 'retries/groups?by=key'])
      expect((await call(dashboard, `api/${path}`)).text, path).not.toMatch(hiddenValues);

    await stalled.getByRole('link', { name: 'Open subscription' }).click();
    await page.getByRole('button', { name: /^Pause / }).click();
    await page.getByRole('button', { name: 'Pause', exact: true }).click();
    await page.getByRole('button', { name: /^Resume/ }).click();
    await eventually(() => expect(sent).toEqual(['b']), patient);

    await page.goto(
      `${dashboard.url}#/find?subject=push.due&sequence=${(await call(dashboard, 'api/retries')).body.items[0].sequence}`,
    );
    await shows(page.getByRole('main'), /No attempt used so far\. .*\[redacted\] is over quota/);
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
