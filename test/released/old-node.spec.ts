/* `engines` admits versions of Node that cannot load an ES module, such as Nest 12, from CommonJS. */
import { spawnSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';

const app = process.env['TEST_PACKAGE'];

describe.skipIf(app === undefined)('the packed package, in a CommonJS app (needs scripts/test-released.mjs)', () => {
  const load = (...flags: string[]) =>
    spawnSync(process.execPath, [...flags, '-e', "require('nestjs-stan'); console.log('loaded')"], {
      cwd: app,
      encoding: 'utf8',
    });

  it('loads', () => {
    expect(load()).toMatchObject({ status: 0, stdout: 'loaded\n' });
  });

  it('says what to do if this Node cannot load Nest 12', () => {
    const { status, stderr } = load('--no-experimental-require-module');
    expect(status).toBe(1);
    expect(stderr).toMatch(/Error: Node \S+ cannot load Nest 12 in a CommonJS app: use Node/);
  });
});
