import type { Browser, BrowserContext, Locator, Page } from 'playwright-core';
import { expect } from 'vitest';
import { shows } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';
import { ask } from './npm-start.js';

/** The shop's page in a new tab. It is closed when the test ends, with the tabs that it has opened. */
export async function openPageOf(browser: Browser, shop: RunningShop): Promise<Page> {
  const context = browser.contexts()[0] ?? (await openProfile(browser));
  cleanUpAfterTest(() =>
    Promise.all(
      context
        .pages()
        .slice(1)
        .map((tab) => tab.close()),
    ),
  );
  const page = await context.newPage();
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  cleanUpAfterTest(() => expect(errors).toEqual([]));
  await page.goto(shop.url);
  await page.getByRole('status').getByText('live').waitFor();
  return page;
}

/** A profile costs as much CPU time as a page, so the tests of a file share it. A blank first tab keeps it loaded. */
async function openProfile(browser: Browser): Promise<BrowserContext> {
  const context = await browser.newContext({ viewport: { width: 1360, height: 1000 }, reducedMotion: 'reduce' });
  await context.newPage();
  return context;
}

/** Opens the page with a new ticket that both services know. */
export async function openPageWithTicket(browser: Browser, shop: RunningShop, title: string, price: number) {
  await ask(shop, 'POST', 'tickets', { title, price });
  const page = await openPageOf(browser, shop);
  const ticket = page.locator('#tickets tbody tr', { hasText: title });
  await shows(ticket, /v0.*v0/);
  return { page, ticket, order: page.locator('#orders tbody tr', { hasText: title }) };
}

export async function create(page: Page, name: string, price: number): Promise<void> {
  const form = page.locator('#new-ticket');
  await form.getByLabel('Title').fill(name);
  await form.getByLabel('Price').fill(String(price));
  await form.getByRole('button', { name: 'Create ticket' }).click();
}

export const lane = (page: Page, instance: string) => page.locator(`[data-instance="${instance}"]`);
export const fault = (page: Page, instance: string, name: string) => lane(page, instance).getByRole('button', { name });

export async function pressed(button: Locator): Promise<void> {
  await eventually(async () => expect(await button.getAttribute('aria-pressed')).toBe('true'), {
    what: 'the switch to be on',
  });
}
