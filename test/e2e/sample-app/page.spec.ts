// @module-tag slow
// @module-tag starts-first
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { launchChromium, missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { eventually } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';
import { startShopProcess } from './npm-start.js';
import { create, fault, lane, openPageOf, openPageWithTicket, pressed } from './shop-page.js';

describe.skipIf(missingChromium)(withSkipReason('the page'), () => {
  let browser: Browser;
  /** Shared by the tests that need no shop of their own. */
  let shop: RunningShop;

  beforeAll(async () => {
    [browser, shop] = await Promise.all([launchChromium(), startShopProcess()]);
  }, 120_000);
  afterAll(() => Promise.all([browser.close(), shop.remove()]));

  const openPage = (at = shop) => openPageOf(browser, at);

  it('creates, reprices and orders a ticket, and shows each event at the instance that processed it', async () => {
    const page = await openPage();
    await create(page, 'Concert', 20);
    const ticket = page.locator('#tickets tbody tr', { hasText: 'Concert' });
    await shows(ticket, /free.*20\.00.*v0.*v0/);

    await ticket.getByLabel('New price').fill('25.5');
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(ticket, /25\.50.*v1.*v1/);

    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(page.locator('#orders tbody tr'), /Concert.*25\.50.*created/);
    await shows(ticket, /reserved.*v2.*v2/);

    await shows(lane(page, 'tickets-1'), /ticket:created.*v0.*Concert.*published/);
    await shows(lane(page, 'orders-1'), /ticket:updated.*v1.*#1 Concert.*applied/);
    await shows(lane(page, 'tickets-1'), /order:created.*v0.*#1 Concert.*applied/);

    await page.getByRole('button', { name: 'Cancel' }).click();
    await shows(ticket, /free.*v3.*v3/);
    expect(await page.title()).toMatch(/NATS Streaming$/);
    expect(await page.locator('#problem').isVisible()).toBe(false);
  });

  it('shows a failing handler, a duplicate and a killed instance, and loses no event', async () => {
    const { page, ticket } = await openPageWithTicket(browser, shop, 'Opera', 80);

    await fault(page, 'tickets-1', 'Twice').click();
    await pressed(fault(page, 'tickets-1', 'Twice'));
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(lane(page, 'orders-1'), /v1.*stale/);
    await fault(page, 'tickets-1', 'Twice').click();

    await fault(page, 'orders-1', 'Fail 3').click();
    await pressed(fault(page, 'orders-1', 'Fail 3'));
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(lane(page, 'orders-1'), /v2.*failed/);

    await fault(page, 'orders-1', 'Kill').click();
    await shows(lane(page, 'orders-1'), /dead/);
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(lane(page, 'orders-1'), /started again once/);
    await shows(ticket, /v3.*v3/);
  });

  it('gives its introduction the whole width of a phone', async () => {
    const page = await openPage();
    await page.setViewportSize({ width: 375, height: 700 });
    await shows(page.locator('#surroundings'), /\S/);
    expect((await page.locator('.lead').first().boundingBox())?.width).toBeGreaterThan(330);
  });

  it('expires an unpaid order and frees its ticket, and shows a paid one as sold', async () => {
    const { page, ticket } = await openPageWithTicket(browser, shop, 'Circus', 15);
    const newestOrder = page.locator('#orders tbody tr', { hasText: 'Circus' }).first();

    await page.getByLabel('New orders expire after').selectOption('5 seconds');
    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(newestOrder, /expired/);
    await shows(ticket, /free.*v2.*v2/);
    await shows(lane(page, 'orders-1'), /order:expired.*Circus.*applied/);

    await page.getByLabel('New orders expire after').selectOption('15 minutes');
    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(newestOrder, /created expires in \d+ s/);
    await newestOrder.getByRole('button', { name: 'Pay' }).click();
    await shows(newestOrder, /paid ?$/);
    await shows(ticket, /sold.*v3.*v3/);
  });

  it('links to the dashboard, which lists a poison event as a dead letter, and applies it and the parked event behind it on replay', async () => {
    const { page, ticket } = await openPageWithTicket(browser, shop, 'Cinema', 10);

    await fault(page, 'orders-1', 'Poison').click();
    await pressed(fault(page, 'orders-1', 'Poison'));
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(lane(page, 'orders-1'), /v1 #\d+ Cinema \w+ dead letter/);
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(lane(page, 'orders-1'), /v2 #\d+ Cinema parked/);
    await shows(ticket, /v2.*v0, 2 behind/);

    const opened = page.context().waitForEvent('page');
    await page.getByRole('link', { name: 'Dashboard', exact: true }).click();
    const dashboard = await opened;
    await dashboard.getByRole('navigation').getByRole('link', { name: 'Waiting' }).click();
    await shows(dashboard.getByRole('region', { name: 'Parked events' }), /orders .* Missing version 1/);
    await dashboard.getByRole('navigation').getByRole('link', { name: 'Dead letters' }).click();
    await shows(dashboard.getByRole('main'), /rejected on purpose.* TicketsListener\.updated on ticket:updated/);
    await dashboard.getByRole('button', { name: 'Replay 1…' }).click();
    await dashboard.getByRole('dialog').getByRole('button', { name: 'Replay 1' }).click();
    await shows(ticket, /v2 20\.00 v2/);
    await shows(dashboard.getByRole('main'), /No dead letters/);
    expect(await page.locator('#problem').isVisible()).toBe(false);
  });

  it('lists and replays a dead letter through the routes of the playground', async () => {
    const page = await openPage();
    await fault(page, 'orders-1', 'Poison').click();
    await pressed(fault(page, 'orders-1', 'Poison'));
    await create(page, 'Theater', 10);
    const route = `${shop.url}/api/dead-letters`;
    const readFirst = async () => (await (await page.request.get(route)).json())[0] ?? false;
    const { service, sequence } = await eventually(readFirst, { timeoutMs: 30_000, intervalMs: 200 });
    expect((await page.request.post(`${route}/${service}/${sequence}/replay`)).status()).toBe(202);
    await shows(page.locator('#tickets tbody tr', { hasText: 'Theater' }), /v0 10\.00 v0/);
  });

  it('parks early events when one of two instances is slow, and shows stale ones when every event is duplicated', async () => {
    const page = await openPage(await startShopProcess(['--instances', '2']));
    await create(page, 'Ballet', 50);
    const ticket = page.locator('#tickets tbody tr', { hasText: 'Ballet' });
    await shows(ticket, /v0.*v0/);

    await fault(page, 'orders-1', 'Slow').click();
    await pressed(fault(page, 'orders-1', 'Slow'));
    // Two instances that take turns exactly park nothing, so one burst may not be enough.
    const isParked = async () => /parked\s+[1-9]/.test(await page.locator('#totals').innerText());
    let version = 0;
    const isAt = (wanted: number) => new RegExp(`v${wanted}[^]*v${wanted}`);
    while (!(await isParked())) {
      await ticket.getByRole('button', { name: '×20' }).click();
      version += 20;
      const isOver = async () => (await isParked()) || isAt(version).test(await ticket.innerText());
      await eventually(isOver, { what: 'an event to be parked, or all to be applied', timeoutMs: 90_000 });
    }
    await fault(page, 'orders-1', 'Slow').click();
    await shows(ticket, isAt(version));

    for (const instance of ['tickets-1', 'tickets-2']) {
      await fault(page, instance, 'Twice').click();
      await pressed(fault(page, instance, 'Twice'));
    }
    await ticket.getByRole('button', { name: '×20' }).click();
    await shows(page.locator('#totals'), /stale [1-9]/);
    await shows(ticket, isAt(version + 20));
  });

  it('shows how far each service is behind, and that it catches up', async () => {
    const { page, ticket } = await openPageWithTicket(browser, shop, 'Musical', 60);
    const lag = page.locator('#lag');
    await shows(lag, /still to be handled: tickets 0, orders 0\./);

    await fault(page, 'orders-1', 'Slow').click();
    await pressed(fault(page, 'orders-1', 'Slow'));
    await ticket.getByRole('button', { name: '×20' }).click();
    await shows(lag, /tickets 0, orders [1-9]/);
    await fault(page, 'orders-1', 'Slow').click();
    await shows(ticket, /v20.*v20/);
    await shows(lag, /tickets 0, orders 0\./);
  });

  it('links an event to its trace: from the request through both services', async () => {
    const page = await openPage();
    await create(page, 'Recital', 30);
    await shows(lane(page, 'orders-1'), /ticket:created.*Recital.*applied/);
    const linkIn = (instance: string) => lane(page, instance).locator('li', { hasText: 'Recital' }).getByRole('link');
    const traceId = (await linkIn('orders-1').getAttribute('title'))?.replace('trace ', '');
    expect(traceId).toMatch(/^[0-9a-f]{32}$/);
    expect(await linkIn('tickets-1').getAttribute('title')).toBe(`trace ${String(traceId)}`);

    const opened = page.context().waitForEvent('page');
    await linkIn('orders-1').click();
    const trace = await opened;
    await shows(trace.locator('#trace-id'), new RegExp(`^${String(traceId)}$`));
    await shows(trace.locator('#entries'), /tickets-1 \S+ v0 published/);
    await shows(trace.locator('#entries'), /orders-1 \S+ v0 applied/);
  });

  it('shows a readable error for an invalid request', async () => {
    const page = await openPage();
    await page.route('**/api/tickets', (route) =>
      route.request().method() === 'POST' ? route.continue({ postData: '{"title":"","price":-1}' }) : route.continue(),
    );
    await create(page, 'Nothing', 1);
    await shows(page.getByRole('alert'), /give the ticket a title.*price must not be less than 0/);
    // The error survives the lag polling, and is cleared by the next action.
    await Promise.all([1, 2].map(() => page.waitForResponse('**/api/lag')));
    await shows(page.getByRole('alert'), /give the ticket a title/);
    await page.getByRole('button', { name: 'Slow' }).first().click();
    await expect.poll(() => page.locator('#problem').isVisible()).toBe(false);
  });

  // The last test, since it stops the shared shop.
  it('greys out stale data when the shop stops, and does not reopen the closed error', async () => {
    const page = await openPage();
    shop.signal('SIGINT');
    await page.getByRole('status').getByText('connection lost').waitFor();
    expect(await page.evaluate('getComputedStyle(document.querySelector("main")).filter')).toBe('grayscale(1)');
    await page.getByRole('button', { name: 'Close' }).click();
    for (let attempt = 1; attempt <= 2; attempt += 1)
      await page.waitForEvent('requestfailed', (request) => request.url().endsWith('/api/flow'));
    expect(await page.locator('#problem').isVisible()).toBe(false);
    await shop.ended();
  });
});
