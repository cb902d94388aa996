import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { describe, expect, it, vi } from 'vitest';
import { StanModule } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';

export const root = join(import.meta.dirname, '../../..');

/**
 * Declares a suite for each page of a folder of the manual, and a test that fails if a page has none. A suite gets the
 * page's code blocks, and must run at least the first.
 */
export function describePages(folder: string, suites: Record<string, (page: Page) => unknown>): void {
  it(`has a test for the first example of each page in ${folder}`, () => {
    const pages = readdirSync(join(root, folder)).filter((file) => file.endsWith('.md'));
    expect(Object.keys(suites).sort()).toEqual(pages.sort());
  });
  for (const [file, suite] of Object.entries(suites))
    describe(`${folder}/${file}`, async () => {
      const text = readFileSync(join(root, folder, file), 'utf8');
      const blocks = (language = 'ts') =>
        [...text.matchAll(new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, 'gms'))].map(([, code]) => code);
      await suite({ path: `${folder}/${file}`, blocks });
    });
}

/** Unit tests need no installed server, so a page that needs one runs in another file. */
export function isRunBy(file: string) {
  return ({ path }: Page) =>
    it(`is run by ${file}`, () => expect(readFileSync(join(root, file), 'utf8')).toContain(`'${path}'`));
}

interface Page {
  readonly path: string;
  /** The page's code blocks in one language, by default TypeScript. */
  blocks(language?: string): string[];
}

/** Imports pieces of code as one module, which exports all its classes. */
export async function importCode(...pieces: string[]) {
  // Inside the project, so that its packages resolve.
  mkdirSync(join(root, '.cache'), { recursive: true });
  const folder = mkdtempSync(join(root, '.cache', 'example-'));
  try {
    // Without a tsconfig, the file would be compiled without decorator support.
    writeFileSync(join(folder, 'tsconfig.json'), '{ "extends": "../../tsconfig.json", "include": ["."] }');
    writeFileSync(join(folder, 'example.ts'), pieces.join('\n').replaceAll(/^class /gm, 'export class '));
    return await import(join(folder, 'example.ts'));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Starts a module on the embedded JetStream, unless the options name another broker. */
export async function startModule(module, options = {}) {
  const harness = await StanTestHarness.start({ module, broker: 'jetstream', timeoutMs: 20_000, ...options });
  cleanUpAfterTest(() => harness.close());
  return harness;
}

/** A value that the production checklist advises: the code span that `pattern` matches from its start. */
export function readChecklist(pattern: string): string {
  return new RegExp(`\`(${pattern}.*?)\``).exec(readFileSync(join(root, 'docs/operations/production.md'), 'utf8'))[1];
}

/** Adds the checklist's options for handlers and pools to an example that has an event store. */
export function applyChecklist(code: string): string {
  const pool = readChecklist('{ query_timeout');
  return code
    .replace(/store: new \w+EventStore/, `subscription: { ${readChecklist('timeoutMs')} }, $&`)
    .replace('new Pool({', `$& ...${pool},`)
    .replace('TypeOrmModule.forRoot({', `$& extra: ${pool},`)
    .replace('defineConfig({', `$& driverOptions: ${pool},`);
}

/** A logger for the harness that keeps warnings and errors. */
export function createProblemLog() {
  const problems: unknown[] = [];
  const keep = (message: unknown) => void problems.push(message);
  return { problems, logger: { log: () => undefined, warn: keep, error: keep } };
}

/** Runs the `main()` of an example on a free port, with more parts in its module. */
export async function startMain(code: string, parts) {
  const { main } = await importCode(
    code.replace('void main();', 'export { main };').replace(', 3000)', ", 0, '127.0.0.1')"),
  );
  const create = NestFactory.create.bind(NestFactory);
  let app;
  const spy = vi.spyOn(NestFactory, 'create').mockImplementation(async (module) => {
    app = await create({ module, ...parts }, { logger: false, abortOnError: false });
    return app;
  });
  cleanUpAfterTest(() => spy.mockRestore());
  const harness = await startModule(undefined, { app: () => main().then(() => app) });
  return { harness, app };
}

/** The service `orders` with default options, for an example that shows only a controller or a provider. */
export function createService(parts) {
  @Module({})
  class OrdersModule {}
  return { module: OrdersModule, imports: [StanModule.forRoot({ service: 'orders' })], ...parts };
}

/** Replaces `fetch()` for one test. `respond` gets the URL and the options, and returns a status or a response. */
export function mockFetch(respond) {
  const fetch = vi.spyOn(globalThis, 'fetch').mockImplementation(async (url, options) => {
    const response = await respond(url, options);
    return typeof response === 'number' ? new Response(null, { status: response }) : response;
  });
  cleanUpAfterTest(() => fetch.mockRestore());
  return fetch;
}

/** Declares tests that the handler `name` in `code` puts the escaped id into the URL that it calls. */
export function itEscapesIds(code: string, name: string, subject: string, fields = {}): void {
  it.for([
    ['INV#17/1', 'INV%2317%2F1'],
    [0, '0'],
  ])(`${name} puts the id %j into its URL as %s`, async ([id, segment]) => {
    const fetch = mockFetch(() => 200);
    const harness = await startModule(createService({ controllers: [(await importCode(code))[name]] }));
    await harness.emit(subject, { id, ...fields });
    await harness.acked(subject);
    expect(new URL(fetch.mock.calls[0][0]).pathname.split('/')).toContain(segment);
  });
}

/** Declares a test for each payload: the handler `name` in `code` dead-letters it, and calls no URL. */
export function itRejects(code: string, name: string, subject: string, payloads: object[]): void {
  it.for(payloads)(`${name} dead-letters %j without a call`, async (payload) => {
    const fetch = mockFetch(() => 200);
    const harness = await startModule(createService({ controllers: [(await importCode(code))[name]] }));
    await harness.emit(subject, payload);
    await harness.acked(subject);
    expect(harness.facts('emitted', 'orders:dead')).toHaveLength(1);
    expect(fetch).not.toHaveBeenCalled();
  });
}

export function mockConsoleLog() {
  const log = vi.spyOn(console, 'log').mockImplementation(() => undefined);
  cleanUpAfterTest(() => log.mockRestore());
  return log;
}
