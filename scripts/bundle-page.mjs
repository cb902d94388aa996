import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { rolldown } from 'rolldown';

const root = join(import.meta.dirname, '..');
const page = join(root, 'lib', 'dashboard', 'page');

/** Bundles the dashboard's page, with Preact, into the `PageFiles` of lib/dashboard/server/page-files.ts. */
export async function bundlePage() {
  const build = await rolldown({
    input: join(page, 'main.tsx'),
    platform: 'browser',
    tsconfig: join(page, 'tsconfig.json'),
  });
  const { output } = await build.generate({ format: 'esm', minify: true });
  await build.close();
  const css = await readFile(join(page, 'style.css'), 'utf8');
  const style = css
    .replace(/\/\*.*?\*\//gs, '')
    .replace(/\s+/g, ' ')
    .replace(/ ?([{};]) ?|([:,]) /g, '$1$2');
  const { version } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  return { script: output[0].code, style, version };
}
