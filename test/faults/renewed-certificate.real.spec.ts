import { copyFileSync } from 'node:fs';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { makeCertificate } from '../support/certificate.js';
import { startRealServer } from '../support/real-server.js';
import { startStanClient } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';

it.each(['stan', 'jetstream'] as const)(
  'on %s, a reconnect names an untrusted certificate, and succeeds once the CA file is renewed',
  async (kind) => {
    const { cert, key } = makeCertificate();
    const caFile = `${cert}.ca`;
    copyFileSync(cert, caFile);
    const args = ['--tls', '--tlscert', cert, '--tlskey', key];
    if (kind === 'stan') args.push('-secure', '-tls_client_cacert', cert);
    const server = await startRealServer({ kind, args });
    const client = await startStanClient(
      { url: server.url, clusterId: server.clusterId, ...(kind === 'jetstream' && { driver: jetstream() }) },
      { connection: { tls: { caFile } }, reconnect: { initialDelayMs: 50 }, pingIntervalMs: 60_000 },
    );

    const renewed = makeCertificate();
    copyFileSync(renewed.cert, cert);
    copyFileSync(renewed.key, key);
    await server.restart();
    await eventually(() => expect(client.problems()).toEqual([expect.stringMatching(/self.signed certificate/)]));

    copyFileSync(cert, caFile);
    await client.emitAsync('order.placed', 1);
    expect(client.problems()).toEqual([]);
  },
);
