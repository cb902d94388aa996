// @module-tag slow
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import type { AsyncApiDocument } from '../../../../lib/asyncapi/create-document.js';
import { runAsyncApi } from '../../../../lib/cli/asyncapi/run-asyncapi.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { testIo } from '../../../support/test-io.js';

const project = join(import.meta.dirname, '../../../..');
const document = {
  asyncapi: '3.1.0',
  info: { title: 'Tickets – Žižkov', version: '1.0.0' },
  channels: { created: { address: 'ticket.created', messages: { created: { payload: { type: 'object' } } } } },
  operations: { send: { action: 'send', channel: { $ref: '#/channels/created' } } },
};
const json = `${JSON.stringify(document, undefined, 2)}\n`;

function fileWith(content: string | Buffer, name = 'asyncapi'): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-asyncapi-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
  symlinkSync(join(project, 'node_modules'), join(folder, 'node_modules'));
  const file = join(folder, name);
  writeFileSync(file, content);
  return file;
}

async function run(...argv: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  const io = testIo();
  const code = await runAsyncApi(argv, io);
  return { code, out: io.out(), err: io.err() };
}

const exportsInEveryForm = `
  import { Module } from '@nestjs/common';
  export class Shop {}
  Module({ providers: [{ provide: 'DATABASE', useFactory: () => { throw new Error('nothing is started'); } }] })(Shop);
  export const dynamic = { module: Shop };
  export const make = () => Shop;
  export const makeLater = async () => ({ module: Shop });
`;

describe('nestjs-stan asyncapi', () => {
  it.each([
    ['no command', []],
    ['an unknown command', ['draw']],
    ['no file', ['print']],
    ['a missing file', ['print', 'nothing.js']],
    ['an unknown option', ['print', 'nothing.js', '--colour']],
    ['only one document', ['check', join(project, 'sample-app', 'asyncapi.json')]],
    ['an invalid document', ['check', join(project, 'package.json'), join(project, 'package.json')]],
    ['a document with invalid JSON', ['check', join(project, 'README.md'), join(project, 'README.md')]],
  ])('exits with 2 and a readable error for %s', async (_what, argv) => {
    const { code, err } = await run(...argv);
    expect(code).toBe(2);
    expect(err).toMatch(/\w/);
    expect(err).not.toMatch(/\n\s+at /);
  });
});

describe('nestjs-stan asyncapi print', () => {
  it.each(['Shop', 'dynamic', 'make', 'makeLater'])('accepts a module in any form: %s', async (name) => {
    const { code, out } = await run('print', fileWith(exportsInEveryForm, 'app.mjs'), '--export', name);
    expect([code, (JSON.parse(out) as AsyncApiDocument).info.title]).toEqual([0, name]);
  });

  it('lists the available exports', async () => {
    const { code, err } = await run('print', fileWith(exportsInEveryForm, 'app.mjs'), '--export', 'AppModule');
    expect([code, err]).toEqual([2, expect.stringContaining('it exports Shop, dynamic, make, makeLater')]);
  });

  it.each([
    ['useFactory: () => ({ contract })', true],
    ['contract, useFactory: () => ({})', false],
  ])('asks for a contract to be moved out of a factory: %s', async (options, isAsked) => {
    const app = `
      import { Module } from '@nestjs/common';
      import { StanModule, defineEvents } from '${join(project, 'lib', 'index.ts')}';
      import { z } from 'zod';
      const contract = defineEvents({ placed: z.object({}) });
      export class AppModule {}
      Module({ imports: [StanModule.forRootAsync({ ${options} })] })(AppModule);
    `;
    const { code, err } = await run('print', fileWith(app, 'app.mjs'), '--strict');
    expect([code, err.includes('move "contract" next to useFactory')]).toEqual([0, isAsked]);
  });

  it('reports an export that has no events', async () => {
    const { code, err } = await run('print', fileWith('export class Contract {}', 'contract.mjs'));
    expect([code, err]).toEqual([0, expect.stringContaining('handles and emits no events; name the module')]);
  });
});

describe('nestjs-stan asyncapi check', () => {
  it('lists breaking changes, and exits with 1 only if there are any', async () => {
    const older = join(project, 'sample-app', 'asyncapi.json');
    const newerWith = (change: (schema: { properties: Record<string, unknown>; required: string[] }) => void) => {
      const copy = JSON.parse(readFileSync(older, 'utf8')) as AsyncApiDocument;
      change(copy.components.schemas['ticket.created.v1'] as never);
      return fileWith(JSON.stringify(copy));
    };
    const harmless = newerWith(({ properties }) => {
      properties['seat'] = { type: 'string' };
    });
    expect(await run('check', older, harmless)).toMatchObject({ code: 0, out: 'nothing breaks\n' });
    const breaking = newerWith(({ properties, required }) => {
      properties['seat'] = { type: 'string' };
      required.push('seat');
    });
    const found = await run('check', older, breaking);
    expect(found).toMatchObject({ code: 1, out: 'breaking: receive "ticket:created" seat: is now required\n' });
  });

  it('names the declared error that has changed', async () => {
    const withError = (code: string) => {
      const channels = { ...document.channels, inbox: { messages: { error: { 'x-error-code': code } } } };
      const reply = { channel: { $ref: '#/channels/inbox' } };
      const operations = { charge: { ...document.operations.send, action: 'receive', reply } };
      return fileWith(JSON.stringify({ ...document, channels, operations }));
    };
    const { code, out } = await run('check', withError('NOT_FOUND'), withError('MISSING'));
    expect(code).toBe(1);
    expect(out).toContain('breaking: receive "ticket.created" (error NOT_FOUND): is no longer sent\n');
    expect(out).toContain('notice: receive "ticket.created" (error MISSING): is new');
  });

  it.each<[string, string | Buffer]>([
    ['JSON', json],
    ['JSON with a byte order mark', `\uFEFF${json}`],
    ['JSON with Windows line endings', json.replaceAll('\n', '\r\n')],
    ['YAML', stringify(document)],
    ['YAML with a byte order mark', `\uFEFF${stringify(document)}`],
    ['YAML with a merged anchor', `x-any: &any\n  type: object\n${stringify(document)}y:\n  <<: *any\n`],
  ])('reads %s', async (_what, content) => {
    const io = testIo();
    expect([await runAsyncApi(['check', fileWith(content), fileWith(json)], io), io.err()]).toEqual([0, '']);
    expect(io.out()).toBe('nothing breaks\n');
  });

  it.each([
    ['AsyncAPI 2', '{"asyncapi":"2.6.0"}', /of version 2\.6\.0: convert it first/],
    ['broken JSON', '{"asyncapi":', /cannot read .*JSON/],
    ['UTF-16', Buffer.from(`\uFEFF${json}`, 'utf16le'), /save it as UTF-8/],
    ['Windows-1252', Buffer.from('{"asyncapi":"3.0.0","x-sign":"£"}', 'latin1'), /save it as UTF-8/],
    ['broken YAML', 'asyncapi: "3', /cannot read/],
    ['nothing', '', /is not an AsyncAPI 3 document/],
  ])('rejects %s with a one-line error', async (_what, content, reason) => {
    const io = testIo();
    expect(await runAsyncApi(['check', fileWith(content), fileWith(json)], io)).toBe(2);
    expect(io.err()).toMatch(reason);
    expect(io.err().trim().split('\n')).toHaveLength(1);
  });

  it.each([['print'], ['check']])('explains %s with --help', async (command) => {
    const io = testIo();
    expect(await runAsyncApi([command, '--help'], io)).toBe(0);
    expect(io.out()).toContain(`Usage: nestjs-stan asyncapi ${command}`);
  });
});
