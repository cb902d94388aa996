import { once } from 'node:events';
import { Controller } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { NonRetriableException, StanCron, StanOutbox } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { TestBroker } from '../../support/brokers.js';
import { brokers } from '../../support/brokers.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import { startDashboardCommand } from '../../support/dashboard.js';
import { assertAccessible, useBrowser } from '../../support/dashboard-page.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

const patient = { timeoutMs: 60_000 };
const html = '<img src=x onerror="document.title=1">';
const row = brokers.find(({ name }) => name === 'jetstream')!;
const title = `the work that the dashboard shows${row.missing === undefined ? '' : ` (skipped: ${row.missing})`}`;

describe.skipIf(missingChromium || row.missing)(withSkipReason(title), () => {
  const open = useBrowser();
  const postgres = usePostgres();
  let broker: TestBroker;
  beforeAll(async () => {
    broker = await row.start();
  });
  afterAll(() => broker.close());

  const start = (service: string, ...controllers: Type[]) =>
    startServiceApp(broker, { options: { service, drainTimeoutMs: 100 }, controllers });

  /** Without `--allow-writes`, the screen has the same rows and none of their buttons. */
  async function assertReadOnly(page: Page, hash: string, text: RegExp): Promise<void> {
    await page.goto((await startDashboardCommand(broker)).url + hash);
    await shows(page.getByRole('main'), text);
    expect(await page.getByRole('table').getByRole('button').allInnerTexts()).toEqual([]);
  }

  it('shows the throughput of each subscription and of the system, and cancels a running event', async () => {
    const pay = (id: number) => {
      if (id % 4 === 0) throw new NonRetriableException('declined');
    };
    const build = async (_data: unknown, { signal }: StanContext) => {
      await once(signal, 'abort');
      signal.throwIfAborted();
    };
    const { client } = await start(
      'shop',
      listenerFor('payment.made', {}, pay),
      listenerFor('refund.made', {}, () => 0),
      listenerFor('export.due', { timeoutMs: 600_000, perKey: { key: String } }, build),
    );
    await emitAll(client, 'export.due', [html, 'other']);
    let id = 0;
    const timer = setInterval(() => client.emit('payment.made', (id += 1)), 200);
    cleanUpAfterTest(() => clearInterval(timer));
    const dashboard = await startDashboardCommand(broker, ['--allow-writes']);
    const page = await open(dashboard.url);

    const rate = String.raw`(?!0 )[\d.]+`;
    const chart = page.getByRole('region', { name: 'Throughput' });
    await shows(chart, new RegExp(`^Throughput ${rate} handled/s ${rate} failed/s .*peak`));
    expect(await chart.locator('path').count()).toBe(2);
    const table = page.getByRole('region', { name: 'Subscriptions' });
    await shows(table, new RegExp(`payment\\.made Up to date ${rate} ${rate} `));
    await shows(table, /refund\.made Up to date 0 0 /);
    const running = page.getByRole('region', { name: 'Running events' });
    await shows(running, new RegExp(`export\\.due #1 <img src=x.* Listener\\.handle \\S+ \\d+s Cancel…`));
    expect(await page.locator('img').count()).toBe(0);
    await assertAccessible(page);

    await press(page, 'Cancel export.due 1', 'Cancel the event');
    await shows(running, /^(?!.*#1).*export\.due #2/);
    expect(dashboard.audit()).toMatchObject([{ action: 'running/cancel', service: 'shop', sequence: 1, done: 1 }]);
    await page.goto(`${dashboard.url}#/dead-letters?service=shop&subject=export.due`);
    await shows(page.getByRole('main'), /requested by [^\s*]+@/);
    await assertReadOnly(page, '', /Running events .*export\.due #2/);
  });

  it('groups retries by error and by key, filters them, and acts on a group or an event', async () => {
    let isDown = true;
    const handled: string[] = [];
    const send = (customer: string, context: StanContext) => {
      if (!isDown) return handled.push(customer);
      throw new Error(customer === 'acme' ? `no reply to ${context.getSequence()} from /cb?token=hunter` : html);
    };
    const options = { backoffMs: [3_600_000], retry: false, perKey: { key: String } } as const;
    const { client, server } = await start('hooks', listenerFor('webhook.due', options, send));
    const counts = { failed: 0, dead: 0 };
    server.on('handlerError', () => (counts.failed += 1));
    server.on('deadLettered', () => (counts.dead += 1));
    await emitAll(client, 'webhook.due', ['globex', 'globex', 'initech', 'initech', ...upTo(25).map(() => 'acme')]);
    await eventually(() => counts.failed === 29, patient);
    const page = await open('about:blank');
    await assertReadOnly(page, '#/waiting', /Retries 29 /);
    const dashboard = await startDashboardCommand(broker, ['--allow-writes']);
    await page.goto(`${dashboard.url}#/waiting`);
    const retries = page.getByRole('region', { name: 'Retries' });
    const search = async (text: string) => {
      await retries.getByRole('searchbox').fill(text);
      await page.keyboard.press('Enter');
    };

    await shows(
      retries,
      /acme Error: no reply to \* from \/cb\?token=\[redacted\] 25 in .* 2 keys Error: <img .* 4 in /,
    );
    expect(await page.locator('img').count()).toBe(0);
    await assertAccessible(page);
    await search('hunter');
    await shows(retries, /No matching events/);
    await search('ONERROR');
    await retries.getByRole('link', { name: 'By key' }).click();
    await shows(retries, /^Retries 4 (?!.*acme).*globex .* 2 in .*initech .* 2 in /);

    isDown = false;
    await press(page, 'Dead-letter 2 events of globex', 'Dead-letter 2');
    await eventually(() => counts.dead === 2, patient);
    await shows(retries, /^Retries 2 /);
    await retries.getByRole('link', { name: '2', exact: true }).click();
    await press(page, 'Retry webhook.due 3');
    await eventually(() => expect(handled).toEqual(['initech']), patient);
    await press(page, 'Dead-letter webhook.due 4', 'Dead-letter 1');
    await eventually(() => counts.dead === 3, patient);
    await page.goto(`${dashboard.url}#/waiting`);
    await press(page, 'Retry 25 events of webhook.due', 'Retry 25');
    await eventually(() => expect(handled).toHaveLength(26), patient);
    await shows(retries, /No events are waiting in a backoff/);
  });

  it('lists all jobs with their last result and next run, and runs one now', async () => {
    @Controller()
    class Jobs {
      @StanCron('rates.fetch', '0 6 1 1 *')
      fetch(): void {
        throw new NonRetriableException(html);
      }

      @StanCron('report.send', '0 2 1 1 *')
      send(): void {}
    }
    await start('reports', Jobs);
    const page = await open((await startDashboardCommand(broker, ['--allow-writes'])).url);
    await page.getByRole('navigation').getByRole('link', { name: 'Schedules' }).click();
    const table = page.getByRole('region', { name: 'Cron jobs' }).getByRole('table');
    await shows(table, /rates\.fetch 0 6 1 1 \* \(UTC\) None stored .* in \d+.*report\.send .*None stored/);
    for (const subject of ['rates.fetch', 'report.send']) await press(page, `Run now: ${subject}`, 'Run');
    await shows(table, /rates\.fetch .*manual Failed .*<img src=x.*report\.send .*manual Succeeded/);
    await assertAccessible(page);
    await assertReadOnly(page, '#/schedules', /report\.send/);
  });

  it('pages, filters and runs the schedules of an outbox, and hides their redacted values', async () => {
    const schema = postgres.schema();
    const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
    const handled: unknown[] = [];
    const { app } = await startServiceApp(broker, {
      options: { service: 'digests', store, outbox: true },
      controllers: [listenerFor('digest.due', {}, (data) => handled.push(data))],
    });
    const toEvent = (id: string, data: object) => ({
      subject: 'digest.due',
      data,
      options: { id, cron: '0 9 29 2 *' },
    });
    const events = upTo(50).map((number) => toEvent(`tenant-${number}`, { plan: 'gold' }));
    events.push(toEvent(html, {}), toEvent('user-hunter22', { token: 'hunter22' }));
    await store.transaction((tx) => app.get(StanOutbox).addMany(tx, events));
    const flags = ['--database', postgres.url, '--schema', schema];
    const dashboard = await startDashboardCommand(broker, [...flags, '--allow-writes']);
    const page = await open(`${dashboard.url}#/schedules?service=digests`);
    const table = page.getByRole('table');
    await shows(table, /digest\.due 0 9 29 2 \* \(UTC\) tenant-1 .* in \d+/);
    await assertAccessible(page);
    await page.getByRole('link', { name: /Next/ }).click();
    await shows(table, /\[redacted \w{8}\]/);
    expect(await page.content()).not.toContain('hunter22');
    await table.getByRole('button', { name: /Run now.*redacted/ }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Run', exact: true }).click();
    await eventually(() => expect(handled).toEqual([{ token: 'hunter22' }]), patient);

    for (const [id, text] of [
      [html, /<img src=x/],
      ['user-hunter22', /No matching schedules/],
    ] as const) {
      await page.getByLabel('Schedule id').fill(id);
      await page.keyboard.press('Enter');
      await shows(page.getByRole('main'), text);
      expect(await page.locator('img').count()).toBe(0);
    }

    await page.goto(`${(await startDashboardCommand(broker, [...flags, '--no-payloads'])).url}#/schedules?id=tenant-7`);
    await table.getByText('tenant-7').click();
    await shows(table, /tenant-7 Payload This dashboard does not show payloads/);
    expect(await table.getByRole('button').allInnerTexts()).toEqual([]);
  });

  it('shows the options of an outbox schedule, links a failed run to its occurrences, and cancels schedules', async () => {
    const schema = postgres.schema();
    const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
    const decline = () => Promise.reject(new NonRetriableException('declined'));
    const { app, server } = await startServiceApp(broker, {
      options: { service: 'plans', store, outbox: true },
      controllers: [listenerFor('renewal.due', {}, decline)],
    });
    let deadLetters = 0;
    server.on('deadLettered', () => (deadLetters += 1));
    const monthly = { every: { months: 1 }, from: new Date('2080-01-31T12:00Z'), times: 12, missed: 'all' } as const;
    const events = ['acme', 'eu/acme', 'bolt'].map((id) => ({
      subject: 'renewal.due',
      data: {},
      options: { id, ...monthly },
    }));
    await store.transaction((tx) => app.get(StanOutbox).addMany(tx, events));
    const dashboard = await startDashboardCommand(broker, [
      '--database',
      postgres.url,
      '--schema',
      schema,
      '--allow-writes',
    ]);
    const page = await open(`${dashboard.url}#/schedules?service=plans`);
    const [main, section] = [page.getByRole('main'), page.getByRole('region', { name: 'Outbox schedules' })];
    await shows(section, /every 1 month \(UTC\), from .* 2080 .*, 12 times, missed: all acme/);

    for (const id of ['eu/acme', 'acme']) await press(page, `Run now: renewal.due ${id}`, 'Run');
    await eventually(() => deadLetters === 2, patient);
    await page.getByRole('link', { name: 'Occurrences: renewal.due acme' }).click();
    await shows(main, /\b1 match\..*declined/);

    await page.goBack();
    await press(page, 'Cancel: renewal.due bolt', 'Delete');
    await eventually(async () => expect(await section.innerText()).not.toContain('bolt'), patient);
    await shows(section, /eu\/acme/);
    await press(page, 'Cancel all matching…', 'Delete');
    await shows(main, /No matching schedules/);
  });

  it('links an event and its dead letter to their trace', async () => {
    const fail = () => Promise.reject(new NonRetriableException('no seat'));
    const { client } = await start('seats', listenerFor('seat.taken', {}, fail));
    const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
    for (const traceparent of [html, `00-${traceId}-00f067aa0ba902b7-01`])
      await client.emitAsync('seat.taken', {}, { headers: { traceparent } });
    await eventually(async () => (await broker.facts.storedCount('seats:dead')) === 2, patient);
    const { url } = await startDashboardCommand(broker, ['--trace-url', 'https://traces.example/t/{traceId}']);
    const page = await open(`${url}#/dead-letters?service=seats`);
    const link = page.getByRole('link', { name: 'Open trace' });
    expect(await link.getAttribute('href')).toBe(`https://traces.example/t/${traceId}`);
    await page.getByRole('link', { name: 'What did the other services do' }).click();
    await shows(page.getByRole('main'), /1 match/);
    expect(await link.getAttribute('href')).toBe(`https://traces.example/t/${traceId}`);
    await page.goto(`${url}#/find?subject=seat.taken&sequence=1`);
    await shows(page.getByRole('main'), /1 match.*<img src=x/);
    expect(await link.count()).toBe(0);
  });

  it('names the durable of a removed handler, and forgets it after a confirmation', async () => {
    const [kept, removed] = ['order.paid', 'order.archived'].map((subject) => listenerFor(subject, {}, () => 0));
    await (await start('billing', kept!, removed!)).close();
    const { client } = await start('billing', kept!);
    await client.emitAsync('order.archived', {});
    const page = await open(`${(await startDashboardCommand(broker, ['--allow-writes'])).url}#/?q=billing`);
    const main = page.getByRole('main');
    await shows(main, /^(?!.*Service down: billing).*Durable without a handler: billing.*order\.archived No handler/);
    await press(page, 'Forget billing on order.archived');
    await shows(page.getByRole('dialog'), /with 1 event that it has not handled/);
    await press(page, 'Forget');
    await shows(page.getByRole('region', { name: 'Subscriptions' }), /^(?!.*order\.archived).*order\.paid/);
  });

  it('forgets only the old durable of a service that has a new durableName', async () => {
    const startWith = (durableName: string) =>
      start(
        'ledger',
        listenerFor('entry.made', { durableName }, () => 0),
      );
    await (await startWith('before')).close();
    await (await startWith('restored')).client.emitAsync('entry.made', {});
    const { url } = await startDashboardCommand(broker, ['--allow-writes']);
    const page = await open(`${url}#/subscription?service=ledger&subject=entry.made`);
    await press(page, 'Forget ledger on entry.made');
    await shows(page.getByRole('dialog'), /deletes the durable before/);
    await press(page, 'Forget');
    await eventually(async () =>
      expect(await broker.facts.subscriptions('entry.made')).toMatchObject([{ is_offline: false }]),
    );
  });
});

async function press(page: Page, ...names: string[]): Promise<void> {
  for (const name of names) await page.getByRole('button', { name, exact: true }).click();
}
