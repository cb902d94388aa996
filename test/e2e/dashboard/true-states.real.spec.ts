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
import { useBrowser } from '../../support/dashboard-page.js';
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
        await pause(page);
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
        const page = await open(`${(await startDashboard()).url}#/?q=export.due`);
        await pause(page);
        await emitAll(client, 'export.due', upTo(3));
        await shows(page.getByRole('region', { name: 'Subscriptions' }), /Paused by \S+ \S+ \S+ (3 1|0 4) .*Resume/);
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
        await shows(page.getByRole('region', { name: 'Subscriptions' }), /Paused by \S+ \S+ \S+ (3 1|0 4) .*Resume/);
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
        await shows(first.locator('#list-title'), /is bad/);
        await confirm(first, 'Replay 1');
        await shows(first.locator('.notice'), /1 not handled yet/);
        await confirm(second, 'Replay 1');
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
        await confirm(page, 'Replay 1');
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

async function pause(page: Page): Promise<void> {
  await page
    .getByRole('button', { name: /^Pause / })
    .first()
    .click();
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  await shows(page.locator('.notice'), /is paused on/);
}

async function confirm(page: Page, name: string): Promise<void> {
  await page.getByRole('button', { name: `${name}…` }).click();
  await page.getByRole('button', { name, exact: true }).click();
}
