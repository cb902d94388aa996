// @module-tag slow
// @module-tag long
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from '../../support/cleanup.js';
import { freePort } from '../../support/free-port.js';
import { eventually } from '../../support/wait.js';
import { lineMatches } from './match-output.js';
import { readPage } from './read-page.js';
import type { Block } from './read-page.js';
import { Terminal } from './terminal.js';
import type { TerminalSettings } from './terminal.js';

const project = join(import.meta.dirname, '../../..');
const page = readFileSync(join(project, 'docs/stan/tutorial.md'), 'utf8');

describe('docs/stan/tutorial.md', () => {
  it('shows the actual output of its commands when they are run in order', { timeout: 900_000 }, async () => {
    const settings = await settingsOfThisMachine();
    const terminals = new Map<string, Terminal>();
    const terminalOf = (name: string): Terminal => {
      const known = terminals.get(name) ?? new Terminal(name, settings);
      terminals.set(name, known);
      return known;
    };
    cleanUpAfterTest(() => Promise.all([...terminals.values()].map((terminal) => terminal.close())));
    showWhenTestFails(() => [...terminals.values()].map((terminal) => terminal.describe()).join('\n'));

    for (const block of readPage(page)) {
      const [first, ...others] = block.terminals.map(terminalOf);
      if (others.length > 0) await seeEachLineOnce(block, [first!, ...others]);
      else for (const step of block.steps) await first!.take(step);
    }
  });
});

/** Expects each line in exactly one of the terminals. */
async function seeEachLineOnce({ steps }: Block, terminals: readonly Terminal[]): Promise<void> {
  for (const shown of steps.flatMap((step) => step.shows)) {
    const found: string[] = [];
    await eventually(
      () => {
        for (const terminal of terminals) found.push(...terminal.takeLines((line) => lineMatches(shown, line)));
        return found.length > 0;
      },
      { what: `"${shown}" in one of the terminals`, timeoutMs: 30_000 },
    );
    expect(found).toHaveLength(1);
  }
}

/** Substitutes free ports and temporary folders for those in the tutorial. */
async function settingsOfThisMachine(): Promise<TerminalSettings> {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-course-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const [clients, monitoring, web] = [await freePort(), await freePort(), await freePort()];
  const own: Readonly<Record<string, string>> = { 4222: `${clients}`, 8222: `${monitoring}`, 3000: `${web}` };
  const environment = {
    ...process.env,
    NO_COLOR: '1',
    FORCE_COLOR: '0',
    PORT: `${web}`,
    DATA_DIR: folder,
    NATS_URL: '',
  };
  return {
    folder: project,
    localise: (text) => text.replaceAll(/\b(4222|8222|3000)\b/g, (port) => own[port]!),
    // The shop and the demos start their own server unless one is configured.
    environmentOf: (command) =>
      /^npm (start|run demo)/.test(command) ? environment : { ...environment, NATS_URL: `nats://127.0.0.1:${clients}` },
  };
}
