// @module-tag slow
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { FileStore } from 'nestjs-stan/broker';
import { expect, it } from 'vitest';
import { Random } from '../../support/random.js';
import { readState, unpackStore } from '../../released/file-store/unpack.js';
import { getSeeds, rounds } from '../../support/scope.js';

/** How many steps to try in addition to the commit and the renames. */
const kills = 3 * rounds;
const [seed] = getSeeds();

it(`a version 2 store is intact after kill -9 at any step of its import (${kills} more, seed ${seed})`, async () => {
  const { output } = await migrate(unpackStore('2-by-2.0.0/killed').directory);
  const names = JSON.parse(output) as string[];
  const random = new Random(seed);
  const others = Array.from({ length: kills }, () => random.integer(1, names.length));
  const tried = names.flatMap((name, index) =>
    ['link', 'rename', 'COMMIT'].includes(name) || others.includes(index + 1) ? [index + 1] : [],
  );
  const left = { old: 0, migrated: 0 };
  for (const step of tried) {
    const { directory, file, state } = unpackStore('2-by-2.0.0/killed');
    const old = readFileSync(file);
    const { signal } = await migrate(directory, step);
    expect(signal, `step ${step}`).toBe('SIGKILL');
    left[readFileSync(file).equals(old) ? 'old' : 'migrated'] += 1;
    expect(await readState(new FileStore({ directory })), `after a kill at step ${step}`).toEqual(state);
  }
  expect(Math.min(left.old, left.migrated), 'kills before and after the new file took over').toBeGreaterThan(0);
});

async function migrate(directory: string, step?: number): Promise<{ signal: string | null; output: string }> {
  const args = [join(import.meta.dirname, 'migrate-and-die.mjs'), directory, ...(step === undefined ? [] : [step])];
  const child = spawn(process.execPath, args.map(String), { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text));
  const [, signal] = (await once(child, 'close')) as [number | null, string | null];
  return { signal, output };
}
