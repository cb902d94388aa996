import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { describe, expect, it } from 'vitest';
import { installedVersion } from '../../../../lib/core/errors/installed-version.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';

describe('installedVersion()', () => {
  it("finds a package outside node_modules if a resolver provides it, as Yarn's Plug'n'Play does", () => {
    const folder = mkdtempSync(join(tmpdir(), 'resolved-'));
    const entryPoint = join(folder, 'dist/index.js');
    mkdirSync(join(folder, 'dist'));
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ name: 'resolved-package', version: '1.2.3' }));
    writeFileSync(entryPoint, '');
    const hooks = registerHooks({
      resolve: (name, context, next) =>
        name === 'resolved-package' ? { url: pathToFileURL(entryPoint).href, shortCircuit: true } : next(name, context),
    });
    cleanUpAfterTest(() => {
      hooks.deregister();
      rmSync(folder, { recursive: true });
    });
    expect(installedVersion('resolved-package')).toBe('1.2.3');
  });

  it('returns undefined if the package is not installed', () => {
    expect(installedVersion('resolved-package')).toBeUndefined();
  });
});
