import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { vi } from 'vitest';
import type { Store } from '../../../lib/broker/store/store.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { stateOf } from './state-of.mjs';

export type ReleasedStore = `${'1' | '2' | '2-by-2.0.0' | '3' | '3-by-3.0.0'}/${'closed' | 'killed'}`;

/** A fresh folder with the files that a release left, and what that release itself found in them. */
export function unpackStore(name: ReleasedStore): { directory: string; file: string; state: unknown } {
  const from = join(import.meta.dirname, name);
  const directory = mkdtempSync(join(tmpdir(), 'nestjs-stan-released-'));
  cleanUpAfterTest(() => rmSync(directory, { recursive: true, force: true }));
  for (const packed of readdirSync(from).filter((file) => file.endsWith('.gz'))) {
    writeFileSync(join(directory, packed.slice(0, -'.gz'.length)), gunzipSync(readFileSync(join(from, packed))));
  }
  const state: unknown = JSON.parse(readFileSync(join(from, 'state.json'), 'utf8'));
  return { directory, file: join(directory, 'broker.mdb'), state };
}

/** Opens and closes a store, and returns its state in the form of `state.json`. */
export async function readState(store: Store, report?: (line: string) => void): Promise<unknown> {
  const state = await store.open(report);
  try {
    return JSON.parse(JSON.stringify(stateOf(state!)));
  } finally {
    await store.close();
  }
}

/** Makes `import('lmdb')` fail until the test ends, or the returned function is called. */
export function hideLmdb(): () => void {
  const restore = () => vi.doUnmock('lmdb');
  vi.doMock('lmdb', () => Promise.reject(new Error("Cannot find package 'lmdb'")));
  cleanUpAfterTest(restore);
  return restore;
}
