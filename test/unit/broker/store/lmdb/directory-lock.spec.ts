import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DirectoryLock } from '../../../../../lib/broker/store/lmdb/directory-lock.js';
import { cleanUpAfterTest } from '../../../../support/cleanup.js';

const { platform } = process;

describe.skipIf(platform === 'win32')('the directory lock, when the platform is reported as macOS', () => {
  beforeEach(() => void Object.defineProperty(process, 'platform', { value: 'darwin' }));
  afterEach(() => void Object.defineProperty(process, 'platform', { value: platform }));

  it.each([78, 79, 85])('admits one broker at a time to a path of %i bytes', async (bytes) => {
    const directory = createDirectory(bytes);
    const lock = await DirectoryLock.take(directory);
    cleanUpAfterTest(() => lock.release());

    await expect(DirectoryLock.take(directory)).rejects.toThrow('is in use by');
    // Linux allows four more bytes than macOS, so a working lock does not prove that the path fits.
    expect(readdirSync(directory).map((name) => Buffer.byteLength(join(directory, name)))).toEqual([103]);
    await lock.release();
    expect(readdirSync(directory)).toEqual([]);
  });

  it.each([86, 200])('rejects a path of %i bytes, and names the limit', async (bytes) => {
    await expect(DirectoryLock.take(createDirectory(bytes))).rejects.toMatchObject({
      code: 'STAN_BROKER_START_FAILED',
      message: expect.stringContaining(`${bytes} bytes, and the limit on this system is 85`),
    });
  });
});

function createDirectory(bytes: number): string {
  // tmpdir() may be too long. The "é" has two bytes.
  const parent = realpathSync(mkdtempSync('/tmp/nestjs-stan-é-'));
  cleanUpAfterTest(() => rmSync(parent, { recursive: true }));
  const directory = join(parent, 'a'.repeat(bytes - Buffer.byteLength(`${parent}/`)));
  mkdirSync(directory);
  return directory;
}
