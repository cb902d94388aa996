import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { formatLicenses } from '../../../scripts/third-party-licenses.mjs';
import { cleanUpAfterTest } from '../../support/cleanup.js';

/** Returns the licenses of a bundle with these files, whose paths have this separator. */
function format(files: readonly string[], separator = '/'): string {
  const root = mkdtempSync(join(tmpdir(), 'licenses-'));
  cleanUpAfterTest(() => rmSync(root, { recursive: true }));
  for (const name of ['plain', '@scope/name', 'unlicensed']) {
    const folder = join(root, 'node_modules', name);
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ name, version: '1.0.0', license: 'MIT' }));
    if (name !== 'unlicensed') writeFileSync(join(folder, 'LICENSE'), `Text of ${name}`);
  }
  const toId = (path: string) => join(root, path).replaceAll('/', separator);
  return formatLicenses(['\0rolldown/runtime.js', ...['dist/index.js', ...files].map(toId)], toId('dist'));
}

describe('the third-party licenses of the package', () => {
  it.each(['/', '\\'])('have one entry for each inlined package if paths are separated by %s', (separator) => {
    const files = ['plain/a.js', 'plain/lib/b.js', '@scope/name/index.js'].map((file) => `node_modules/${file}`);
    expect(format(files, separator).split(/\n-+\n\n/)).toEqual([
      '@scope/name 1.0.0 (MIT)\n\nText of @scope/name\n',
      'plain 1.0.0 (MIT)\n\nText of plain\n',
    ]);
  });

  it.each([
    ['an inlined package has no license file', 'node_modules/unlicensed/index.js'],
    ['the package of an inlined file is not found', 'linked/index.js'],
  ])('fail the build if %s', (_condition, file) => {
    expect(() => format([file])).toThrow('is inlined, but has no license entry');
  });
});
