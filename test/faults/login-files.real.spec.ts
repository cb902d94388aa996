// @module-tag slow
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { makeCertificate } from '../support/certificate.js';
import { makeOperatorMode } from '../support/operator-jwt.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startRealServer } from '../support/real-server.js';
import { startUnconnectedClient } from '../support/stan-app.js';

const fromWindows = (text: string, encoding: BufferEncoding) =>
  Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, encoding);

/** Resolves with "connected", or with the message of the error. */
function tryLogin(kind: string, server: { url: string; clusterId?: string }, connection: Record<string, unknown>) {
  const client = startUnconnectedClient({
    servers: server.url,
    clusterId: server.clusterId ?? 'unused',
    clientId: `login-${++logins}`,
    ...(kind === 'jetstream' && { driver: jetstream() }),
    connection,
    reconnect: { firstConnectTimeoutMs: 1 },
  });
  return client
    .connect()
    .then(
      () => 'connected',
      (error: unknown) => (error as Error).message,
    )
    .finally(() => client.close());
}

let logins = 0;

describe.each(['stan', 'jetstream'] as const)('on %s', (kind) => {
  it('TLS files with a byte order mark are read, and the error names one that is UTF-16, DER or empty', async () => {
    const { cert, key } = makeCertificate();
    const args = ['--tlsverify', '--tlscert', cert, '--tlskey', key, '--tlscacert', cert];
    if (kind === 'stan')
      args.push('-secure', '-tls_client_cacert', cert, '-tls_client_cert', cert, '-tls_client_key', key);
    const server = await startRealServer({ kind, args });
    const pem = { caFile: cert, certFile: cert, keyFile: key };
    const tryWith = (option: string, contents: Buffer | string) => {
      const path = `${cert}.${option}`;
      writeFileSync(path, contents);
      return tryLogin(kind, server, { tls: { ...pem, [option]: path } });
    };
    for (const [option, path] of Object.entries(pem)) {
      const text = readFileSync(path, 'utf8');
      const der =
        path === key ? createPrivateKey(text).export({ type: 'pkcs8', format: 'der' }) : new X509Certificate(text).raw;
      expect(await tryWith(option, fromWindows(text, 'utf8'))).toBe('connected');
      expect(await tryWith(option, fromWindows(text, 'utf16le'))).toMatch(
        new RegExp(`cert.pem.${option}.*save it as UTF-8`),
      );
      expect(await tryWith(option, der)).toMatch(new RegExp(`cert.pem.${option}.*DER`));
      expect(await tryWith(option, '')).toMatch(new RegExp(`cert.pem.${option}.*empty`));
    }
  });

  it('a failed login mentions the quotes around a password, but not the password', async () => {
    const server = await startRealServer({ kind, args: ['--user', 'shop', '--pass', 'hunter2'] });
    const message = await tryLogin(kind, server, { user: 'shop', pass: '"hunter2"' });
    expect(message).toMatch(/quotes.*password/);
    expect(message).not.toContain('hunter2');
    expect(await tryLogin(kind, server, { user: 'shop', pass: 'hunter3' })).not.toContain('quotes');
  });
});

it('a credentials file with a byte order mark is read, and the error names one that is UTF-16 or empty', async () => {
  const { config, creds } = makeOperatorMode();
  const server = await startNatsWithConfig(config);
  const userCreds = `${makeCertificate().cert}.creds`;
  writeFileSync(userCreds, fromWindows(creds, 'utf8'));
  expect(await tryLogin('jetstream', server, { userCreds })).toBe('connected');
  writeFileSync(userCreds, fromWindows(creds, 'utf16le'));
  expect(await tryLogin('jetstream', server, { userCreds })).toMatch(/cert.pem.creds.*save it as UTF-8/);
  writeFileSync(userCreds, '');
  expect(await tryLogin('jetstream', server, { userCreds })).toMatch(/cert.pem.creds.*empty/);
});
