import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

// Runs the service of docs/guide/webhooks.md with the page's own test, which replaces the generated Prisma client.
const root = join(import.meta.dirname, '../../..');
const page = readFileSync(join(root, 'docs/guide/webhooks.md'), 'utf8');
const blocks = [...page.matchAll(/^```ts\n(.*?)^```/gms)].map(([, code]) => code);
const compilerOptions = { target: ts.ScriptTarget.ES2022, experimentalDecorators: true, emitDecoratorMetadata: true };
const { outputText } = ts.transpileModule(['class PrismaClient {}', ...blocks].join('\n'), { compilerOptions });

mkdirSync(join(root, '.cache'), { recursive: true });
const folder = mkdtempSync(join(root, '.cache', 'webhooks-page-'));
try {
  writeFileSync(join(folder, 'page.ts'), outputText);
  await import(join(folder, 'page.ts'));
} finally {
  rmSync(folder, { recursive: true });
}
