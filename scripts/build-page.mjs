// The second step of `npm run build`: replaces the compiled page-files.js with a module that holds the bundled page. The
// page is stored compressed, because the package has every module twice, as an ES module and as CommonJS.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { bundlePage } from './bundle-page.mjs';

const maxBytes = 40_000;

const compressed = gzipSync(JSON.stringify(await bundlePage()), { level: 9 });
if (compressed.length > maxBytes)
  throw new Error(`the dashboard's page has ${compressed.length} bytes gzipped; its budget is ${maxBytes}`);

const file = join(import.meta.dirname, '..', 'dist', 'lib', 'dashboard', 'server', 'page-files.js');
const source = `import { gunzipSync } from 'node:zlib';

/** The script and style sheet of the dashboard, built from lib/dashboard/page. */
export async function loadPageFiles() {
  return JSON.parse(gunzipSync(Buffer.from('${compressed.toString('base64')}', 'base64')).toString());
}
`;
writeFileSync(file, source);
rmSync(`${file}.map`, { force: true });
