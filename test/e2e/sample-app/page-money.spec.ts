// @module-tag slow
import { randomUUID } from 'node:crypto';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { brokers } from '../../support/brokers.js';
import { launchChromium, missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';
import { startShopProcess } from './npm-start.js';
import { create, fault, lane, openPageOf, openPageWithTicket, pressed } from './shop-page.js';

describe.skipIf(missingChromium)(withSkipReason('money and state on the page'), () => {
  let browser: Browser;
  let shop: RunningShop;

  beforeAll(async () => {
    [browser, shop] = await Promise.all([launchChromium(), startShopProcess()]);
  }, 120_000);
  afterAll(() => Promise.all([browser.close(), shop.remove()]));

  async function send(method: string, path: string, body?: object) {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${shop.url}/api/${path}`, { method, headers, body: JSON.stringify(body) });
    return { status: response.status, body: JSON.parse(await response.text()) };
  }

  const openWithTicket = (title: string, price: number) => openPageWithTicket(browser, shop, title, price);

  async function switchOn(page: Page, name: string, instance = 'orders-1') {
    await fault(page, instance, name).click();
    await pressed(fault(page, instance, name));
    cleanUpAfterTest(() => send('PATCH', `instances/${instance}/faults`, { slowMs: 0, poison: false, twice: false }));
  }

  // The first test, since only an empty shop offers the examples.
  it('has one effect for a double click on Add three examples, Create or Order', async () => {
    const page = await openPageOf(browser, shop);
    await page.getByLabel('New orders expire after').selectOption('15 minutes');
    const posts: string[] = [];
    page.on('request', (request) => request.method() === 'POST' && posts.push(new URL(request.url()).pathname));
    await page.getByRole('button', { name: 'Add three examples' }).dblclick();
    await shows(page.locator('#tickets'), /Football/);
    await page.getByLabel('Title').fill('Ballet');
    await page.getByRole('button', { name: 'Create ticket' }).dblclick();
    const ticket = page.locator('#tickets tbody tr', { hasText: 'Ballet' }).first();
    await shows(ticket, /v0.*v0/);
    // The ticket looks free until the slow service has reserved it.
    await switchOn(page, 'Slow', 'tickets-1');
    await ticket.getByRole('button', { name: 'Order' }).dblclick();
    await shows(page.locator('#orders'), /Ballet/);
    expect(await ticket.getByRole('button', { name: 'Order' }).isDisabled()).toBe(true);
    await shows(ticket, /reserved/);
    expect(posts).toEqual([...Array<string>(4).fill('/api/tickets'), '/api/orders']);
  });

  it('keeps an order paid after a double click on Pay in a narrow window, and shows the sale', async () => {
    const { page, ticket, order } = await openWithTicket('Gala', 20);
    await page.setViewportSize({ width: 390, height: 800 });
    await ticket.getByRole('button', { name: 'Order' }).click();
    await order.getByRole('button', { name: 'Pay' }).dblclick({ delay: 150 });
    await shows(order, /paid$/);
    await shows(page.locator('#sales'), /^Sales on \d{4}-\d\d-\d\d: [\d.]+ from \d+ payments?$/);
    const { status, body } = await send('DELETE', `orders/${await order.getAttribute('data-id')}`);
    expect([status, body.message]).toEqual([409, expect.stringContaining('is paid')]);
  });

  it('refuses an order while the service orders has an older price than the page', async () => {
    const { page, ticket, order } = await openWithTicket('Premiere', 10);
    // Slow keeps the copy behind for only 2 s, which a busy machine may need for the next click.
    await switchOn(page, 'Poison');
    await ticket.getByLabel('New price').fill('99');
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(ticket, /99\.00.*1 behind/);
    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(page.getByRole('alert'), /10\.00 for this ticket, not 99\.00/);
    expect(await order.count()).toBe(0);
  });

  it('accepts a payment that follows its order immediately', async () => {
    const { ticket } = await openWithTicket('Recital', 10);
    const { body } = await send('POST', 'orders', { ticketId: await ticket.getAttribute('data-id') });
    expect(await send('POST', `orders/${body.id}/payment`)).toMatchObject({ status: 201, body: { payment: 'paid' } });
    await shows(lane(ticket.page(), 'orders-1'), /order:paid v0 #\d+ Recital \w+ applied/);
  });

  it('refuses a payment after the deadline if the expiry has become a dead letter', async () => {
    const { page, ticket, order } = await openWithTicket('Circus', 15);
    await send('POST', 'orders', { ticketId: await ticket.getAttribute('data-id'), payWithinSeconds: 10 });
    await shows(ticket, /reserved.*v1.*v1/);
    await switchOn(page, 'Poison');
    await shows(lane(page, 'orders-1'), /order:expired v0 #\d+ Circus \w+ dead letter/);
    await shows(order, /overdue/);
    await order.getByRole('button', { name: 'Pay' }).click();
    await shows(page.getByRole('alert'), /has expired/);
  });

  it('counts a duplicated payment once, and says why its receipt is mailed twice', async () => {
    const { page, ticket, order } = await openWithTicket('Cinema', 1_000);
    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(ticket, /reserved.*v1.*v1/);
    await switchOn(page, 'Twice');
    await order.getByRole('button', { name: 'Pay' }).click();
    await eventually(() => expect(shop.printed().match(/you have paid 1000\.00/g)).toHaveLength(2), {
      timeoutMs: 60_000,
    });
    await shows(page.locator('#sales'), /: 1,0\d\d\.00 from/);
    expect(await page.locator('#receipts').isVisible()).toBe(true);
  });

  it('suggests the next price in whole cents', async () => {
    const { ticket } = await openWithTicket('Musical', 10);
    await ticket.getByLabel('New price').fill('12.99');
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(ticket, /12\.99/);
    expect(await ticket.getByLabel('New price').inputValue()).toBe('17.99');
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(ticket, /17\.99/);
  });

  it('changes the price twenty times for a double click on ×20', async () => {
    const { page, ticket } = await openWithTicket('Revue', 10);
    const path = `/api/tickets/${await ticket.getAttribute('data-id')}`;
    const methods: string[] = [];
    page.on('request', (request) => request.url().endsWith(path) && methods.push(request.method()));
    await ticket.getByRole('button', { name: '×20' }).dblclick();
    await shows(ticket, /30\.00/);
    expect(methods).toEqual(['GET', ...Array<string>(20).fill('PATCH')]);
  });

  it('shows a new price while the service orders is down, and marks its table as out of date', async () => {
    const { page, ticket } = await openWithTicket('Theater', 10);
    // A killed instance is back too soon for a busy machine, so the gateway's response is kept.
    await page.route(/api\/(orders|sales|ticket-copies)$/, (route) => route.fulfill({ status: 503, json: {} }));
    await ticket.getByRole('button', { name: 'Reprice' }).click();
    await shows(ticket, /15\.00 v1 unknown/);
    expect(await page.locator('#old-orders').isVisible()).toBe(true);
    expect(await page.locator('#old-tickets').isVisible()).toBe(false);
    await page.unrouteAll();
    await shows(ticket, /15\.00 v1 15\.00 v1/);
    expect(await page.locator('#old-orders').isVisible()).toBe(false);
  });

  it('accepts tickets and orders while the broker is down, and completes the sale when it is back', async () => {
    const broker = await brokers[0]!.start({ clock: 'real', persistent: true });
    const env = { NATS_URL: broker.url, NATS_CLUSTER_ID: broker.clusterId };
    const page = await openPageOf(browser, await startShopProcess([], env));
    await shows(page.locator('#surroundings'), /from NATS_URL/);
    expect(await page.locator('#fresh').isVisible()).toBe(false);
    await page.getByLabel('New orders expire after').selectOption('15 minutes');
    await create(page, 'Reading', 8);
    const ticket = page.locator('#tickets tbody tr', { hasText: 'Reading' });
    await shows(ticket, /v0.*v0/);

    await broker.kill();
    await create(page, 'Lecture', 5);
    await shows(page.locator('#tickets'), /Lecture.*not there yet/);
    await ticket.getByRole('button', { name: 'Order' }).click();
    await shows(page.locator('#orders'), /Reading.*created/);
    await shows(ticket, /free.*v0.*v0/);

    await broker.restart({ state: 'kept' });
    await shows(page.locator('#tickets'), /Lecture free 5\.00 v0 5\.00 v0.*Reading reserved 8\.00 v1 8\.00 v1/);
    await page.getByRole('button', { name: 'Pay' }).click();
    await shows(page.locator('#sales'), /8\.00 from 1 payment$/);
  });

  it('rejects null, a fraction of a cent, and an id that belongs to other data, with the cause', async () => {
    const [id, otherId, orderId] = [randomUUID(), randomUUID(), randomUUID()];
    const ticket = { title: 'Match', price: 20 };
    for (const known of [id, otherId]) await send('POST', 'tickets', { ...ticket, id: known });
    await eventually(async () => (await send('POST', 'orders', { id: orderId, ticketId: otherId })).status === 201, {
      timeoutMs: 60_000,
    });
    await eventually(async () => JSON.stringify(await send('GET', 'ticket-copies')).includes(id));
    for (const [method, path, request, status, cause] of [
      ['POST', 'tickets', { ...ticket, id: null }, 400, 'id must be a UUID'],
      ['POST', 'orders', { id: null, ticketId: id }, 400, 'id must be a UUID'],
      ['PATCH', `tickets/${id}`, { price: 1, version: null }, 400, 'version must be an integer'],
      ['POST', 'tickets', { ...ticket, price: 1e-7 }, 400, 'two decimal places'],
      ['PATCH', `tickets/${id}`, { price: 1e-7 }, 400, 'two decimal places'],
      ['POST', 'tickets', { ...ticket, id, price: 21 }, 409, 'another title or price'],
      ['POST', 'tickets', { ...ticket, id, title: 'Other' }, 409, 'another title or price'],
      ['POST', 'orders', { id: orderId, ticketId: id }, 409, 'another ticket or price'],
    ] as const) {
      const response = await send(method, path, request);
      expect([response.status, String(response.body.message)]).toEqual([status, expect.stringContaining(cause)]);
    }
  });

  it('keeps an error in view at either end of the page', async () => {
    const page = await openPageOf(browser, shop);
    await page.setViewportSize({ width: 390, height: 500 });
    await create(page, ' ', 1);
    await shows(page.getByRole('alert'), /give the ticket a title/);
    for (const top of [0, 100_000]) {
      await page.evaluate(`scrollTo(0, ${top})`);
      const { y, height } = (await page.getByRole('alert').boundingBox())!;
      expect([y >= 0, y + height <= 500]).toEqual([true, true]);
    }
  });

  it('says that the shop starts empty, and why a trace with an old id or without one cannot be shown', async () => {
    const page = await openPageOf(browser, shop);
    await page.locator('#fresh').waitFor();
    await page.goto(`${shop.url}/trace.html?id=${'1'.repeat(32)}`);
    await shows(page.getByRole('alert'), /this trace has expired/);
    await page.goto(`${shop.url}/trace.html`);
    await shows(page.getByRole('alert'), /has no trace id/);
  });
});
