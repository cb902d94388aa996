import axe from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect } from 'vitest';
import { launchChromium } from './chromium.js';
import { cleanUpAfterTest } from './cleanup.js';

/**
 * Starts Chromium for a suite, and returns the function that opens a page. A script error or a violation of the content
 * security policy fails the test.
 */
export function useBrowser(): (url: string) => Promise<Page> {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterAll(() => browser.close());
  return async (url) => {
    const context = await browser.newContext({ viewport: { width: 1360, height: 900 } });
    cleanUpAfterTest(() => context.close());
    context.setDefaultTimeout(60_000);
    const page = await context.newPage();
    const errors: string[] = [];
    page.on('pageerror', (error) => errors.push(error.message));
    page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && errors.push(message.text()));
    cleanUpAfterTest(() => expect(errors).toEqual([]));
    await page.clock.install();
    await page.goto(url);
    return page;
  };
}

/** Checks WCAG 2.2 AA on a light desktop and a dark phone, where neither the page nor a table may scroll sideways. */
export async function assertAccessible(page: Page): Promise<void> {
  if (await page.evaluate('typeof axe === "undefined"')) await page.evaluate(axe.source);
  const run = `axe.run({ runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] })
    .then(({ violations }) => violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => id + ': ' + html)))`;
  for (const [width, colorScheme] of [
    [375, 'dark'],
    [1360, 'light'],
  ] as const) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    expect(await page.evaluate(run)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(width);
    const scrolling = `[...document.querySelectorAll('.scroll')].filter((table) => table.scrollWidth > table.clientWidth)
      .map((table) => table.ariaLabel)`;
    if (width === 375) expect(await page.evaluate(scrolling)).toEqual([]);
  }
}
