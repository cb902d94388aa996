import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

const project = join(import.meta.dirname, '../../..');
const scripts = { prepare: 'node scripts/prepare.mjs', prepack: 'build' };
const toManifest = (version: string, changes = {}) =>
  JSON.stringify({ version, scripts: { ...scripts, ...changes } }, undefined, 2);

it('a pack after two failed packs leaves out "prepare", and then restores package.json with its timestamp', () => {
  const { manifest, read, prepack, postpack } = createClone();
  utimesSync(manifest, 1_000, 1_000);
  prepack();
  prepack();

  prepack();
  expect(read()).toBe(toManifest('1.0.0', { prepare: undefined }));
  postpack();

  expect(read()).toBe(toManifest('1.0.0'));
  expect(statSync(manifest).mtimeMs).toBe(1_000_000);
});

it.each([
  ['an edit of package.json, and adds "prepare" again', undefined, scripts.prepare],
  ['a newer package.json with its own "prepare"', 'node newer.mjs', 'node newer.mjs'],
])('a pack after a failed pack keeps %s', (_title, prepare, expected) => {
  const { manifest, read, prepack, postpack } = createClone();
  prepack();
  writeFileSync(manifest, toManifest('2.0.0', { prepare }));

  prepack();
  expect(read()).toBe(toManifest('2.0.0', { prepare: undefined }));
  postpack();

  expect(read()).toBe(toManifest('2.0.0', { prepare: expected }));
});

/** npm runs `postpack` only if packing has succeeded. */
function createClone() {
  const root = mkdtempSync(join(tmpdir(), 'packed-manifest-'));
  cleanUpAfterTest(() => rmSync(root, { recursive: true }));
  const [script, manifest] = [join(root, 'scripts/packed-manifest.mjs'), join(root, 'package.json')];
  cpSync(join(project, 'scripts/packed-manifest.mjs'), script);
  writeFileSync(manifest, toManifest('1.0.0'));
  return {
    manifest,
    read: () => readFileSync(manifest, 'utf8'),
    prepack: () => execFileSync(process.execPath, [script]),
    postpack: () => execFileSync(process.execPath, [script, '--restore']),
  };
}
