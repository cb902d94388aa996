// @module-tag slow
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { AsyncApiDocument } from 'nestjs-stan/asyncapi';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

const project = join(import.meta.dirname, '../../..');
const checkedIn = join(project, 'sample-app', 'asyncapi.json');
const shop = 'dist/sample-app/asyncapi.js';

/** Runs the command as a shell would. */
function asyncapi(...args: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  const command = [join(project, 'bin', 'nestjs-stan.js'), 'asyncapi', ...args];
  return new Promise((resolve) => {
    const child = execFile(process.execPath, command, { cwd: project }, (error, out, err) => {
      const code = error === null ? 0 : typeof error.code === 'number' ? error.code : -1;
      resolve({ code, out, err });
    });
    // Kills a command that is still running when the test times out.
    cleanUpAfterTest(() => void child.kill('SIGKILL'));
  });
}

function fileWith(content: string, name: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-asyncapi-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
  const file = join(folder, name);
  writeFileSync(file, content);
  return file;
}

const startsItself = `
  import { Module } from '@nestjs/common';
  export class AppModule {}
  Module({})(AppModule);
  setInterval(() => undefined, 1_000);
`;

describe('nestjs-stan asyncapi', () => {
  it("prints the sample's committed document without a broker or a database", async () => {
    const printed = await asyncapi('print', shop, '--export', 'Shop', '--title', 'Ticket shop');
    expect(printed.code).toBe(0);
    // The one handler that uses Nest's own decorator.
    expect(printed.err).toBe('"order:expired" is not described: ExpiryListener.expired has no contract\n');
    expect(printed.out).toBe(readFileSync(checkedIn, 'utf8'));
  });

  it('prints the whole document and exits, even if the file also starts the app', async () => {
    const title = 'shop '.repeat(20_000);
    const file = fileWith(startsItself, 'app.mjs');
    symlinkSync(join(project, 'node_modules'), join(dirname(file), 'node_modules'));
    const { code, out } = await asyncapi('print', file, '--title', title);
    expect([code, (JSON.parse(out) as AsyncApiDocument).info.title]).toEqual([0, title]);
    expect(await asyncapi('print', file, '--export', 'Nothing')).toMatchObject({ code: 2, out: '' });
  });
});
