import { existsSync } from 'node:fs';
import type { Browser, Locator } from 'playwright-core';
import { chromium } from 'playwright-core';
import { expect } from 'vitest';
import { retryStart } from './start-retries.js';
import { eventually } from './wait.js';

const executablePath = process.env['CHROMIUM'] ?? '/usr/bin/chromium';

export const missingChromium = !existsSync(executablePath);
if (missingChromium && process.env['CI'] === 'true')
  throw new Error(`no chromium at ${executablePath}: apt-get install chromium`);

export const withSkipReason = (title: string): string =>
  missingChromium ? `${title} (skipped: no chromium at ${executablePath})` : title;

const flags = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

export function launchChromium(): Promise<Browser> {
  return retryStart('Chromium', () => chromium.launch({ executablePath, args: flags, headless: true }));
}

/** Waits until the element's text, with whitespace collapsed, matches. The dashboard may reuse a reply for 30 s. */
export async function shows(element: Locator, text: RegExp): Promise<void> {
  const check = async () => expect((await element.innerText()).replace(/\s+/g, ' ')).toMatch(text);
  await eventually(check, { what: `the page to show ${text.source}`, timeoutMs: 60_000, intervalMs: 50 });
}
