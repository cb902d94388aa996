// The build of `npm test`: the modules of `npm run build`, without its type check and declarations. Each file is compiled
// on its own, most of them by Oxc, which Vitest also uses. Even an unchecked run of tsc takes five times as long.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { transformSync } from 'rolldown/utils';

const ts = createRequire(import.meta.url)('typescript');
const root = join(import.meta.dirname, '..');
const { compilerOptions } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8'));
const page = join('lib', 'dashboard', 'page');
const paths = ['lib', 'sample-app']
  .flatMap((folder) => readdirSync(join(root, folder), { recursive: true }).map((path) => join(folder, path)))
  .filter((path) => /(?<!\.spec)\.c?ts$/.test(path) && !path.startsWith(page) && !path.includes('node_modules'));

rmSync(join(root, 'dist'), { recursive: true, force: true });
for (const path of paths) {
  const { code, map } = transpile(join(root, path));
  const target = join(root, 'dist', path.replace(/ts$/, 'js'));
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(
    target,
    code.replace(/^\/\/# sourceMappingURL=.*/m, '') + `//# sourceMappingURL=${basename(target)}.map\n`,
  );
  writeFileSync(`${target}.map`, JSON.stringify({ ...map, sources: [join(root, path)] }));
}
await import('./build-page.mjs');

function transpile(fileName) {
  const source = readFileSync(fileName, 'utf8');
  const { code, map, errors, helpersUsed } = transformSync(fileName, source, {
    sourcemap: true,
    tsconfig: { compilerOptions },
  });
  if (errors.length > 0) throw errors[0];
  if (Object.keys(helpersUsed).length === 0) return { code, map };
  // Oxc imports the helpers of decorators from a package that is not installed, whereas TypeScript inlines them.
  const options = { ...compilerOptions, module: 'preserve', moduleResolution: 'bundler' };
  const { outputText, sourceMapText } = ts.transpileModule(source, { fileName, compilerOptions: options });
  return { code: outputText, map: JSON.parse(sourceMapText) };
}
