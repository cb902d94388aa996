// @module-tag slow
import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { brokers } from '../../support/brokers.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { startDashboardCommand } from '../../support/dashboard.js';
import { useBrowser } from '../../support/dashboard-page.js';
import { eventually } from '../../support/wait.js';

const at = '2026-01-01T00:00:00.000Z';
const cause = { queue: 'dead', subject: 'paid', handler: 'Mail.send', error: { name: 'Error', message: 'boom' } };
const group = { ...cause, id: 'g', open: 5, lastSequence: 9, firstAt: at, lastAt: at, perMinute: [1] };
const summary = { ...cause, group: 'g', state: 'open', failedAt: at, eventSequence: 1, deliveries: 1, bytes: 2 };
const item = (sequence: number, fields = {}) => ({ ...summary, sequence, ...fields });

describe.skipIf(missingChromium)(withSkipReason("the dashboard's list of dead letters"), () => {
  const open = useBrowser();

  /** Serves the real page with scripted responses. The list is `server.list`, whatever the query. */
  async function openList(search: string, list: object, readOnly = false) {
    const { url } = await startDashboardCommand(await brokers.find(({ name }) => name === 'embedded')!.start());
    const server = { list };
    const details = { headers: {}, payload: { text: '{}', bytes: 2 } };
    const replies: Record<string, (query: URLSearchParams) => unknown> = {
      info: () => ({ driver: 'stan', label: null, user: 'ann', readOnly, payloads: true, stores: 0 }),
      overview: () => ({ at, subscriptions: [], findings: [], waiting: {}, unavailable: [], deadLetters: [] }),
      'dead-letters': () => server.list,
      'dead-letters/groups': () => ({ items: [group, { ...group, id: 'other', subject: '', open: 1 }] }),
      'dead-letters/entry': (query) => item(Number(query.get('sequence')), details),
    };
    const page = await open('about:blank');
    await page.route('**/api/**', async (route) => {
      const { pathname, searchParams } = new URL(route.request().url());
      await route.fulfill({ json: await replies[pathname.replace('/api/', '')]!(searchParams) });
    });
    // Playwright reports a request with a delay, so only the page can show that it has made none.
    await page.addInitScript(`{
      const send = fetch;
      window.sent = [];
      window.fetch = (url, init) => (sent.push(url.pathname + url.search), send(url, init));
    }`);
    const go = (filters: string) => page.goto(`${url}#/dead-letters?service=mail&${filters}`);
    await go(search);
    const listQueries = async (route: string) =>
      (await page.evaluate<string[]>('sent')).flatMap((path) => path.split(`/api/${route}?`).slice(1));
    const poll = () => page.clock.fastForward(5_000);
    const card = page.locator('[aria-labelledby=list-title]');
    return {
      page,
      card,
      server,
      go,
      listQueries,
      checkbox: (sequence: number) => card.getByLabel(`Select dead letter ${sequence}`),
      picked: card.locator('.picked th'),
      pollUntil: (text: RegExp) =>
        eventually(async () => {
          await poll();
          expect(await card.innerText()).toMatch(text);
        }),
      async assertNoPoll() {
        const before = await listQueries('dead-letters');
        await poll();
        expect(await listQueries('dead-letters')).toEqual(before);
      },
    };
  }

  it('repeats the request for a dead letter until its queue is indexed, and then no more', async () => {
    const { page, card, go, listQueries, pollUntil } = await openList('state=all', { items: [item(9), item(8)] });
    const entryRoute = '**/api/dead-letters/entry?*';
    await page.route(entryRoute, (route) => route.fulfill({ status: 503, json: { message: 'still being indexed' } }));
    await go('state=all&sequence=8');
    await shows(card, /could not be loaded. Still being indexed/);
    await page.unroute(entryRoute);
    await pollUntil(/Dead letter 8/);
    const requests = await listQueries('dead-letters/entry');
    await page.clock.fastForward(10_000);
    expect(await listQueries('dead-letters/entry')).toEqual(requests);
  });

  it('describes a group and pages through it, but ignores a cursor that was not made for it', async () => {
    const { card, server, go, listQueries } = await openList('cursor=3', { items: [item(9), item(8)], next: '8' });
    await shows(card, /^Error: boom Mail.send on paid .*first at .*Event id .*Newest 2 of 5 Older Dead letter 9 /i);
    expect((await listQueries('dead-letters'))[0]).toBe('service=mail&queue=dead&group=g&limit=8');
    // The pointer keeps a poll from removing the link.
    await card.getByRole('link', { name: 'Older' }).hover();
    server.list = { items: [item(7), item(6)] };
    await card.getByRole('link', { name: 'Older' }).click();
    await shows(card, /2 older of 5 Newest Dead letter 7 /i);
    await go('group=other');
    await shows(card, /^Error: boom Replay .*Event Error State .*Newest 2 of 2/i);
  });

  it('says why it is empty, and keeps the links to other pages', async () => {
    const { card, server, go, listQueries, assertNoPoll } = await openList('', { items: [] });
    await shows(card, /No dead letters mail has no open dead letters\.$/);
    await go('state=dropped&cursor=3');
    await shows(card, /^Dropped dead letters Nothing more .* 0 older Newest$/);
    server.list = { items: [], next: '3' };
    await go('q=x');
    await shows(card, /^Open dead letters that contain “x” No match .* so far Newest 0 Search older$/);
    await assertNoPoll();
    expect(await listQueries('dead-letters/entry')).toEqual([]);
  });

  it('keeps showing its first entry while newer ones arrive, until the view changes', async () => {
    const { page, card, server, go, picked, pollUntil } = await openList('state=all', { items: [] });
    await shows(card, /No dead letters/);
    server.list = { items: [item(1)] };
    await pollUntil(/Payload of 1/i);
    server.list = { items: [item(2), item(1)] };
    await pollUntil(/Newest 2/);
    await shows(picked, /^1$/);
    // Turning the refresh on again reloads everything, as an action does.
    const refresh = page.getByRole('button', { name: /refresh/i });
    await refresh.click();
    server.list = { items: [item(3), item(2), item(1)] };
    await refresh.click();
    await shows(card, /Payload of 3/i);
    server.list = new Promise(() => undefined);
    await go('state=dropped');
    await shows(card, /^Dropped dead letters Loading…$/);
  });

  it('shows a linked entry, and offers its whole group only if the link names the group', async () => {
    const items = [item(9), item(8), item(7, { queue: 'failed' })];
    const { card, go, picked, listQueries } = await openList('sequence=8', { items });
    await shows(card, /Drop one….*Payload of 8/i);
    expect(await card.textContent()).not.toContain('Drop 5');
    await shows(picked, /^8$/);
    await go('sequence=8&group=g');
    await shows(card, /Drop 5…/);
    expect(await listQueries('dead-letters/entry')).toEqual(['service=mail&sequence=8']);
    await go('sequence=7&in=failed');
    await shows(picked, /^7$/);
    await go('');
    await shows(card, /Drop 5….*Payload of 9/i);
  });

  it('selects open entries of one queue, and is not refreshed while rows are checked or under the pointer', async () => {
    const items = [item(9), item(8), item(7, { queue: 'failed' }), item(6, { state: 'dropped' })];
    const { page, card, go, checkbox, assertNoPoll } = await openList('state=all', { items });
    const listDisabled = () => Promise.all(items.map(({ sequence }) => checkbox(sequence).isDisabled()));
    await shows(card, /Payload of 9/i);
    await checkbox(9).hover();
    await assertNoPoll();
    expect(await listDisabled()).toEqual([false, false, false, true]);
    await checkbox(9).check();
    await checkbox(8).check();
    await shows(card, /Drop 2 selected/);
    expect(await listDisabled()).toEqual([false, false, true, true]);
    await checkbox(9).uncheck();
    await shows(card, /Drop 1 selected/);
    await page.mouse.move(0, 0);
    await assertNoPoll();
    await go('state=all&q=x');
    await shows(card, /^(?!.*selected).*Drop one…/);
  });

  it('shows all columns at 1,300 pixels if the event ids are UUIDs', async () => {
    const fields = { subject: 'ticket:updated', eventSequence: 1_248, eventId: randomUUID(), bytes: 1_200 };
    const { page, card } = await openList('', { items: [item(9, fields)] });
    await page.setViewportSize({ width: 1_300, height: 900 });
    await shows(card, /Event id Attempts used Size/i);
    expect(await card.locator('.scroll').evaluate((table) => table.scrollWidth - table.clientWidth)).toBe(0);
  });

  it('has no checkboxes and no actions when read-only', async () => {
    const { card } = await openList('', { items: [item(9)] }, true);
    await shows(card, /Payload of 9/i);
    expect(await card.textContent()).not.toMatch(/Select|Replay|Edit|Drop/);
    expect(await card.getByRole('checkbox').count()).toBe(0);
  });
});
