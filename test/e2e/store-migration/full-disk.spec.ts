// @module-tag slow
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { FileStore } from 'nestjs-stan/broker';
import { expect, it } from 'vitest';
import { readState, unpackStore } from '../../released/file-store/unpack.js';

const main = fileURLToPath(new URL('../../../dist/lib/cli/main.js', import.meta.url));

// The tables take 40 KiB, so the disk is full while they are created, or while they are filled.
it.skipIf(process.platform === 'win32').each([20, 56])(
  'an import on a disk with %i KiB reports it, keeps the old store, and succeeds once there is space',
  async (kibibytes) => {
    const { directory, file, state } = unpackStore('2-by-2.0.0/killed');
    const old = readFileSync(file);
    const { code, said } = await startServer(directory, kibibytes);
    expect(code).toBe(1);
    expect(said).toMatch(/the store in ".*" cannot be written: .*; free the disk and start the broker again/);
    expect(said.includes('importing it')).toBe(kibibytes > 40);
    expect(readFileSync(file).equals(old)).toBe(true);
    expect(await readState(new FileStore({ directory }))).toEqual(state);
  },
);

/** Simulates a full disk with a file size limit. */
async function startServer(directory: string, kibibytes: number): Promise<{ code: number | null; said: string }> {
  const command = `trap '' XFSZ; ulimit -f ${kibibytes}; exec "$0" "$@"`;
  const flags = [main, 'server', '-p', '0', '-st', 'FILE', '--dir', directory];
  const child = spawn('bash', ['-c', command, process.execPath, ...flags], { stdio: ['ignore', 'pipe', 'pipe'] });
  let said = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (chunk: string) => (said += chunk));
  }
  const [code] = (await once(child, 'close')) as [number | null];
  return { code, said };
}
