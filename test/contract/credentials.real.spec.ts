// Credentials files as users save and replace them, and other signed logins, on real servers of both brokers.
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nkeys } from '@nats-io/transport-node';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { makeOperatorMode } from '../support/operator-jwt.js';
import { findRealServer, startRealServer } from '../support/real-server.js';
import type { ServerKind } from '../support/real-server.js';
import { startStanClient } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';

function createFolder(files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-credentials-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  return folder;
}

async function startWithOperator(kind: ServerKind) {
  const { config, creds } = makeOperatorMode(kind);
  const folder = createFolder({ 'server.creds': creds, 'shop.creds': creds });
  const streaming = kind === 'stan' ? `streaming { credentials: "${join(folder, 'server.creds')}" }` : '';
  writeFileSync(join(folder, 'nats.conf'), `${config}\n${streaming}`);
  const server = await startRealServer({ kind, args: ['-c', join(folder, 'nats.conf')] });
  return { server, creds, file: join(folder, 'shop.creds') };
}

const driverOptions = (kind: ServerKind) => (kind === 'stan' ? {} : { driver: jetstream() });

describe.each(['stan', 'jetstream'] as const)('credentials for a real server: %s', (kind) => {
  const unavailable = !findRealServer(kind);

  it.skipIf(unavailable).each<[string, (creds: string) => string]>([
    ['is as nsc writes it', (creds) => creds],
    ['lacks the last newline', (creds) => creds.trimEnd()],
    ['is indented', (creds) => creds.replace(/^/gm, '    ')],
    ['has the line ends of Windows and a byte order mark', (creds) => `\uFEFF${creds.replaceAll('\n', '\r\n')}`],
    ['has empty lines', (creds) => creds.replaceAll('\n', '\n\n')],
    ['is on one line', (creds) => creds.replaceAll('\n', ' ')],
  ])('are read from a file that %s', async (_, reformat) => {
    const { server, creds, file } = await startWithOperator(kind);
    writeFileSync(file, reformat(creds));
    const client = await startStanClient(server, { ...driverOptions(kind), connection: { userCreds: file } });
    await expect(client.emitAsync('order.placed', 1)).resolves.not.toThrow();
  });

  it.skipIf(unavailable).each<[string, (file: string, creds: string) => void]>([
    ['cannot be read: ENOENT', (file) => rmSync(file)],
    ['has no user JWT', (file) => writeFileSync(file, 'replace me')],
    ['has no user seed', (file, creds) => writeFileSync(file, creds.slice(0, creds.indexOf('-----BEGIN USER NKEY')))],
    [
      'has a damaged seed',
      (file, creds) =>
        writeFileSync(
          file,
          creds.replace(/(?<=^SU.{20})./m, (character) => (character === 'A' ? 'B' : 'A')),
        ),
    ],
  ])('are rejected immediately, with the file name, if the file %s', async (reason, spoil) => {
    const { server, creds, file } = await startWithOperator(kind);
    spoil(file, creds);
    const started = startStanClient(server, { ...driverOptions(kind), connection: { userCreds: file } });
    await expect(started).rejects.toMatchObject({
      code: 'STAN_CONNECT_FAILED',
      message: expect.stringContaining(`the credentials file "${file}" ${reason}`),
    });
  });

  it.skipIf(unavailable)('may be temporarily missing while the server restarts', async () => {
    const { server, file } = await startWithOperator(kind);
    const client = await startStanClient(server, { ...driverOptions(kind), connection: { userCreds: file } });
    await client.emitAsync('order.placed', 1);
    renameSync(file, `${file}.old`);
    await server.restart();
    await expect(client.emitAsync('order.placed', 2)).resolves.not.toThrow();
  });

  it.skipIf(unavailable)('can be signed by a user function, even if it fails during a reconnect', async () => {
    const user = nkeys.createUser();
    const stan = '{ user: stan, password: stan }';
    const folder = createFolder({
      'nats.conf': `authorization { users: [{ nkey: ${user.getPublicKey()} }, ${stan}] }`,
    });
    const login = kind === 'stan' ? ['--user', 'stan', '--pass', 'stan'] : [];
    const server = await startRealServer({ kind, args: ['-c', join(folder, 'nats.conf'), ...login] });
    const calls = { failing: 0, isFailing: false };
    const nonceSigner = (nonce: Buffer) => {
      if (!calls.isFailing) return Buffer.from(user.sign(nonce));
      calls.failing += 1;
      throw new Error('the vault is sealed');
    };
    const connection = { nkey: user.getPublicKey(), nonceSigner };
    const client = await startStanClient(server, { ...driverOptions(kind), connection });
    await client.emitAsync('order.placed', 1);
    calls.isFailing = true;
    await server.restart();
    const published = client.emitAsync('order.placed', 2);
    await eventually(() => expect(calls.failing).toBeGreaterThan(0), { timeoutMs: 20_000 });
    calls.isFailing = false;
    await expect(published).resolves.not.toThrow();
  });
});
