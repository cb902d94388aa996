import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { of } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { StanHealthIndicator } from '../../../../lib/nest/health/stan-health.indicator.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';

/** Loads an empty package with the name of Terminus. */
function loadTerminus(version: string) {
  const app = realpathSync(mkdtempSync(join(tmpdir(), 'terminus-')));
  const folder = join(app, 'node_modules/@nestjs/terminus');
  const entryPoint = join(folder, 'dist/index.js');
  mkdirSync(join(folder, 'dist'), { recursive: true });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ name: '@nestjs/terminus', version }));
  writeFileSync(entryPoint, '');
  const load = createRequire(entryPoint);
  load(entryPoint);
  cleanUpAfterTest(() => {
    Reflect.deleteProperty(load.cache, entryPoint);
    rmSync(app, { recursive: true });
  });
}

function checkDegraded() {
  return new StanHealthIndicator({ server: { status: of('connected' as const), problems: () => ['stalled'] } }).check();
}

describe('a degraded result', () => {
  it('has a copy that Terminus 11 keeps, which is left out of its own JSON', async () => {
    loadTerminus('11.1.1');
    const result = await checkDegraded();
    expect(result).toMatchObject({ stanDegraded: { status: 'up', problems: ['see problems() of "server"'] } });
    expect(JSON.stringify(result)).toBe(JSON.stringify({ stan: result.stan }));
  });

  it.each([undefined, '12.0.0'])('has no copy if the loaded version of Terminus is %s', async (version) => {
    if (version !== undefined) loadTerminus(version);
    expect(Object.keys(await checkDegraded())).toEqual(['stan']);
  });
});
