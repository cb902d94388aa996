// @module-tag slow
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

const root = join(import.meta.dirname, '../../..');

/** Runs the script on a copy of the manual, and returns the text of each page. */
function markPublished(version: string, readme = readFileSync(join(root, 'README.md'), 'utf8')) {
  const cwd = mkdtempSync(join(tmpdir(), 'published-'));
  cleanUpAfterTest(() => rmSync(cwd, { recursive: true }));
  for (const path of ['docs', 'scripts/mark-published.mjs'])
    cpSync(join(root, path), join(cwd, path), { recursive: true });
  writeFileSync(join(cwd, 'README.md'), readme);
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name: 'nestjs-stan', version }));
  execFileSync(process.execPath, ['scripts/mark-published.mjs'], { cwd, stdio: 'pipe' });
  const pages = readdirSync(cwd, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.md'));
  return new Map(pages.map((page) => [page, readFileSync(join(cwd, page), 'utf8')]));
}

describe('the script for the first publish', () => {
  it.each([
    ['1.0.0', 'nestjs-stan'],
    ['1.0.0-rc.2', 'nestjs-stan@next'],
  ])('for version %s, writes a command that installs %s', (version, wanted) => {
    const passage = (kind: string) => `<!-- unpublished:start${kind} -->\n\nPack it.\n\n<!-- unpublished:end -->\n`;

    const pages = markPublished(version, `Before\n\n${passage(' install')}\nBetween\n\n${passage('')}`);

    expect(pages.get('README.md')).toBe(
      `Before\n\n\`\`\`bash\nnpm i ${wanted} class-validator class-transformer\n\`\`\`\n\nBetween\n`,
    );
  });

  it('removes a passage from a page with Windows line endings', () => {
    const lines = ['Before', '', '<!-- unpublished:start -->', 'Pack it.', '<!-- unpublished:end -->', '', 'After', ''];

    expect(markPublished('1.0.0', lines.join('\r\n')).get('README.md')).toBe('Before\n\nAfter\n');
  });

  it('fails and names the page if a passage has no end', () => {
    expect(() => markPublished('1.0.0', 'Before\n\n<!-- unpublished:start -->\n')).toThrow('README.md was not updated');
  });

  it('leaves no marker and no path of a tarball in the README or the manual', () => {
    const pages = [...markPublished('1.0.0')];

    expect(pages.filter(([, text]) => /unpublished:|\.tgz/.test(text)).map(([page]) => page)).toEqual([]);
  });
});
