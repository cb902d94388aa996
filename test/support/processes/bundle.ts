import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, parse, relative } from 'node:path';

const root = join(import.meta.dirname, '../../..');

/** Nest's optional packages, and native code. */
const external = /^(@grpc\/|@mikro-orm\/|@nestjs\/websockets|@prisma\/|(lmdb|mongoose|sequelize|typeorm)$)/;

/**
 * Bundles a program and its packages into a few files. Loading nearly two thousand files dominates the start time, and
 * the tests start hundreds of processes. Cached per build; the result keeps the end of the given path.
 */
export function bundleProgram(program: string): Promise<string> {
  const bundle = bundlesHere.get(program) ?? makeBundle(program);
  bundlesHere.set(program, bundle);
  return bundle;
}

/** Lets concurrent tests of this worker share a bundle. */
const bundlesHere = new Map<string, Promise<string>>();

async function makeBundle(program: string): Promise<string> {
  const bundles = join(root, '.cache', 'bundles');
  const [name, stamp] = [hashOf([program]), await stampOf([program, ...(await scriptsIn(join(root, 'dist')))])];
  const bundle = join(bundles, `${name}-${stamp}`);
  const file = join(bundle, relative(parse(program).root, program));
  if (existsSync(file)) return file;
  const { rolldown } = await import('rolldown');
  const draft = join(bundles, `draft-${process.pid}-${name}`);
  const build = await rolldown({ input: program, platform: 'node', external, logLevel: 'silent' });
  const dir = join(draft, relative(bundle, dirname(file)));
  // Otherwise a shared chunk with Nest in it can run before the program's import of reflect-metadata.
  await build.write({ dir, entryFileNames: parse(program).base, strictExecutionOrder: true });
  await build.close();
  const ofOtherBuilds = (await readdir(bundles)).filter((other) => other.startsWith(name) && !other.endsWith(stamp));
  await Promise.all(ofOtherBuilds.map((other) => rm(join(bundles, other), { recursive: true, force: true })));
  // Another worker may have been quicker.
  await rename(draft, bundle).catch(() => rm(draft, { recursive: true }));
  return file;
}

async function scriptsIn(folder: string): Promise<string[]> {
  const names = await readdir(folder, { recursive: true });
  return names.filter((name) => /\.c?js$/.test(name)).map((name) => join(folder, name));
}

/** Changes with each build. */
async function stampOf(files: readonly string[]): Promise<string> {
  const stats = await Promise.all(files.map((file) => stat(file)));
  return hashOf(stats.map(({ mtimeMs, size }, index) => `${files[index]!} ${mtimeMs} ${size}`));
}

function hashOf(texts: readonly string[]): string {
  return createHash('sha256').update(texts.join('\n')).digest('hex').slice(0, 12);
}
