// @module-tag starts-first
import { broadcast, NonRetriableException } from 'nestjs-stan';
import type { StanServiceOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { TestBroker } from '../../support/brokers.js';
import { brokers } from '../../support/brokers.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import { call, startDashboardCommand } from '../../support/dashboard.js';
import { assertAccessible, useBrowser } from '../../support/dashboard-page.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually, latch } from '../../support/wait.js';

const patient = { timeoutMs: 60_000 };

describe.skipIf(missingChromium)(withSkipReason('the states that the dashboard shows'), () => {
  const postgres = usePostgres();
  const open = useBrowser();

  for (const row of brokers.filter(({ name }) => !name.startsWith('embedded'))) {
    const title = row.missing === undefined ? row.title : `${row.title} (skipped: ${row.missing})`;
    describe.skipIf(row.missing)(title, () => {
      let broker: TestBroker;
      beforeAll(async () => {
        broker = await row.start({ maxMessages: 20, hasOwnStreams: true });
      });
      afterAll(() => broker.close());

      /** Starts a service whose handlers share their options and code. */
      const start = (
        service: string,
        subjects: readonly string[],
        handle: (event: { id: string }) => unknown,
        options: StanSubscriptionOptions = {},
        more: Partial<StanServiceOptions> = {},
      ) =>
        startServiceApp(broker, {
          options: { service, drainTimeoutMs: 100, ...more },
          controllers: subjects.map((subject) => listenerFor(subject, options, handle)),
        });
      const startDashboard = (...flags: string[]) => startDashboardCommand(broker, ['--allow-writes', ...flags]);
      const untilStored = (subject: string, count: number) =>
        eventually(async () => (await broker.facts.storedCount(subject)) === count, patient);

      it('keeps the row of a paused broadcast handler, and resumes it', async () => {
        const handled: string[] = [];
        const { client } = await start('cache', ['price.changed'], ({ id }) => handled.push(id), broadcast());
        const page = await open(`${(await startDashboard()).url}#/?q=price.changed`);
        const table = page.getByRole('region', { name: 'Subscriptions' });
        await pause(page, /if it restarts before that, it never gets the events/);
        await shows(table, /price\.changed Paused by .* unknown .*Resume/);
        await table.getByRole('button', { name: /^Resume/ }).click();
        await shows(table, /price\.changed Up to date/);
        await client.emitAsync('price.changed', { id: 'a' });
        await eventually(() => expect(handled).toEqual(['a']), patient);
      });

      it('pauses and resumes a broadcast handler on all instances from the row of one', async () => {
        for (const clientId of ['rates-0', 'rates-1'])
          await start('rates', ['rate.changed'], () => 0, broadcast(), { clientId });
        const page = await open(`${(await startDashboard()).url}#/?q=rate.changed`);
        const table = page.getByRole('region', { name: 'Subscriptions' });
        await shows(table, /(rate\.changed Up to date.*){2}/);
        await pause(page);
        await shows(table, /(rate\.changed Paused by .* unknown .*Resume.*){2}/);
        await table
          .getByRole('button', { name: /^Resume/ })
          .last()
          .click();
        await shows(table, /(rate\.changed Up to date.*){2}/);
      });

      it('shows a pause and its backlog during a long run', async () => {
        const [started, finished] = [latch(), latch()];
        const { client } = await start('export', ['export.due'], () => (started.open(), finished.promise));
        cleanUpAfterTest(() => finished.open());
        await client.emitAsync('export.due', {});
        await started.wait();
        const { url } = await startDashboard();
        const page = await open(`${url}#/?q=export.due`);
        await pause(page, /New events wait in the broker/);
        await emitAll(client, 'export.due', upTo(7));
        for (const unacked of [1, 0]) {
          await page.goto(`${url}#/?q=export.due`);
          const counts = new RegExp(`Paused by \\S+ \\S+ \\S+ 7 ${unacked} .*Resume`);
          await shows(page.getByRole('region', { name: 'Subscriptions' }), counts);
          await page.goto(`${url}#/find?subject=export.due&sequence=5`);
          await shows(page.getByRole('main'), /export Waiting It runs when .* resumed\. Paused by \S+\. /);
          expect(await page.getByRole('main').innerText()).not.toContain('offline');
          finished.open();
        }
      });

      it('shows a pause and its backlog after an instance was killed', async () => {
        const link = await startTcpProxy(() => broker.port);
        const [started, finished] = [latch(), latch()];
        const hang = () => (started.open(), finished.promise);
        const killed = await start('stock', ['stock.changed'], hang, { ackWaitMs: 600_000 }, { servers: link.url });
        cleanUpAfterTest(() => finished.open());
        await killed.client.emitAsync('stock.changed', {});
        await started.wait();
        await link.close();
        const { client } = await start('supplier', [], () => 0);
        const page = await open(`${(await startDashboard()).url}#/?q=stock.changed`);
        await pause(page);
        await emitAll(client, 'stock.changed', upTo(3));
        await shows(page.getByRole('region', { name: 'Subscriptions' }), /Paused by \S+ \S+ \S+ (3 1|4 0) .*Resume/);
      });

      it('tells each of two people the outcome of their own replay', async () => {
        let isReplay = false;
        const failsAgain = latch();
        const { client } = await start('billing', ['invoice.due'], async ({ id }) => {
          if (isReplay && id === 'good') return;
          if (isReplay) await failsAgain.promise;
          throw new NonRetriableException(`the invoice is ${id}`);
        });
        cleanUpAfterTest(() => failsAgain.open());
        await emitAll(client, 'invoice.due', [{ id: 'bad' }, { id: 'good' }]);
        await untilStored('billing:dead', 2);
        isReplay = true;
        const url = `${(await startDashboard()).url}#/dead-letters?service=billing`;
        const [first, second] = [await open(url), await open(`${url}&q=good`)];
        await first.getByRole('link', { name: /is bad/ }).click();
        await shows(first.locator('.entry'), /is bad/);
        await replayShown(first);
        await shows(first.locator('.notice'), /1 not handled yet/);
        await replayShown(second);
        await shows(second.locator('.notice'), /Replayed 1 dead letter\. 1 handled/);
        failsAgain.open();
        await shows(first.locator('.notice'), /Replayed 1 dead letter\. 1 failed again/);
      });

      it('shows replays as handled while another waits in a paused subject, and offers no pause of replays', async () => {
        let isFixed = false;
        const { client } = await start('mail', ['mail.paused', 'mail.open'], () => {
          if (!isFixed) throw new NonRetriableException('no template');
        });
        for (const [index, id] of ['older', 'waiting', 'newer'].entries()) {
          await client.emitAsync(id === 'waiting' ? 'mail.paused' : 'mail.open', { id });
          await untilStored('mail:dead', index + 1);
        }
        isFixed = true;
        const dashboard = await startDashboard();
        await call(dashboard, 'api/pause', { body: { service: 'mail', subject: 'mail.paused' } });
        await call(dashboard, 'api/dead-letters/replay', { body: { service: 'mail', sequences: [1, 2] } });
        const page = await open(`${dashboard.url}#/dead-letters?service=mail`);
        await replayShown(page);
        await shows(page.locator('.notice'), /Replayed 1 dead letter\. 1 handled/);
        for (const [id, state] of Object.entries({ older: 'Handled', waiting: 'Replayed', newer: 'Handled' })) {
          await page.goto(`${dashboard.url}#/find?subject=mail.open+mail.paused&id=${id}`);
          await shows(page.getByRole('main'), new RegExp(`mail ${state} .*"${id}"`));
        }

        await page.goto(`${dashboard.url}#/?q=mail:dead.replay`);
        const table = page.getByRole('region', { name: 'Subscriptions' });
        await shows(table, /mail:dead\.replay Replayed dead letters/);
        expect(await table.getByRole('button', { name: /^Pause/ }).count()).toBe(0);
      });

      it('does not show a skipped parked event as a success', async () => {
        const schema = postgres.schema();
        const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
        const version = { stream: 'seat', key: (event) => event.id, version: (event) => event.version };
        const handle = (event) => {
          if (event.version === 1) throw new Error('no such seat');
        };
        const { client } = await start('seats', ['seat.changed'], handle, { version }, { store });
        const dashboard = await startDashboard('--database', postgres.url, '--schema', schema);
        const readState = async () => (await call(dashboard, 'api/parked')).body.items[0]?.state;
        await client.emitAsync('seat.changed', { id: 's', version: 1 });
        await eventually(async () => (await readState()) === 'missing', patient);
        await client.emitAsync('seat.changed', { id: 's', version: 0 });
        await eventually(async () => (await readState()) === 'failing', patient);
        const page = await open(`${dashboard.url}#/waiting`);
        await page.getByRole('button', { name: 'Skip seat s' }).click();
        await page.getByRole('button', { name: 'Skip', exact: true }).click();
        await shows(page.locator('.notice'), /Skipped version 1/);
        await page.goto(`${dashboard.url}#/find?subject=seat.changed&sequence=1`);
        await shows(page.getByRole('main'), /seats Acked .*applied or skipped/);
        expect(await page.locator('main .tag.ok').count()).toBe(0);
      });

      it('claims no run for the replay of a skipped version, to its handler or to the subject', async () => {
        const schema = postgres.schema();
        const store = new PostgresEventStore(fromPg(postgres.pool), { schema });
        const version = { stream: 'room', key: (event) => event.id, version: (event) => event.version };
        const runs: number[] = [];
        const handle = (event) => {
          runs.push(event.version);
          if (event.version === 0) throw new NonRetriableException('no such room');
        };
        const { client } = await start('rooms', ['room.changed'], handle, { version }, { store });
        for (const [index, id] of ['q', 'r'].entries()) {
          await emitAll(
            client,
            'room.changed',
            [0, 1].map((version) => ({ id, version })),
          );
          await untilStored('rooms:dead', index + 1);
        }
        const dashboard = await startDashboard('--database', postgres.url, '--schema', schema);
        for (const key of ['q', 'r']) {
          const body = { service: 'rooms', stream: 'room', key, upTo: 0 };
          await eventually(async () => (await call(dashboard, 'api/parked/skip', { body })).status === 200, patient);
        }
        const page = await open(`${dashboard.url}#/dead-letters?service=rooms`);
        await replayShown(page);
        await shows(
          page.locator('.notice'),
          /dead letter\. 1 acked without a run \(its version was already applied or skipped/,
        );
        await page.goto(`${dashboard.url}#/find?subject=room.changed&sequence=3`);
        await shows(page.getByRole('main'), /rooms Acked .*acked without a run: its version/);

        const body = { service: 'rooms', sequences: [1], target: 'subject' };
        await call(dashboard, 'api/dead-letters/replay', { body });
        await eventually(async () => {
          const { out } = await runCommand(broker, 'find', 'room.changed', '--sequence', '1');
          expect(out).toContain('rooms: replayed to the subject as #5, which was acked');
        }, patient);
        await page.goto(`${dashboard.url}#/find?subject=room.changed&sequence=1`);
        await shows(page.getByRole('main'), /rooms Acked .* as #5, which was acked\. room q .* applied or skipped/);
        expect(await page.locator('main .tag.ok').count()).toBe(0);
        await page.getByRole('link', { name: 'Open copy' }).click();
        await shows(page.getByRole('main'), /room\.changed #5/);
        await eventually(() => expect(runs.toSorted()).toEqual([0, 0, 1, 1]), patient);
      });

      it('finds an open dead letter whose event has expired', async () => {
        const { client } = await start('audit', ['login.done'], ({ id }) => {
          if (id === 'lost') throw new NonRetriableException('unknown user');
        });
        await client.emitAsync('login.done', { id: 'lost' });
        await untilStored('audit:dead', 1);
        for (const id of upTo(20)) await client.emitAsync('login.done', { id });
        const { url } = await startDashboard();
        const page = await open(url);
        for (const query of ['id=lost', 'subject=login.done&sequence=1', 'subject=login.done&id=lost']) {
          await page.goto(`${url}#/find?${query}`);
          await shows(
            page.getByRole('main'),
            /1 match.*login\.done #1 Dead letter of audit .*has expired.*unknown user/,
          );
        }
        await page.getByRole('link', { name: 'Open 1' }).click();
        await shows(page.getByRole('main'), /Payload of 1.*"lost"/);
        const { out } = await runCommand(broker, 'find', 'login.done', '--id', 'lost');
        expect(out).toMatch(/login\.done #1 has expired\s+dead letter 1 of audit:dead: audit, open/);
      });

      // The rest does not depend on the broker.
      if (row.name !== 'jetstream') return;

      it.each(['Drop', 'Replay'])('says why %s has no effect if somebody else was faster', async (action) => {
        const service = action.toLowerCase();
        const { client } = await start(service, [`${service}.due`], () => {
          throw new NonRetriableException('no');
        });
        await client.emitAsync(`${service}.due`, {});
        await untilStored(`${service}:dead`, 1);
        const dashboard = await startDashboard();
        const page = await open(`${dashboard.url}#/dead-letters?service=${service}`);
        await page.getByRole('button', { name: `${action} 1…` }).click();
        await call(dashboard, 'api/dead-letters/drop', { body: { service, sequences: [1] } });
        await page.getByRole('button', { name: `${action} 1`, exact: true }).click();
        await shows(page.locator('.notice'), /0 dead letters\. .*already replayed or dropped/);
      });

      it('keeps each filter box in line with its list after Back and after a click on the tab', async () => {
        const { client } = await start('filter', ['filter.due'], () => {
          throw new NonRetriableException('no');
        });
        await client.emitAsync('filter.due', {});
        await untilStored('filter:dead', 1);
        const { url } = await startDashboard();
        const page = await open(url);
        for (const [hash, tab, name] of [
          ['dead-letters?service=filter', 'Dead letters', 'q'],
          ['waiting', 'Waiting', 'q'],
          ['waiting', 'Waiting', 'service'],
          ['waiting', 'Waiting', 'subject'],
        ]) {
          await page.goto(`${url}#/${hash}`);
          const box = page.locator(`input[name=${name}]`);
          for (const text of ['one', 'two']) {
            await box.fill(text);
            await box.press('Enter');
            await page.waitForURL(new RegExp(`${name}=${text}`));
          }
          await page.goBack();
          await eventually(async () => expect(await box.inputValue()).toBe('one'));
          await page.getByRole('navigation').getByRole('link', { name: tab }).click();
          await eventually(async () => expect(await box.inputValue()).toBe(''));
        }
      });

      it('edits one dead letter of three and replays it, and drops another', async () => {
        const received: string[] = [];
        const { client } = await startServiceApp(broker, {
          options: { service: 'totals', longIntegers: 'string' },
          controllers: [
            listenerFor('total.due', {}, ({ total }, context) => {
              if (typeof total !== 'number') throw new NonRetriableException('the total is no number');
              received.push(context.getRawData().toString());
            }),
          ],
        });
        const stored = '{"id":9007199254740993,"total":"19,90","token":"hunter2"}';
        for (let count = 0; count < 3; count += 1)
          await client.emitAsync('total.due', {
            id: JSON.rawJSON('9007199254740993'),
            total: '19,90',
            token: 'hunter2',
          });
        await untilStored('totals:dead', 3);
        const dashboard = await startDashboard();
        const page = await open(`${dashboard.url}#/dead-letters?service=totals`);
        await page.setViewportSize({ width: 1280, height: 600 });
        await page.getByRole('link', { name: '2', exact: true }).click();
        await shows(page.locator('.entry'), /^Dead letter 2 /);
        await eventually(async () => {
          const { y, height } = (await page.getByRole('button', { name: 'Drop one…' }).boundingBox())!;
          expect([y >= 0, y + height <= 600]).toEqual([true, true]);
        });

        await page.getByRole('button', { name: 'Edit and replay…' }).click();
        const editor = page.getByRole('textbox', { name: 'Payload' });
        const text = await editor.inputValue();
        expect(text).toContain('"token": "[redacted]"');
        await editor.fill(text.replace('"19,90"', '19,90'));
        await page.getByRole('button', { name: 'Replay edited' }).click();
        await shows(page.getByRole('dialog').getByRole('alert'), /not valid JSON.*line 3, column 15/);
        expect(await editor.inputValue()).toContain(': 19,90');
        expect(await broker.facts.storedCount('totals:dead')).toBe(3);
        await assertAccessible(page);
        await editor.fill(text.replace('"19,90"', '19.90'));
        await page.getByRole('button', { name: 'Replay edited' }).click();
        await shows(page.locator('.notice'), /1 handled/);
        expect(received).toEqual([stored.replace('"19,90"', '19.90')]);
        await shows(
          page.locator('.entry'),
          /Edited and replayed by \S+ .*sent .*19\.90, "token": redacted.*Original.*"19,90"/i,
        );
        expect(dashboard.audit().at(-1)).toMatchObject({ sequences: [2], isEdited: true, done: 1 });
        expect(JSON.stringify(dashboard.audit()) + (await page.content())).not.toContain('hunter2');
        const { out } = await runCommand(broker, 'dead-letters', 'show', '2', '--service', 'totals');
        expect(out).toMatch(/replayed as:\s.*"total":19\.90/);

        await page.getByRole('link', { name: '1', exact: true }).click();
        await shows(page.locator('.entry'), /^Dead letter 1 /);
        await page.getByRole('button', { name: 'Drop one…' }).click();
        await page.getByRole('button', { name: 'Drop 1', exact: true }).click();
        await shows(page.locator('.notice'), /Dropped 1 dead letter\./);
        expect((await call(dashboard, 'api/dead-letters?service=totals')).body.items).toMatchObject([{ sequence: 3 }]);

        const withoutPayloads = await startDashboard('--no-payloads');
        await page.goto(`${withoutPayloads.url}#/dead-letters?service=totals`);
        await shows(page.locator('.entry'), /Replay one… Drop one…/);
        const body = { service: 'totals', sequences: [3], payload: '{}' };
        expect((await call(withoutPayloads, 'api/dead-letters/replay', { body })).status).toBe(409);
      });

      it('keeps the line ends of an edited text, and refuses to edit a text that it has changed', async () => {
        const received: string[] = [];
        const handle = (_, context) => {
          const text = context.getRawData().toString();
          if (text.includes('ten')) throw new NonRetriableException('the amount is no number');
          received.push(text);
        };
        const asText = { serializer: { serialize: ({ data }) => data }, deserializer: { deserialize: String } };
        const { client } = await start('bank', ['rows.due'], handle, {}, asText);
        for (const [index, text] of ['1;ten\r\n2;10\r\n', 'token=hunter2;ten', '"a\nb";ten\r\n'].entries()) {
          await client.emitAsync('rows.due', text);
          await untilStored('bank:dead', index + 1);
        }
        const dashboard = await startDashboard();
        const page = await open(`${dashboard.url}#/dead-letters?service=bank&sequence=1`);
        await page.getByRole('button', { name: 'Edit and replay…' }).click();
        const editor = page.getByRole('textbox', { name: 'Payload' });
        await editor.fill((await editor.inputValue()).replace('ten', '10'));
        await page.getByRole('button', { name: 'Replay edited' }).click();
        await eventually(() => expect(received).toEqual(['1;10\r\n2;10\r\n']), patient);
        for (const sequence of [2, 3]) {
          await page.goto(`${dashboard.url}#/dead-letters?service=bank&sequence=${sequence}`);
          await shows(page.locator('.entry'), new RegExp(`^Dead letter ${sequence} Replay one… Drop one…`));
        }
        const body = { service: 'bank', sequences: [2], payload: '10' };
        expect((await call(dashboard, 'api/dead-letters/replay', { body })).status).toBe(409);
      });

      it('finds an order by the field of an item, and its dead letter by a text copied from the page', async () => {
        const { client } = await start('pay', ['pay.due'], ({ id }) => {
          throw new NonRetriableException(`the payment of ${id}\n  was declined`, { cause: new Error('no funds') });
        });
        for (const [index, id] of ['order-7', 'order-8'].entries()) {
          const items = [{ sku: `SKU-${index}` }, { sku: `SKU-${index + 5}` }];
          await client.emitAsync('pay.due', { id, authorization: { reference: id }, items }, { key: id });
        }
        await untilStored('pay:dead', 2);
        const { url } = await startDashboard();
        const page = await open(url);
        for (const query of ['key=order-7', 'where=id=order-7', 'where=items.sku=SKU-5', 'where=items[0].sku=SKU-0']) {
          await page.goto('about:blank');
          await page.goto(`${url}#/find?subject=pay.due&${query}`);
          await shows(page.getByRole('main'), /1 match.*the payment of order-7 was/);
        }
        const payload = await page.locator('pre').innerText();
        const error = await page.locator('.clamp').innerText();
        const { out } = await runCommand(broker, 'find', 'pay.due', '--where', 'items.sku=SKU-6');
        expect(out).toContain('order-8');

        for (const text of ['"id": "order-7"', payload, error]) {
          await page.goto('about:blank');
          await page.goto(`${url}#/dead-letters?service=pay`);
          await page.locator('input[name=q]').fill(text);
          await page.keyboard.press('Enter');
          await shows(page.getByRole('main'), /that contain .*Newest 1 .*"id": "order-7"/);
        }
      });

      it('says that a filter leaves out the delayed events in the broker, and that a page is past the end', async () => {
        const fail = () => Promise.reject(new Error('the partner is down'));
        const { client } = await start('remind', ['remind.due'], fail, { retry: false });
        await client.emitAsync('remind.due', {});
        await client.emitAsync('remind.due', {}, { id: 'tomorrow', delayMs: 86_400_000 });
        const { url } = await startDashboard();
        const page = await open(`${url}#/waiting?service=remind&redeliveries=10&retries=10`);
        for (const name of ['Retries', 'Redeliveries'])
          await shows(page.getByRole('region', { name }), /The list ends before this page\. First page/);
        const delayed = page.getByRole('region', { name: 'Delayed events' });
        await shows(delayed, /in the broker belong to no service/);
        await assertAccessible(page);
        await delayed.getByRole('link', { name: 'Show all services' }).click();
        await shows(delayed, /remind\.due tomorrow the broker/);
        await page.goto(`${url}#/schedules?cursor=50`);
        await shows(page.getByRole('main'), /The list ends before this page\. First page/);
      });

      it('retries once for a double click, whether the response is slow or quick', async () => {
        const fail = () => Promise.reject(new Error('the partner is down'));
        const { client } = await start('hooks', ['hook.due'], fail, { backoffMs: [1e6, 1e6, 1e6], retry: false });
        await client.emitAsync('hook.due', {});
        const dashboard = await startDashboard();
        const page = await open(`${dashboard.url}#/waiting?service=hooks&by=event`);
        const released = latch();
        let requests = 0;
        await page.route('**/retries/retry', async (route) => {
          requests += 1;
          await released.promise;
          await route.continue();
        });
        const retry = page.getByRole('button', { name: 'Retry hook.due 1' });
        await retry.click();
        await retry.click();
        released.open();
        await shows(page.locator('.notice'), /^1 event will be retried now/);
        await retry.dispatchEvent('click', { detail: 2 });
        await page.getByRole('button', { name: 'Dismiss' }).click();
        expect(requests).toBe(1);
      });

      it('finds a payload field with spaces or quotes around its value', async () => {
        const { client } = await start('crm', ['customer.added'], () => 0);
        await emitAll(
          client,
          'customer.added',
          ['Ann', 'Anne'].map((name) => ({ customer: { name } })),
        );
        const { url } = await startDashboard();
        for (const where of ['customer.name = Ann', 'customer.name="Ann"']) {
          const page = await open(
            `${url}#/find?${new URLSearchParams({ subject: 'customer.added', where }).toString()}`,
          );
          await shows(page.getByRole('main'), /1 match.*"name": "Ann"/);
        }
      });

      it('names the cause in the title if the database is down', async () => {
        const link = await startTcpProxy(() => broker.port);
        const database = `postgres://127.0.0.1:${link.port}/orders`;
        await link.close();
        const { url } = await startDashboard('--database', database);
        const page = await open(url);
        await shows(page.getByRole('alert').locator('b'), /^The database cannot be read: connect ECONNREFUSED/);
      });

      it('names the field of an invalid filter as the page does', async () => {
        const { url } = await startDashboard();
        const page = await open(`${url}#/find?where=customer`);
        await shows(page.getByRole('alert'), /loaded\. Payload field: expected field=value, got "customer"/);
        await page.goto(`${url}#/find?subject=order.*&id=1`);
        await shows(page.getByRole('alert'), /loaded\. Subject: expected /);
      });

      it('keeps the Pause buttons in view at 1280 px beside a subject of 93 characters', async () => {
        const subject = 'long.'.padEnd(93, 'x');
        await start('warehouse', [subject, 'pallet.moved'], () => 0);
        const dashboard = await startDashboard();
        // A pause makes the column of states wide.
        await call(dashboard, 'api/pause', {
          body: { service: 'warehouse', subject: 'pallet.moved', forMs: 86_400_000 },
        });
        const page = await open(`${dashboard.url}#/?q=warehouse`);
        await page.setViewportSize({ width: 1280, height: 900 });
        await shows(page.getByRole('region', { name: 'Subscriptions' }), /Paused by .* until/);
        const box = await page.getByRole('button', { name: `Pause warehouse on ${subject}` }).boundingBox();
        expect(box!.x + box!.width).toBeLessThan(1280);
      });
    });
  }
});

async function pause(page: Page, explanation = /stop handling/): Promise<void> {
  await page
    .getByRole('button', { name: /^Pause / })
    .first()
    .click();
  await shows(page.getByRole('dialog'), explanation);
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  await shows(page.locator('.notice'), /is paused on/);
}

async function replayShown(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Replay one…' }).click();
  await page.getByRole('button', { name: 'Replay 1', exact: true }).click();
}
