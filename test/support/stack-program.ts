import { existsSync } from 'node:fs';
import { resolve } from 'node:path';

/** The path of a program, if scripts/test-versions.mjs has installed another version of it for this run. */
export function findStackProgram(name: string): string | undefined {
  const folder = process.env['TEST_DEPENDENCIES'];
  const path = folder && resolve(folder, 'bin', name);
  return path && existsSync(path) ? path : undefined;
}
