import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { retryStart } from '../../support/start-retries.js';

describe('retryStart', () => {
  let file: string;

  beforeEach(() => {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-retries-'));
    file = join(folder, 'retries.txt');
    vi.stubEnv('TEST_REPORT_FILE', file);
    const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    cleanUpAfterTest(() => {
      stderr.mockRestore();
      vi.unstubAllEnvs();
      rmSync(folder, { recursive: true });
    });
  });

  it('records each retry on one line', async () => {
    const start = vi.fn().mockRejectedValueOnce(new Error('port\nin use')).mockResolvedValue('started');
    expect(await retryStart('a server', start)).toBe('started');
    expect(readFileSync(file, 'utf8')).toBe('retried the start of a server: port in use\n');
  });

  it('rejects with the error of the third attempt', async () => {
    let attempts = 0;
    const start = () => Promise.reject(new Error(`attempt ${(attempts += 1)}`));
    await expect(retryStart('a server', start)).rejects.toThrow('attempt 3');
  });
});
