// @module-tag slow
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { FileStore } from 'nestjs-stan/broker';
import type { Store } from 'nestjs-stan/broker';
import { beforeAll, describe, expect, it } from 'vitest';
import { readState, unpackStore } from '../../released/file-store/unpack.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { buildRelease, isShallowClone, release2Commit } from '../../support/last-release.js';

const locked = { name: 'StoreLockedError', code: 'STAN_BROKER_START_FAILED' };

it('a directory is refused while another process has it open, and opens whole once that is killed', async () => {
  const directory = createDirectory();
  const kill = await fillAndWait(join(import.meta.dirname, '../../..'), directory);
  await expect(new FileStore({ directory }).open()).rejects.toMatchObject(locked);
  await kill();
  expect(await readState(new FileStore({ directory }))).toMatchObject({
    channels: [{ count: 0, lastSequence: 3_000 }, { count: 1_766 }, { lastSequence: 0 }],
  });
});

describe.skipIf(isShallowClone())('beside release 2.0.0 (needs the git history)', () => {
  let checkout: string;
  let LmdbStore: new (options: { directory: string }) => Store;

  beforeAll(async () => {
    checkout = await buildRelease(release2Commit);
    const entryPoint = pathToFileURL(join(checkout, 'dist/lib/broker/index.js')).href;
    ({ LmdbStore } = (await import(entryPoint)) as { LmdbStore: typeof LmdbStore });
  }, 300_000);

  it('a directory is refused while 2.0.0 has it open, and imported whole once that is killed', async () => {
    const directory = join(
      createDirectory(),
      'longer-than-a-socket-path-'.repeat(process.platform === 'linux' ? 5 : 0),
    );
    const kill = await fillAndWait(checkout, directory);
    await expect(new FileStore({ directory }).open()).rejects.toMatchObject(locked);
    await kill();
    const copy = createDirectory();
    cpSync(directory, copy, { recursive: true, filter: (path) => !path.includes('broker.lock') });
    expect(await readState(new FileStore({ directory }))).toEqual(await readState(new LmdbStore({ directory: copy })));
  });

  it('2.0.0 cannot start during an import', async () => {
    const { directory, state } = unpackStore('2-by-2.0.0/killed');
    const server = [join(checkout, 'dist/lib/cli/main.js'), 'server', '-p', '0', '-st', 'FILE', '--dir', directory];
    let output: string | undefined;
    const startOnce = () =>
      (output ??= spawnSync(process.execPath, server, { encoding: 'utf8', timeout: 20_000 }).stderr);
    expect(await readState(new FileStore({ directory }), startOnce)).toEqual(state);
    expect(output).toContain('is in use by another broker');
  });

  it.each([
    ['an imported', () => unpackStore('2-by-2.0.0/killed').directory],
    ['a new', createDirectory],
  ])("2.0.0 refuses %s directory as a newer release's, and leaves it usable", async (_what, prepare) => {
    const directory = prepare();
    const store = new FileStore({ directory });
    if ((await store.open()) === undefined) store.saveServer({ clusterId: 'test-cluster' });
    await expect(new LmdbStore({ directory }).open()).rejects.toThrow('a newer release of nestjs-stan wrote it');
    await store.close();
    await expect(new LmdbStore({ directory }).open()).rejects.toThrow('a newer release of nestjs-stan wrote it');
    expect(await readState(store)).toMatchObject({ server: { clusterId: 'test-cluster' } });
  });

  it('2.0.0 opens its old state after the rollback that the manual describes', async () => {
    const { directory, file, state } = unpackStore('2-by-2.0.0/killed');
    await readState(new FileStore({ directory }));
    rmSync(join(directory, 'broker.sqlite'));
    renameSync(`${file}-layout2`, file);
    expect(await readState(new LmdbStore({ directory }))).toEqual(state);
  });
});

function createDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'nestjs-stan-store-'));
  cleanUpAfterTest(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Returns a function that kills the process. */
async function fillAndWait(checkout: string, directory: string): Promise<() => Promise<unknown>> {
  const script = join(import.meta.dirname, 'fill-and-wait.mjs');
  const child = spawn(process.execPath, [script, checkout, directory], { stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  const kill = () => {
    child.kill('SIGKILL');
    return exited;
  };
  cleanUpAfterTest(kill);
  await Promise.race([once(child.stdout, 'data'), exited]);
  expect(child.exitCode).toBeNull();
  return kill;
}
