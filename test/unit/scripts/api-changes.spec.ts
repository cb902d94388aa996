// @module-tag slow
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import ts from 'typescript';
import { expect, it } from 'vitest';
import { findLostApi, withoutIntendedBreaks } from '../../../scripts/api-changes.mjs';
import { cleanUpAfterTest } from '../../support/cleanup.js';

const released = `# shop
class Client
  constructor(options: Options)
  emit(subject: string, data: unknown): Promise<string>
  find(id: string | number): Ticket
  protected readonly log: string
interface Options
  readonly mode?: 'fast' | 'safe'
  readonly name: string
interface Ticket
  readonly id: string
type State = 'open' | 'sold'
function modes: () => readonly ('fast' | 'safe')[]
function remove: (id: string) => void
`;

it('accepts API additions: exports, members, optional parameters, wider unions', () => {
  const grown = released
    .replace('data: unknown)', 'data: unknown, options?: { readonly id?: string })')
    .replace("'safe'\n", "'safe' | 'slow'\n  readonly region?: string\n")
    .replace('  readonly id: string\n', '  readonly id: string\n  readonly price: number\n')
    .replace("'sold'", "'sold' | 'reserved'")
    .replace("('fast' | 'safe')[]", "('fast' | 'safe' | 'slow')[]")
    .concat('function add: (ticket: Ticket) => void\n');
  expect(compare(grown.replace('function add: (ticket: Ticket) => void\n', 'type More = string\n'))).toEqual([]);
});

it.each([
  ['a removed export', 'function remove: (id: string) => void\n', '', 'shop: remove is gone'],
  ['a removed member', '  protected readonly log: string\n', '', 'shop: Client.log is gone'],
  ['a narrowed option', "'fast' | 'safe'\n", "'fast'\n", 'shop: Options.mode takes or gives something else'],
  ['a narrowed parameter', 'id: string | number', 'id: string', 'shop: Client.find takes or gives something else'],
  [
    'a new required parameter',
    '(id: string) =>',
    '(id: string, why: string) =>',
    'shop: remove takes or gives something else',
  ],
  [
    'a new required option',
    '  readonly name: string\n',
    '  readonly name: string\n  readonly region: string\n',
    'shop: Options.region is required',
  ],
])('rejects %s', (_what, before, after, expected) => {
  expect(compare(released.replace(before, after))).toEqual([expect.stringContaining(expected)]);
});

/** Uses the declarations in `today` as the build output. */
function compare(today) {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-api-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'index.d.ts');
  const declarations = ['Client', 'Options', 'Ticket', 'State', 'More'].map((name) => `export interface ${name} {}`);
  writeFileSync(file, declarations.join('\n'));
  const options = { strict: true, noLib: false, lib: ['lib.es2023.d.ts'], types: [], module: ts.ModuleKind.NodeNext };
  return findLostApi(released, today, { fileOf: () => file, options });
}

it('accepts only the listed breaks, and reports an entry that is no break', () => {
  const lost = ['shop: remove is gone', 'shop: modes takes or gives something else\n    was …', 'shop: Ticket is gone'];
  const intended = ['shop: remove is gone', 'shop: modes takes or gives something else', 'shop: State is gone'];
  expect(withoutIntendedBreaks(lost, intended)).toEqual([
    'shop: Ticket is gone',
    'listed, but not a break: shop: State is gone',
  ]);
});
