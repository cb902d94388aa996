import { spawnSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';

const app = process.env['TEST_PACKAGE'];

describe.skipIf(app === undefined)('the packed package, in a CommonJS app (needs scripts/test-released.mjs)', () => {
  it('loads', () => {
    const program = "require('nestjs-stan'); console.log('loaded')";
    const result = spawnSync(process.execPath, ['-e', program], { cwd: app, encoding: 'utf8' });
    expect(result).toMatchObject({ status: 0, stdout: 'loaded\n' });
  });
});
