// @module-tag slow
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { DeadLetterView } from '../../../sample-app/playground/shop/dead-letters.js';
import type { InstanceView } from '../../../sample-app/playground/shop/service-instance.js';
import type { Ticket } from '../../../sample-app/tickets/ticket.js';
import { launchChromium, missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { eventually, latch } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';
import { ask, startShopProcess } from './npm-start.js';
import { create, fault, lane, openPageOf, openPageWithTicket, pressed } from './shop-page.js';

describe.skipIf(missingChromium)(withSkipReason('feedback on the page'), () => {
  let browser: Browser;
  let shop: RunningShop;

  beforeAll(async () => {
    [browser, shop] = await Promise.all([
      launchChromium(),
      startShopProcess(['--embedded'], { NATS_DRIVER: 'jetstream' }),
    ]);
  }, 120_000);
  afterAll(() => Promise.all([browser.close(), shop.remove()]));

  const openWithTicket = (title: string, price = 10) => openPageWithTicket(browser, shop, title, price);

  async function poison(page: Page, instance: string) {
    await fault(page, instance, 'Poison').click();
    await pressed(fault(page, instance, 'Poison'));
  }

  async function replayDeadLetter(page: Page) {
    const [deadLetter] = await ask<DeadLetterView[]>(shop, 'GET', 'dead-letters');
    await page.request.post(`${shop.url}/api/dead-letters/${deadLetter!.service}/${deadLetter!.sequence}/replay`);
  }

  it('names JetStream in the title of the tab', async () => {
    const page = await openPageOf(browser, shop);
    await eventually(async () => expect(await page.title()).toMatch(/JetStream$/));
  });

  it('counts each of eight clicks on Reprice that the browser reports as one multi-click', async () => {
    const { ticket } = await openWithTicket('Gala');
    for (let clickCount = 1; clickCount <= 8; clickCount += 1) {
      await clickAs(button(ticket, 'Reprice'), clickCount);
      await shows(ticket, new RegExp(`v${clickCount} .*v${clickCount}`));
    }
    await shows(ticket, /50\.00 v8/);
  });

  it('stores a typed price once if the response arrives between the halves of a double click', async () => {
    const { page, ticket } = await openWithTicket('Premiere');
    const bodies: unknown[] = [];
    page.on('request', (request) => request.method() === 'PATCH' && bodies.push(request.postDataJSON()));
    await ticket.getByLabel('New price').fill('100');
    await clickAs(button(ticket, 'Reprice'), 1);
    await clickAs(button(ticket, 'Reprice'), 2);
    await shows(ticket, /100\.00 v1 100\.00 v1/);
    expect(bodies).toEqual([{ price: 100 }]);
    await clickAs(button(ticket, 'Reprice'), 1);
    await clickAs(button(ticket, 'Reprice'), 2);
    await shows(ticket, /110\.00 v3/);
  });

  it('keeps a title or a price that is typed while the previous one is being stored', async () => {
    const { page, ticket } = await openWithTicket('Overture');
    const released = latch();
    await page.route(/api\/tickets/, (route) => released.promise.then(() => route.continue()));
    await create(page, 'First act', 5);
    await page.keyboard.type('Second act');
    await button(ticket, 'Reprice').click();
    await ticket.getByLabel('New price').fill('77');
    released.open();
    await shows(page.locator('#tickets'), /First act.*15\.00 v1/);
    await page.locator('[aria-busy=true]').first().waitFor({ state: 'detached' });
    expect(await page.getByLabel('Title').inputValue()).toBe('Second act');
    expect(await ticket.getByLabel('New price').inputValue()).toBe('77');
  });

  it('keeps the focus on the order while it is placed and paid with the keyboard', async () => {
    const { page, ticket, order } = await openWithTicket('Sonata');
    const focused = page.locator(':focus');
    await button(ticket, 'Order').press('Enter');
    await shows(focused, /^Sonata .*created/);
    await shows(ticket, /reserved.*v1.*v1/);
    await page.keyboard.press('Tab');
    await shows(focused, /^Pay$/);
    await page.keyboard.press('Enter');
    await shows(order, /paid ?$/);
    await shows(focused, /^Sonata .*paid/);
  });

  it('moves the focus to the row if the focused button becomes unavailable', async () => {
    const { page, ticket } = await openWithTicket('Serenade');
    await button(ticket, 'Order').focus();
    await ask(shop, 'POST', 'orders', { ticketId: await ticket.getAttribute('data-id'), payWithinSeconds: 900 });
    await shows(page.locator(':focus'), /^Serenade reserved/);
  });

  it('ignores the second half of a double click if it hits another button', async () => {
    const { page, ticket } = await openWithTicket('Matinee');
    const methods: string[] = [];
    page.on('request', (request) => request.method() !== 'GET' && methods.push(request.method()));
    await clickAs(button(ticket, 'Reprice'), 1);
    await clickAs(button(ticket, 'Order'), 2);
    await shows(ticket, /v1.*v1/);
    expect(methods).toEqual(['PATCH']);
  });

  it('disables only the pressed button while its request runs, also across redraws, and keeps its focus', async () => {
    const { page, ticket } = await openWithTicket('Revue');
    const released = latch();
    await page.route('**/api/tickets/*', (route) => released.promise.then(() => route.continue()));
    const reprice = button(ticket, 'Reprice');
    await reprice.press('Enter');
    await ask(shop, 'PATCH', `tickets/${await ticket.getAttribute('data-id')}`, { price: 11 });
    await shows(ticket, /11\.00 v1/);
    expect([await reprice.isDisabled(), await button(ticket, 'Order').isDisabled()]).toEqual([true, false]);
    expect(await page.evaluate('getComputedStyle(document.querySelector("[aria-busy=true]")).cursor')).toBe('progress');
    released.open();
    await shows(ticket.locator('button:enabled:focus'), /Reprice/);
  });

  it('shows that a payment is running, and lets Cancel end it', async () => {
    const { page, ticket, order } = await openWithTicket('Circus');
    // A busy machine may need the 5 s for which the service waits for the reservation.
    const released = latch();
    await page.route('**/payment', (route) => released.promise.then(() => route.continue()));
    await button(ticket, 'Order').click();
    await button(order, 'Pay').click();
    await shows(order, /paying…/);
    expect(await button(order, 'Pay').isDisabled()).toBe(true);
    await button(order, 'Cancel').click();
    await shows(order, /cancelled ?$/);
    await shows(ticket, /free.*v2.*v2/);
    released.open();
    await shows(page.getByRole('alert'), /^Could not pay for “Circus” \(service orders\): order \w{8} was cancelled/);
  });

  it('says that the tables cannot be loaded if both services are down at a reload', async () => {
    const { page, ticket } = await openWithTicket('Lecture');
    // A killed instance is back too soon for a busy machine, so the gateway's response is kept.
    await page.route(serviceRoutes, (route) => route.fulfill({ status: 503, json: {} }));
    await page.reload();
    await shows(page.getByRole('main'), /tickets is not responding, so this table cannot be loaded/);
    await shows(page.getByRole('main'), /orders is not responding, so this table cannot be loaded/);
    expect(await page.getByRole('main').innerText()).not.toMatch(/No (tickets|orders|sales) yet/);
    await page.unrouteAll();
    await shows(ticket, /v0.*v0/);
    expect(await page.getByRole('main').innerText()).not.toContain('not responding');
  });

  it('creates one ticket if Create is pressed again after a lost response, and another one after that', async () => {
    const page = await openPageOf(browser, shop);
    const listBallets = async () =>
      (await ask<Ticket[]>(shop, 'GET', 'tickets')).filter(({ title }) => title === 'Ballet');
    let isLost = true;
    await page.route('**/api/tickets', async (route) => {
      if (route.request().method() !== 'POST' || !isLost) return route.continue();
      isLost = false;
      await route.fetch();
      return route.abort();
    });
    await create(page, 'Ballet', 5);
    await shows(page.getByRole('alert'), /Ballet.*may or may not have been executed/);
    expect(await page.getByLabel('Title').inputValue()).toBe('Ballet');
    for (const expected of [1, 2]) {
      await create(page, 'Ballet', 5);
      await page.locator('[aria-busy=true]').waitFor({ state: 'detached' });
      expect(await listBallets()).toHaveLength(expected);
    }
  });

  it('shows a new ticket although the table has more rows than it can show', async () => {
    for (let seat = 1; seat <= 9; seat += 1) await ask(shop, 'POST', 'tickets', { title: `Seat ${seat}`, price: 1 });
    const page = await openPageOf(browser, shop);
    await page.locator('#tickets tbody tr').nth(8).scrollIntoViewIfNeeded();
    await create(page, 'Latecomer', 1);
    const box = page.locator('.scroll').first();
    await eventually(async () => {
      const [row, view] = [(await box.getByText('Latecomer').boundingBox())!, (await box.boundingBox())!];
      expect([row.y >= view.y, row.y + row.height <= view.y + view.height]).toEqual([true, true]);
    });
  });

  it('names the ticket and the service in an error, which can be closed', async () => {
    const { page, ticket } = await openWithTicket('Recital');
    const message = `somebody else changed ticket ${await ticket.getAttribute('data-id')} meanwhile`;
    await page.route('**/api/tickets/*', (route) => route.fulfill({ status: 409, json: { message } }));
    await button(ticket, 'Reprice').click();
    await shows(page.getByRole('alert'), /“Recital” \(service tickets\): somebody else changed ticket Recital mean/);
    await page.getByRole('button', { name: 'Close' }).click();
    expect(await page.locator('#problem').isVisible()).toBe(false);
  });

  it('says how many prices ×20 has stored before its service went down, also after the service is back', async () => {
    const { page, ticket } = await openWithTicket('Musical');
    let changes = 0;
    // A killed instance is back too soon for a busy machine, so the gateway's response is kept.
    await page.route(/api\/tickets/, (route) => {
      if (route.request().method() === 'PATCH') changes += 1;
      return changes > 7 ? route.fulfill({ status: 503, json: {} }) : route.continue();
    });
    await button(ticket, '×20').click();
    await page.locator('#old-tickets').waitFor();
    await page.unrouteAll();
    await page.locator('#old-tickets').waitFor({ state: 'hidden' });
    await shows(ticket, /17\.00 v7/);
    await shows(page.getByRole('alert'), /stopped after storing 7 of 20 prices: .*503/);
  });

  it('links to the dead letter that keeps a copy behind, and keeps the error about its price after the replay', async () => {
    const { page, ticket } = await openWithTicket('Opera');
    await poison(page, 'orders-1');
    await button(ticket, 'Reprice').click();
    await shows(ticket, /^Opera dead letter .*15\.00 v1 10\.00 v0, 1 behind/);
    await shows(page.getByRole('banner'), /1 open dead letter\./);
    await button(ticket, 'Order').click();
    await shows(page.getByRole('alert'), /not 15\.00.*is a dead letter/);

    const opened = page.context().waitForEvent('page');
    await page.getByRole('alert').getByRole('link').click();
    await shows((await opened).getByRole('main'), /"title": "Opera"/);
    await replayDeadLetter(page);
    await shows(ticket, /^Opera free .*15\.00 v1 15\.00 v1/);
    await shows(page.getByRole('alert'), /not 15\.00(?!.*dead letter)/);
    expect(await page.getByRole('banner').innerText()).not.toContain('dead letter');
  });

  it('links a refused payment to the dead letter of its reservation, and shows the reason in the trace', async () => {
    const other = await openWithTicket('Bystander');
    const { page, ticket, order } = await openWithTicket('Operetta');
    await poison(page, 'tickets-1');
    await button(ticket, 'Order').click();
    await button(order, 'Pay').click();
    await shows(page.getByRole('alert'), /not confirmed yet.*is a dead letter/);
    expect(await page.getByRole('alert').getByRole('link').getAttribute('href')).toContain('service=tickets');
    expect(await other.ticket.innerText()).not.toContain('dead letter');

    const link = lane(page, 'tickets-1').locator('li', { hasText: 'dead letter' }).getByRole('link');
    await page.goto(`${shop.url}/${await link.getAttribute('href')}`);
    await shows(page.locator('#entries'), /order:created v0 dead letter rejected on purpose/);
    await replayDeadLetter(page);
  });

  it('rejects a title of spaces, and keeps the error until the next action', async () => {
    const page = await openPageOf(browser, shop);
    const response = await page.request.post(`${shop.url}/api/tickets`, { data: { title: ' \t ', price: 1 } });
    expect(response.status()).toBe(400);
    await create(page, '  ', 1);
    await shows(page.getByRole('alert'), /give the ticket a title/);
    await page.getByLabel('Title').fill('Cinema');
    await ask(shop, 'POST', 'tickets', { title: 'Puppets', price: 1 });
    await shows(page.locator('#tickets'), /Puppets/);
    expect(await page.locator('#problem').isVisible()).toBe(true);
    await page.getByLabel('Title').press('Enter');
    await page.locator('#problem').waitFor({ state: 'hidden' });
  });

  it('keeps an error when the page loses its connection and reconnects', async () => {
    const page = await openPageOf(browser, shop);
    const ended = latch();
    const end = { contentType: 'text/event-stream', body: 'retry: 100\n\n' };
    await page.route('**/api/flow', (route) => ended.promise.then(() => route.fulfill(end)), { times: 1 });
    await page.reload();
    await create(page, '  ', 1);
    await shows(page.getByRole('alert'), /give the ticket a title/);
    ended.open();
    await lane(page, 'orders-1').waitFor();
    await shows(page.getByRole('alert'), /give the ticket a title/);
  });

  it('removes the lanes of instances that are gone after a reconnect', async () => {
    const page = await openPageOf(browser, shop);
    const instances = await ask<InstanceView[]>(shop, 'GET', 'instances');
    const earlier = [...instances, { ...instances[0], name: 'tickets-2' }];
    const body = `retry: 100\nevent: instances\ndata: ${JSON.stringify(earlier)}\n\n`;
    await page.route('**/api/flow', (route) => route.fulfill({ contentType: 'text/event-stream', body }));
    await page.reload();
    await lane(page, 'tickets-2').waitFor();
    await page.unrouteAll();
    await lane(page, 'tickets-2').waitFor({ state: 'detached' });
    expect(await page.locator('.lane h3').allInnerTexts()).toEqual(['tickets-1', 'orders-1']);
  });

  it('labels the time zone of a trace, and follows the dark mode of the system', async () => {
    const { page } = await openWithTicket('Reading');
    const link = lane(page, 'orders-1').locator('li', { hasText: 'Reading' }).getByRole('link');
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.goto(`${shop.url}/${await link.getAttribute('href')}`);
    await shows(page.locator('#entries'), /^\d\d:\d\d:\d\d\.\d{3} [A-Z]{3}/);
    expect(await page.evaluate('getComputedStyle(document.documentElement).colorScheme')).toBe('dark');
  });

  it('covers and cuts off nothing from 360 px on, also with the longest title and the highest price', async () => {
    const { page, ticket, order } = await openWithTicket('A concert with a very long name '.repeat(2).trim(), 20);
    for (const price of [129.99, 9_999_999_999.99]) {
      await ticket.getByLabel('New price').fill(String(price));
      await page.locator('#new-ticket').getByLabel('Price').fill(String(price));
      await button(ticket, 'Reprice').click();
      await shows(ticket, price === 129.99 ? /v1.*v1/ : /v4.*v4/);
      await button(ticket, 'Order').click();
      await shows(order.first(), /created/);
      for (const width of [360, 641, 768, 961, 1081, 1100, 1200, 1280, 1360]) {
        await page.setViewportSize({ width, height: 900 });
        expect({ width, unreadable: await page.evaluate(findUnreadable) }).toEqual({ width, unreadable: [] });
      }
      await button(order, 'Cancel').click();
      await shows(ticket, price === 129.99 ? /free.*v3.*v3/ : /free.*v6.*v6/);
    }
  });

  it('links only to the traces that it still has, and keeps its totals at a reload, after many events', async () => {
    const { page, ticket } = await openWithTicket('Marathon');
    const path = `tickets/${await ticket.getAttribute('data-id')}`;
    for (let price = 1; price <= 80; price += 1) await ask(shop, 'PATCH', path, { price });
    await shows(ticket, /v80.*v80/);
    // The lane has 80 events, and the server only 150 of their 160 lines.
    const oldestLink = lane(page, 'orders-1').getByRole('link').last();
    await eventually(async () => {
      const traceId = (await oldestLink.getAttribute('href'))!.split('=')[1];
      expect(await ask(shop, 'GET', `traces/${traceId}`)).not.toEqual([]);
    });
    const readPublished = async () => Number(await page.locator('#totals dd').first().innerText());
    const before = await readPublished();
    await page.reload();
    await shows(ticket, /v80.*v80/);
    expect(await readPublished()).toBeGreaterThanOrEqual(Math.max(before, 80));
  });
});

const serviceRoutes = /api\/(tickets|ticket-copies|orders|sales)$/;

const button = (row: Locator, name: string) => row.getByRole('button', { name });

/** Clicks as the nth click of a multi-click, once the button is enabled. */
async function clickAs(target: Locator, clickCount: number): Promise<void> {
  await target.click({ trial: true });
  await target.page().mouse.down({ clickCount });
  await target.page().mouse.up({ clickCount });
}

/** Runs in the browser: finds boxes whose content is wider than they are, and parts of a row that overlap. */
const findUnreadable = `(() => {
  const cutOff = [...document.querySelectorAll('html, .scroll, .panel, td, .lane, .feed, .what, [type=number]')]
    .filter((box) => box.scrollWidth > box.clientWidth + 1);
  const overlap = (a, b) =>
    Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 1;
  const covered = [...document.querySelectorAll('tbody tr, .feed li')].flatMap((row) => {
    const parts = [...row.querySelectorAll('button, input, .chip, .version, .badge, .countdown, code, [data-price]')];
    return parts.filter((part) =>
      parts.some((other) => other !== part && overlap(part.getBoundingClientRect(), other.getBoundingClientRect())));
  });
  return [...cutOff, ...covered].map((part) => part.outerHTML.slice(0, 80));
})()`;
