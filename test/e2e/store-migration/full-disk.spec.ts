// @module-tag slow
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { unpackStore } from '../../released/file-store/unpack.js';

const main = fileURLToPath(new URL('../../../dist/lib/cli/main.js', import.meta.url));

it.skipIf(process.platform === 'win32')(
  'a migration on a full disk reports it, removes its partial files, and keeps the old store',
  async () => {
    const { directory, file } = unpackStore('1/closed');
    const old = readFileSync(file);
    const { code, said } = await startServer(directory, 20);
    expect(code).toBe(1);
    expect(said).toMatch(
      /the store in ".*" cannot be written: (Input\/output error|File too large|No space.*); free the disk and start the broker again/,
    );
    expect(readdirSync(directory).filter((name) => !name.endsWith('lock'))).toEqual(['broker.mdb']);
    expect(readFileSync(file).equals(old)).toBe(true);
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
