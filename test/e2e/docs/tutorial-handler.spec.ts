// test/e2e/course runs these two programs.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { root } from './page-files.js';

const page = readFileSync(join(root, 'docs/stan/tutorial.md'), 'utf8');
const readProgram = (name: string): string =>
  readFileSync(join(root, 'sample-app/playground/demos/course', name), 'utf8');

describe('docs/stan/tutorial.md', () => {
  it('shows the source of the Nest handler that it runs', () => {
    expect(/```ts\n\/\/ accounting\.ts\n(.*?)```/s.exec(page)?.[1]).toBe(readProgram('accounting.ts'));
  });

  it('shows the only line that differs in the durable handler', () => {
    const [, removed, added] = /```diff\n-(.*)\n\+(.*)\n```/.exec(page)!;
    expect(readProgram('accounting.ts').replace(removed, added)).toBe(readProgram('accounting-durable.ts'));
  });
});
