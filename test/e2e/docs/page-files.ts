import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll } from 'vitest';

export const root = join(import.meta.dirname, '../../..');

/** Writes each code block that starts with `// name.ts` to a file, and returns the folder, which is removed after the tests. */
export async function writePageFiles(name: string, page: string): Promise<string> {
  // Inside the project, so that its packages resolve.
  const folder = join(root, '.cache', `${name}-${process.pid}`);
  await mkdir(folder, { recursive: true });
  afterAll(() => rm(folder, { recursive: true, force: true }));
  // Without a tsconfig, the files would be compiled without decorator support.
  await writeFile(join(folder, 'tsconfig.json'), '{ "extends": "../../tsconfig.json", "include": ["."] }');
  for (const [, file, code] of page.matchAll(/```ts\n\/\/ (\S+\.ts)\n(.*?)```/gs))
    await writeFile(join(folder, file), code);
  return folder;
}
