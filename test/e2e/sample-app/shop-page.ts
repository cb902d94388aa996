import type { Browser, Locator, Page } from 'playwright-core';
import { expect } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';

/** The shop's page in a profile of its own, closed when the test ends. */
export async function openPageOf(browser: Browser, shop: RunningShop): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1360, height: 1000 }, reducedMotion: 'reduce' });
  cleanUpAfterTest(() => context.close());
  const page = await context.newPage();
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  cleanUpAfterTest(() => expect(errors).toEqual([]));
  await page.goto(shop.url);
  await page.getByRole('status').getByText('live').waitFor();
  return page;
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
