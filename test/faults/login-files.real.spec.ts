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
  describe.each(['caFile', 'certFile', 'keyFile'] as const)('tls.%s', (option) => {
    /** Logs in with a converted copy of the option's PEM file. */
    async function tryWith(convert: (pem: string) => Buffer | string) {
      const { cert, key } = makeCertificate();
      const args = ['--tlsverify', '--tlscert', cert, '--tlskey', key, '--tlscacert', cert];
      if (kind === 'stan')
        args.push('-secure', '-tls_client_cacert', cert, '-tls_client_cert', cert, '-tls_client_key', key);
      const server = await startRealServer({ kind, args });
      const files = { caFile: cert, certFile: cert, keyFile: key };
      const path = `${cert}.${option}`;
      writeFileSync(path, convert(readFileSync(files[option], 'utf8')));
      return tryLogin(kind, server, { tls: { ...files, [option]: path } });
    }

    const toDer = (pem: string) =>
      option === 'keyFile'
        ? createPrivateKey(pem).export({ type: 'pkcs8', format: 'der' })
        : new X509Certificate(pem).raw;

    it('is read if it has a byte order mark', async () => {
      expect(await tryWith((pem) => fromWindows(pem, 'utf8'))).toBe('connected');
    });

    it.each([
      ['UTF-16', (pem: string) => fromWindows(pem, 'utf16le'), 'save it as UTF-8'],
      ['DER', toDer, 'DER'],
      ['empty', () => '', 'empty'],
    ])('is named in the error if it is %s', async (_, convert, text) => {
      expect(await tryWith(convert)).toMatch(new RegExp(`cert.pem.${option}.*${text}`));
    });
  });

  it('a failed login mentions the quotes around a password, but not the password', async () => {
    const server = await startRealServer({ kind, args: ['--user', 'shop', '--pass', 'hunter2'] });
    const message = await tryLogin(kind, server, { user: 'shop', pass: '"hunter2"' });
    expect(message).toMatch(/quotes.*password/);
    expect(message).not.toContain('hunter2');
    expect(await tryLogin(kind, server, { user: 'shop', pass: 'hunter3' })).not.toContain('quotes');
  });
});

it.each([
  ['is read if it has a byte order mark', (text: string) => fromWindows(text, 'utf8'), /^connected$/],
  [
    'is named in the error if it is UTF-16',
    (text: string) => fromWindows(text, 'utf16le'),
    /cert.pem.creds.*save it as UTF-8/,
  ],
  ['is named in the error if it is empty', () => '', /cert.pem.creds.*empty/],
])('a credentials file %s', async (_, convert, expected) => {
  const { config, creds } = makeOperatorMode();
  const server = await startNatsWithConfig(config);
  const userCreds = `${makeCertificate().cert}.creds`;
  writeFileSync(userCreds, convert(creds));
  expect(await tryLogin('jetstream', server, { userCreds })).toMatch(expected);
});
