// @module-tag starts-first
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Controller } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { NonRetriableException, StanCron, StanOutbox } from 'nestjs-stan';
import type { StanServiceOptions } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import type { Page, Request } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { TestBroker } from '../../support/brokers.js';
import { brokers } from '../../support/brokers.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import { startDashboardCommand } from '../../support/dashboard.js';
import { assertAccessible, useBrowser } from '../../support/dashboard-page.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, quietFor } from '../../support/wait.js';

const patient = { timeoutMs: 60_000 };
const html = '<img src=x onerror="document.title=1"><b>bold</b>';

describe.skipIf(missingChromium)(withSkipReason('the dashboard in Chromium'), () => {
  const postgres = usePostgres();
  const open = useBrowser();

  for (const row of brokers.filter(({ name }) => !name.startsWith('embedded'))) {
    const title = row.missing === undefined ? row.title : `${row.title} (skipped: ${row.missing})`;
    describe.skipIf(row.missing)(title, () => {
      let broker: TestBroker;
      beforeAll(async () => {
        broker = await row.start();
      });
      afterAll(() => broker.close());

      // The page is the same on both brokers, and axe-core is slow.
      const checkLayout = (page: Page) => (row.name === 'jetstream' ? assertAccessible(page) : undefined);

      it('finds, searches and replays the dead letters of a bad deploy as a group, by keyboard', async () => {
        const handled: string[] = [];
        let isFixed = false;
        const handle = ({ id }: { id: string }) => {
          if (id === 'html') throw new NonRetriableException(html);
          if (!isFixed) throw new NonRetriableException(`order ${id} has no currency`);
          handled.push(id);
        };
        const { client } = await startServiceApp(broker, {
          options: { service: 'billing' },
          controllers: [listenerFor('order.created', {}, handle)],
        });
        await startServiceApp(broker, {
          options: { service: 'mail' },
          controllers: [listenerFor('order.created', {}, () => 0)],
        });
        const orders = upTo(30).map((index) => ({ id: `ord_${index}`, paymentToken: 'hunter2' }));
        await emitAll(client, 'order.created', [...orders, { id: 'html', note: html }]);
        await eventually(async () => (await broker.facts.storedCount('billing:dead')) === 31, patient);
        const dashboard = await startDashboardCommand(broker, ['--allow-writes', '--label', 'production']);
        const page = await open(await startProxy(dashboard.url));
        const main = page.getByRole('main');

        await shows(page.getByRole('region', { name: 'Findings' }), /Dead letters: billing 31 open dead letters/);
        await checkLayout(page);
        await pressByKeyboard(page, 'Open dead letters');
        await shows(main, /2 causes .* 30 order \S+ has no currency.* "paymentToken": redacted/);
        await checkLayout(page);

        await page.getByRole('searchbox').fill('onerror');
        await page.keyboard.press('Enter');
        await shows(main, /Newest 1 .*"note": "<img src=x onerror=.*<b>bold<\/b>"/);
        expect(await page.locator('img, main b:text-is("bold")').count()).toBe(0);
        await page.getByRole('link', { name: 'What did the other services do' }).click();
        await shows(main, /1 match.* billing Dead letter .*<b>bold<\/b>.* mail Acked/);
        expect(await main.innerText()).not.toContain('may not be the event');
        await checkLayout(page);

        isFixed = true;
        await page.getByRole('navigation').getByRole('link', { name: 'Dead letters' }).click();
        await pressByKeyboard(page, 'Replay 30…');
        await shows(page.getByRole('dialog'), /Replay 30 dead letters of billing\? production.*billing and mail/);
        await checkLayout(page);
        await page.keyboard.press('Escape');
        await shows(page.locator(':focus'), /^Replay 30…$/);
        await page.keyboard.press('Enter');
        await pressByKeyboard(page, 'Replay 30');
        await shows(main, /1 cause .*Replayed 30 dead letters\. 30 handled/);
        await eventually(() => expect(handled.toSorted()).toEqual(orders.map(({ id }) => id).sort()), patient);
        expect(dashboard.audit()).toMatchObject([{ action: 'dead-letters/replay', target: 'handler', done: 30 }]);
      });

      if (row.name === 'jetstream')
        it("shows a handler's schedule, backoff and rate limit, and runs a job on request", async () => {
          @Controller()
          class Reports {
            @StanCron('reports.send', '0 2 1 1 *', { backoffMs: [60_000, 7_200_000], rateLimit: 'mail' })
            send(): void {}
          }
          const rateLimiters = { mail: { consume: () => Promise.resolve() } };
          await startServiceApp(broker, { options: { service: 'reports', rateLimiters }, controllers: [Reports] });
          const page = await open((await startDashboardCommand(broker, ['--allow-writes'])).url);
          await page.getByRole('searchbox', { name: 'Filter by service or subject' }).fill('reports');
          const timing = /0 2 1 1 \* \(UTC\), next at .*Retries after 1m, 2h.*Rate limit: mail/;
          await shows(page.getByRole('region', { name: 'Subscriptions' }), timing);

          await page.getByRole('link', { name: 'reports.send' }).click();
          await shows(page.getByRole('region', { name: 'Schedule' }), /No run is stored/);
          await page.getByRole('button', { name: 'Run now: reports.send' }).click();
          await page.getByRole('button', { name: 'Run', exact: true }).click();
          await shows(page.getByRole('region', { name: 'Schedule' }), /Last run .*manual Succeeded/);
        });

      if (row.name === 'jetstream')
        it('leads from each of five incidents at once to its cause, and to its repair', async () => {
          const own = await row.start();
          cleanUpAfterTest(() => own.close());
          const start = (service: string, controller: Type, more: Partial<StanServiceOptions> = {}) =>
            startServiceApp(own, { options: { service, drainTimeoutMs: 100, ...more }, controllers: [controller] });
          const fail = (message: string) => () => Promise.reject(new Error(message));
          let runs = 0;
          @Controller()
          class Reports {
            @StanCron('report.build', '*/5 * * * * *')
            build(): void {
              runs += 1;
            }
          }
          const slowly = () => quietFor(500);
          const { client } = await start(
            'search',
            listenerFor('product.updated', { concurrency: 1, maxInFlight: 2, ackWaitMs: 5_000 }, slowly),
          );
          await emitAll(client, 'product.updated', upTo(100));
          const timer = setInterval(() => client.emit('product.updated', {}), 100);
          cleanUpAfterTest(() => clearInterval(timer));
          await start(
            'hooks',
            listenerFor(
              'webhook.due',
              { backoffMs: [3_600_000], ackWaitMs: 600_000 },
              fail('the partner responded with 503'),
            ),
          );
          const rateLimiters = { provider: { consume: fail('Redis is down') } };
          await start(
            'mail',
            listenerFor('mail.due', { rateLimit: 'provider', ackWaitMs: 600_000 }, () => 0),
            { rateLimiters },
          );
          await start(
            'orders',
            listenerFor('ticket.created', { ackMode: 'manual', ackWaitMs: 1_000 }, () => 0),
          );
          await emitAll(
            client,
            'webhook.due',
            upTo(250).map((id) => ({ customer: `customer-${id}` })),
          );
          for (const subject of ['mail.due', 'ticket.created']) await emitAll(client, subject, upTo(5));
          // A run that comes due during the shutdown would make the finding `offline`, so the service then starts again.
          const stopAfterRun = async () => {
            const runsBefore = runs;
            const reports = await start('reports', Reports, { drainTimeoutMs: 30_000 });
            await eventually(() => runs > runsBefore, patient);
            await reports.close();
            expect((await runCommand(own, 'lag', '--subject', 'report.build', '--above', '0')).exitCode).toBe(0);
          };
          await eventually(stopAfterRun, patient);
          await eventually(
            async () => {
              const { out, exitCode } = await runCommand(own, 'doctor', '--json');
              const rules = ['stalled', 'schedule-missed', 'unhealthy', 'backlog-growing', 'no-limits', 'retrying'];
              expect([exitCode, JSON.parse(out).map(({ rule }) => rule)]).toEqual([1, rules]);
            },
            { timeoutMs: 60_000 },
          );

          const dashboard = await startDashboardCommand(own, ['--allow-writes']);
          const page = await open(dashboard.url);
          const main = page.getByRole('main');
          await shows(main, /^1 error, 3 warnings and 1 failing subscription(?!.*(Up to date|nestjs-stan ))/);
          await checkLayout(page);
          const follow = async (title: string) => {
            await page.getByRole('navigation').getByRole('link', { name: 'Overview' }).click();
            await page.getByRole('listitem').filter({ hasText: title }).getByRole('link').click();
          };

          await follow('Stalled: orders');
          await shows(
            main,
            /^orders on ticket\.created Stalled .*must call context\.ack\(\).* Instances .*Listener\.handle/,
          );
          await follow('Health is degraded: mail');
          await shows(main, /^mail on mail\.due Failing .*rate limiter "provider" fails: Redis is down/);
          await follow('Backlog is growing: search');
          await shows(
            main,
            /Falling behind .*raise concurrency.* In per second [\d.]+ Handled per second [\d.]+ .*Not sent yet/,
          );
          await follow('Job is not running: reports');
          await shows(main, /^reports on report\.build Offline .*has missed its run .*No instance is running/);
          await follow('Events are being retried: hooks');
          await shows(main, /250 failing .* 20 of 250 .*#1 Error: the partner responded with 503 1 of 2 .*, in \d+m/);
          await checkLayout(page);
          await page.getByRole('button', { name: 'Dead-letter event 1', exact: true }).click();
          await page.getByRole('button', { name: 'Dead-letter 1' }).click();
          await shows(page.getByRole('navigation'), /Dead letters 1 Waiting 249/);
          await page.getByRole('button', { name: 'Retry event 3', exact: true }).click();
          await shows(main, /1 event will be retried now/);
          expect(dashboard.audit()).toMatchObject([
            { action: 'retries/dead-letter', service: 'hooks', sequences: [1], done: 1 },
            { action: 'retries/retry', service: 'hooks', sequences: [3], done: 1 },
          ]);
          await page.getByRole('link', { name: 'Open retries' }).click();
          await shows(
            page.getByRole('region', { name: 'Retries' }),
            /hooks webhook\.due .*responded with 503 248 .*Retry…/,
          );
          await page.goBack();
          await page.getByRole('link', { name: '#2', exact: true }).click();
          await shows(main, /hooks Failing .*responded with 503.*Retry ?Dead-letter….*customer-1/);
        });

      it('follows one order across subjects, and lists its failed event as waiting for a redelivery', async () => {
        const own = await row.start();
        cleanUpAfterTest(() => own.close());
        const fail = () => Promise.reject(new Error('no courier'));
        const { client } = await startServiceApp(own, {
          options: { service: 'parcels' },
          controllers: [listenerFor('parcel.due', {}, fail)],
        });
        for (const subject of ['payment.made', 'parcel.due']) await client.emitAsync(subject, { id: 42 });
        const page = await open(`${(await startDashboardCommand(own)).url}#/find`);
        await page.getByLabel('Value').fill('42');
        await page.keyboard.press('Enter');
        await shows(page.getByRole('main'), /2 matches.* on 2 subjects.*payment\.made #1.*parcel\.due #1/);
        await page.getByRole('navigation').getByRole('link', { name: 'Waiting' }).click();
        await shows(page.getByRole('region', { name: 'Redeliveries' }), /parcels parcel\.due #1 Error: no courier/);
        await checkLayout(page);
      });

      it('pauses and resumes a subscription, and offers no action when read-only', async () => {
        const handled: unknown[] = [];
        const { client, server } = await startServiceApp(broker, {
          options: { service: 'shipping' },
          controllers: [listenerFor('order.paid', {}, (data) => handled.push(data))],
        });
        const page = await open(`${(await startDashboardCommand(broker, ['--allow-writes'])).url}#/?q=shipping`);
        const table = page.getByRole('table');
        await page.getByRole('button', { name: 'Pause shipping on order.paid' }).click();
        await page.getByLabel('Resume').selectOption('After 1 hour');
        await page.getByRole('dialog').getByRole('button', { name: 'Pause' }).click();
        await shows(table, /shipping order\.paid Paused by \S+ until .*\d\d:\d\d/);
        await eventually(() => server.subscriptions().some(({ state }) => state === 'paused'), patient);
        await client.emitAsync('order.paid', 1);

        const readOnly = await open(`${(await startDashboardCommand(broker)).url}#/?q=shipping`);
        await shows(readOnly.getByRole('table'), /Paused/);
        expect(
          await readOnly
            .getByRole('main')
            .getByRole('button', { name: /Pause|Resume/ })
            .count(),
        ).toBe(0);
        expect(handled).toEqual([]);

        await page.getByRole('button', { name: 'Resume shipping on order.paid' }).click();
        await eventually(() => expect(handled).toEqual([1]), patient);
        await shows(page.getByRole('main'), /shipping has resumed order\.paid/);
      });

      it('discards a stuck outbox event, so that the one behind it is published', async () => {
        const schema = postgres.schema();
        const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
        const handled: unknown[] = [];
        const { app } = await startServiceApp(broker, {
          options: { service: 'tickets', store, outbox: true },
          controllers: [listenerFor('ticket.created', {}, (data) => handled.push(data))],
        });
        const outbox = app.get(StanOutbox);
        await store.transaction(async (tx) => {
          for (const id of ['large', 'behind']) await outbox.add(tx, 'ticket.created', id, { id, key: 'a' });
          await outbox.add(tx, 'ticket.expired', {}, { id: 'later', delayMs: 3_600_000 });
          // As if the broker's limit had been lowered after the commit.
          await tx.query(`UPDATE ${schema}.outbox SET payload = $1 WHERE id = 'large'`, [Buffer.alloc(1_400_000, '1')]);
        });
        await eventually(async () => (await outbox.stats()).refused === 1, patient);
        const flags = ['--allow-writes', '--database', postgres.url, '--schema', schema];
        const page = await open((await startDashboardCommand(broker, flags)).url);

        await page.getByRole('link', { name: 'Open outbox' }).first().click();
        await shows(page.getByRole('region', { name: 'Outbox' }), /large Refused .* 1\.4 MB .* behind Waiting/);
        await shows(
          page.getByRole('region', { name: 'Delayed events' }),
          /ticket\.expired later the outbox of tickets/,
        );
        await checkLayout(page);
        await page.getByRole('button', { name: 'Discard large' }).click();
        await page.getByRole('button', { name: 'Discard 1' }).click();
        await eventually(() => expect(handled).toEqual(['behind']), patient);
      });

      it('shows the broker as unavailable while it is down, and recovers without a reload', async () => {
        await startServiceApp(broker, {
          options: { service: 'search' },
          controllers: [listenerFor('ticket.sold', {}, () => 0)],
        });
        const page = await open((await startDashboardCommand(broker, ['--timeout', '2s'])).url);
        const main = page.getByRole('main');
        await shows(main, /search ticket\.sold Up to date/);

        await broker.kill();
        await shows(main, /^The broker is unavailable .*Subscriptions are unavailable/);
        await shows(page.getByRole('navigation'), /Dead letters \?/);
        await page.getByRole('navigation').getByRole('link', { name: 'Dead letters' }).click();
        await shows(main, /^Dead letters Unavailable/);

        await broker.restart();
        await page.getByRole('navigation').getByRole('link', { name: 'Overview' }).click();
        await shows(main, /search ticket\.sold/);
      });
    });
  }

  describe('with scripted responses', () => {
    const at = new Date().toISOString();
    const subscription = (service: string, behind: number) => ({
      service,
      subject: 'a',
      state: 'behind',
      behind,
      unacked: 0,
    });
    const overview = (subscriptions: object[]) => ({
      at,
      subscriptions,
      findings: [],
      waiting: {},
      unavailable: [],
      deadLetters: [
        { service: 'billing', queue: 'billing:dead', open: 2_500, bySubject: {}, byService: {}, partial: false },
      ],
    });

    /** Serves the real page, and replies to its API requests with `replies`, by route. */
    async function openScripted(hash: string, replies: Record<string, (request: Request) => unknown>): Promise<Page> {
      const broker = await brokers.find(({ name }) => name === 'embedded')!.start();
      cleanUpAfterTest(() => broker.close());
      const { url } = await startDashboardCommand(broker, ['--allow-writes']);
      const page = await open('about:blank');
      const throughput = () => ({
        handledPerSecond: 0,
        failedPerSecond: 0,
        subscriptions: [],
        startedAt: at,
        history: [],
      });
      for (const [name, reply] of Object.entries<(request: Request) => unknown>({
        throughput,
        running: () => ({ items: [] }),
        ...replies,
      }))
        await page.route(
          ({ pathname }) => pathname === `/api/${name}`,
          async (route) => route.fulfill({ json: await reply(route.request()) }),
        );
      await page.goto(url + hash);
      return page;
    }

    it('lists subscriptions with the same state and backlog by their failures, then by their dead letters', async () => {
      const ok = (service: string, unacked = 0) => ({ ...subscription(service, 0), state: 'ok', unacked });
      const subscriptions = [
        { ...subscription('paused', 0), state: 'paused' },
        subscription('far-behind', 9),
        subscription('behind', 5),
        subscription('behind-with-failures', 5),
        ok('busy', 2),
        ok('idle'),
        ok('with-dead-letter'),
        ok('with-failures'),
      ];
      const byService = { 'with-dead-letter': { open: 1, bySubject: { a: 1 } } };
      const deadLetters = [{ queue: 'all', service: '', open: 1, bySubject: { a: 1 }, byService, partial: false }];
      const rates = { handledPerSecond: 1, failedPerSecond: 0.5 };
      const failing = ['behind-with-failures', 'with-failures'].map((service) => ({ service, subject: 'a', ...rates }));
      const page = await openScripted('', {
        overview: () => ({ ...overview(subscriptions), deadLetters }),
        throughput: () => ({ ...rates, subscriptions: failing, startedAt: at, history: [] }),
      });
      const table = page.getByRole('table');
      await shows(table, /with-failures a Up to date 1(\.0)? 0\.5/);
      expect(await table.getByRole('rowheader').allInnerTexts()).toEqual([
        'paused',
        'far-behind',
        'behind-with-failures',
        'behind',
        'with-failures',
        'with-dead-letter',
        'busy',
        'idle',
      ]);
    });

    it('keeps the order of rows under the pointer, and their values while refreshing is stopped', async () => {
      let rows = [subscription('first', 9), subscription('second', 5)];
      const page = await openScripted('', { overview: () => overview(rows) });
      const table = page.getByRole('table');
      await table.getByText('first').hover();
      rows = [subscription('second', 77), subscription('first', 9)];
      await page.clock.fastForward(5_000);
      await shows(table, /first .* second .* 77/);

      await page.getByRole('button', { name: 'Stop refreshing' }).click();
      await shows(table, /second .* first/);
      rows = [subscription('third', 1)];
      for (let refresh = 0; refresh < 3; refresh += 1) await page.clock.runFor(6_000);
      await shows(table, /second .* first/);
      await page.getByRole('button', { name: 'Resume refreshing' }).click();
      await shows(table, /third/);
    });

    it('does not poll while the tab is hidden, and reloads when it is shown', async () => {
      const page = await openScripted('', { overview: () => overview([subscription('first', 9)]) });
      await shows(page.getByRole('table'), /first/);
      const setHidden = (isHidden: boolean) =>
        page.evaluate(`Object.defineProperty(document, 'hidden', { value: ${isHidden}, configurable: true });
          document.dispatchEvent(new Event('visibilitychange'))`);
      await setHidden(true);
      await page.evaluate('window.requests = 0; window.fetch = () => new Promise(() => (requests += 1)); 0');
      await page.clock.runFor(20_000);
      expect(await page.evaluate('requests')).toBe(0);
      await setHidden(false);
      // The overview, the throughput and the running events.
      await eventually(async () => expect(await page.evaluate('requests')).toBe(3));
    });

    it('sends the request that each button names, also for the group "other"', async () => {
      const [service, subject] = ['billing', 'a'];
      const queue = 'billing:dead';
      const group = { queue, subject, handler: 'h', error: { name: 'Error', message: '' }, open: 2, lastSequence: 500 };
      const groups = [...upTo(200), 'other'].map((id) => ({ ...group, id, firstAt: at, lastAt: at, perMinute: [1] }));
      const entity = { service, subject, stream: 'order', since: at, parked: 2, attempts: 1, expected: 3 };
      const refused = { service, subject, id: 'e', state: 'refused', refusals: 1, bytes: 1 };
      const event = { subject, sequence: 7, storedAt: at, headers: {}, payload: { text: '{}', bytes: 2 } };
      const list = (...items: object[]) => ({ items, unavailable: [], warnings: [], outbox: [], delayed: [] });
      const actions = ['dead-letters/drop', 'outbox/retry', 'parked/retry', 'parked/skip', 'dead-letters/add'];
      const page = await openScripted('#/dead-letters?group=other', {
        info: () => ({ driver: 'stan', label: null, user: 'ann', readOnly: false, payloads: true, stores: 1 }),
        overview: () => overview([]),
        'dead-letters/groups': (request) =>
          request.url().includes('cursor') ? list(groups[200]!) : { ...list(...groups.slice(0, 200)), next: '200' },
        'dead-letters': () => list(),
        outbox: () => list(refused, { ...refused, state: 'waiting' }),
        parked: () =>
          list(
            { ...entity, key: 'x', state: 'failing', version: 3 },
            { ...entity, key: 'y', state: 'missing', version: 6 },
          ),
        delayed: () => list(),
        events: () => ({
          ...list({ ...event, deadLetters: [], services: [{ service, state: 'failing' }] }),
          searched: 1,
        }),
        ...Object.fromEntries(actions.map((action) => [action, () => ({ done: 1, remaining: 0 })])),
      });
      const press = async (...names: string[]) => {
        const sent = page.waitForRequest((request) => request.method() === 'POST');
        for (const name of names) await page.getByRole('button', { name, exact: true }).click();
        const request = await sent;
        return [request.url().split('/api/')[1], request.postDataJSON()];
      };

      await shows(page.getByRole('main'), /More than 200 causes/);
      expect(await press('Drop 2…', 'Drop 2')).toEqual([
        'dead-letters/drop',
        { service, queue, group: 'other', upTo: 500 },
      ]);
      await page.evaluate('location.hash = "#/waiting"');
      expect(await press('Retry e')).toEqual(['outbox/retry', { service, subject, id: 'e' }]);
      // Discarding deletes the first event with an id, so the second has no button.
      expect(await page.getByRole('button', { name: 'Discard e' }).count()).toBe(1);
      const order = { service, stream: 'order' };
      expect(await press('Retry order x')).toEqual(['parked/retry', { ...order, key: 'x' }]);
      expect(await press('Skip order x', 'Skip')).toEqual([
        'parked/skip',
        { ...order, key: 'x', upTo: 3, ifParked: 'delete' },
      ]);
      expect(await press('Skip order y', 'Skip')).toEqual([
        'parked/skip',
        { ...order, key: 'y', upTo: 5, ifParked: 'reject' },
      ]);
      await shows(page.locator('body'), /Skipped version 5 of order y/);
      await page.evaluate('location.hash = "#/find?subject=a&sequence=7&deadLetter=4"');
      await shows(page.getByRole('main'), /may not be the event of dead letter 4/);
      const added = { service, subject, sequences: [7] };
      expect(await press('Dead-letter event 7', 'Dead-letter 1')).toEqual(['dead-letters/add', added]);
    });

    it.each(['group=gone', 'subject=b'])('offers no action on another cause for a link with %s', async (filter) => {
      const group = { id: 'g', subject: 'a', error: { name: 'Error', message: '' }, open: 7, lastAt: at };
      const page = await openScripted(`#/dead-letters?service=billing&${filter}`, {
        overview: () => overview([]),
        'dead-letters/groups': () => ({ items: [group], partial: false }),
      });
      await shows(page.getByRole('main'), /1 cause .* has no open dead letters/);
      expect(await page.getByRole('button', { name: /Drop|Replay/ }).count()).toBe(0);
    });

    it('links a finding about a setting to what it affects, and never to an empty list', async () => {
      const finding = { severity: 'warning', rule: 'forgets-too-early', finding: 'it expires', remedy: 'change it' };
      const findings = ['a', 'first:control', 'billing:dead', 'unread'].map((subject) => ({ ...finding, subject }));
      const page = await openScripted('', { overview: () => ({ ...overview([subscription('first', 9)]), findings }) });
      const list = page.getByRole('region', { name: 'Findings' });
      await list.getByRole('button', { name: 'Show 3 more findings' }).click();
      await shows(list, /Hide 3/);
      const links = await list.getByRole('link').evaluateAll((all) => all.map((link) => link.getAttribute('href')));
      expect(links).toEqual(['#/?q=a', '#/?q=first', '#/dead-letters?service=billing']);
    });

    it('keeps a dialog open that follows a cancelled one at once', async () => {
      const group = {
        id: 'g',
        subject: 'a',
        error: { name: 'Error', message: '' },
        open: 7,
        firstAt: at,
        lastAt: at,
        perMinute: [1],
      };
      const page = await openScripted('#/dead-letters', {
        overview: () => overview([]),
        'dead-letters/groups': () => ({ items: [group], partial: false }),
        'dead-letters': () => ({ items: [], partial: false }),
      });
      await page.getByRole('button', { name: 'Replay 7…' }).click();
      // A busy browser handles input before the queued `close` event.
      await page.evaluate(`(async () => {
        const closed = new Promise((resolve) => document.querySelector('dialog').addEventListener('close', resolve));
        for (const label of ['Cancel', 'Drop'])
          await [...document.querySelectorAll('button')].find((one) => one.textContent.startsWith(label)).click();
        await closed;
      })()`);
      expect(await page.getByRole('dialog').allInnerTexts()).toEqual([expect.stringContaining('Drop 7 dead letters')]);
    });

    it('repeats a long replay with its progress until the user stops it', async () => {
      const error = { name: 'Error', message: 'failed' };
      const group = {
        id: 'g',
        subject: 'a',
        handler: 'h',
        error,
        open: 2_500,
        firstAt: at,
        lastAt: at,
        perMinute: [1],
      };
      let requests = 0;
      const page: Page = await openScripted('#/dead-letters', {
        overview: () => overview([]),
        'dead-letters/groups': () => ({ items: [{ ...group, lastSequence: 2_500 }], partial: false }),
        'dead-letters': () => ({ items: [], partial: false }),
        'dead-letters/replay': async () => {
          requests += 1;
          if (requests === 2) {
            await shows(page.getByRole('dialog'), /1,000 done, 1,500 remaining/);
            await page.getByRole('button', { name: 'Stop', exact: true }).click();
          }
          return { done: 1_000, remaining: 2_500 - requests * 1_000 };
        },
      });
      await page.getByRole('button', { name: 'Replay 2,500…' }).click();
      await page.getByRole('dialog').getByRole('button', { name: 'Replay 2,500' }).click();
      await shows(page.getByRole('main'), /Replayed 2,000 dead letters\. Stopped with 500 remaining\./);
      expect(requests).toBe(2);
    });
  });
});

/** Reaches a link or button with the Tab key alone, and presses Enter. */
async function pressByKeyboard(page: Page, text: string): Promise<void> {
  await page.getByText(text, { exact: true }).waitFor();
  const tab = async () => {
    await page.keyboard.press('Tab');
    expect(await page.evaluate('document.activeElement.textContent')).toBe(text);
  };
  await eventually(tab, { ...patient, intervalMs: 0 });
  await page.keyboard.press('Enter');
}

/** A reverse proxy that serves `target` under /ops, and strips that path. Its URL has no trailing slash. */
async function startProxy(target: string): Promise<string> {
  const proxy = createServer((incoming, outgoing) => {
    const { method, headers, url = '' } = incoming;
    if (!/^\/ops([/?]|$)/.test(url)) return void outgoing.writeHead(404).end();
    const forwarded = request(target + url.replace(/^\/ops\/?/, ''), { method, headers, agent: false }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
    );
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()));
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  cleanUpAfterTest(() => proxy.close().closeAllConnections());
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops`;
}
