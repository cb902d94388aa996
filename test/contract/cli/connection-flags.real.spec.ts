import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { runCli } from '../../../lib/cli/run-cli.js';
import { withChannels } from '../../../lib/cli/shared/connection.js';
import { makeCertificate } from '../../support/certificate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { call, startDashboardCommand } from '../../support/dashboard.js';
import { freePort } from '../../support/free-port.js';
import { startNatsWithConfig } from '../../support/nats-config.js';
import { makeOperatorMode } from '../../support/operator-jwt.js';
import { findRealServer, natsServerMinor, startRealServer } from '../../support/real-server.js';
import type { ServerKind } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { testIo } from '../../support/test-io.js';
import { eventually } from '../../support/wait.js';

function createFile(name: string, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-flags-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const path = join(folder, name);
  writeFileSync(path, text);
  return path;
}

interface Access {
  readonly server: readonly string[];
  /** Formatted as the CLI expects them. */
  readonly flags: Readonly<Record<string, string>>;
}

/** The credentials that a server requires, and the flags that supply them. */
const accesses: Record<string, (kind: ServerKind) => Access> = {
  '--user and --password': () => ({
    server: ['--user', 'ann', '--pass', 'secret'],
    flags: { user: 'ann', password: 'secret' },
  }),
  '--token': () => ({ server: ['--auth', 'secret'], flags: { token: 'secret' } }),
  '--creds': (kind) => {
    const { config, creds } = makeOperatorMode(kind);
    const file = createFile('ann.creds', creds);
    const streaming = kind === 'stan' ? `streaming { credentials: "${file}" }` : '';
    return { server: ['-c', createFile('nats.conf', `${config}\n${streaming}`)], flags: { creds: file } };
  },
  '--tls-ca': (kind) => {
    const { cert, key } = makeCertificate();
    const server = ['--tls', '--tlscert', cert, '--tlskey', key];
    if (kind === 'stan') server.push('-secure', '-tls_client_cacert', cert);
    return { server, flags: { tlsCa: cert } };
  },
};

describe.each(['stan', 'jetstream'] as const)('flags for a real server: %s', (kind) => {
  it.skipIf(!findRealServer(kind)).each(Object.keys(accesses))('%s', async (name) => {
    const { server: args, flags = {} } = accesses[name]?.(kind) ?? { server: [] };
    const server = await startRealServer({ kind, args });
    const { url: servers, clusterId: cluster, monitoringUrl: monitoring } = server;
    const target = { driver: kind, servers, cluster, monitoring, timeout: 3_000 };
    await withChannels({ ...target, ...flags }, testIo(), async (_channels, connect) =>
      (await connect()).publish('ticket:created', Buffer.from('{"id":1}')),
    );

    const toArgv = (given: object) =>
      Object.entries({ ...target, ...given }).flatMap(([flag, value]) => [
        `--${flag.replace('tlsCa', 'tls-ca')}`,
        String(value),
      ]);
    const peek = async (given: object) => {
      const io = testIo();
      return { exitCode: await runCli(['peek', 'ticket:created', ...toArgv(given)], io), out: io.out(), err: io.err() };
    };
    const { exitCode, out, err } = await peek(flags);
    expect(exitCode, err).toBe(0);
    expect(out).toContain('{"id":1}');
    expect(await peek({})).toMatchObject({ exitCode: 2, out: '' });

    const dashboard = await startDashboardCommand(server, toArgv(flags));
    const { body } = await call(dashboard, 'api/events?subject=ticket:created&sequence=1');
    expect(body).toMatchObject({ items: [{ payload: { text: '{"id":1}' } }], unavailable: [] });
  });
});

it.skipIf(!findRealServer('jetstream'))(
  'a service and a command reach JetStream by domain, inbox prefix and TLS first',
  async () => {
    const { cert, key } = makeCertificate();
    const permissions = '{ subscribe: ["_shop.>", "$JS.EVENT.>"] }';
    const { url } = await startNatsWithConfig(`jetstream { domain: hub }
    tls { cert_file: "${cert}", key_file: "${key}", handshake_first: true }
    authorization { users: [{ user: ann, password: secret, permissions: ${permissions} }] }`);
    const login = { NATS_URL: url, NATS_DRIVER: 'jetstream', NATS_USER: 'ann', NATS_PASSWORD: 'secret', NATS_CA: cert };
    const env = { ...login, NATS_JS_DOMAIN: 'hub', NATS_INBOX_PREFIX: '_shop', NATS_TLS_FIRST: 'true' };
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    cleanUpAfterTest(() => vi.unstubAllEnvs());
    const { client } = await startServiceApp({ url, clusterId: 'none' }, { options: { service: 'shop' } });
    await client.emitAsync('ticket:created', { id: 1 });

    const flags = ['--js-domain', 'hub', '--inbox-prefix', '_shop', '--tls-first'];
    for (const [io, args] of [
      [testIo({ env }), []],
      [testIo({ env: login }), flags],
    ] as const) {
      expect(await runCli(['peek', 'ticket:created', ...args], io), io.err()).toBe(0);
      expect(io.out()).toContain('{"id":1}');
    }
  },
);

it.skipIf(!findRealServer('stan') || !findRealServer('jetstream') || natsServerMinor() < 11)(
  'migrate copies to a JetStream domain behind a leaf node, with an inbox prefix',
  async () => {
    const leafPort = await freePort();
    const hub = await startNatsWithConfig(`jetstream { domain: hub }
    leafnodes { listen: "127.0.0.1:${leafPort}" }`);
    const leaf = await startNatsWithConfig(`jetstream { domain: leaf }
    leafnodes { remotes: [{ url: "nats://127.0.0.1:${leafPort}" }] }
    authorization { users: [{ user: ann, password: secret, permissions: { subscribe: ["_shop.>"] } }] }`);
    const stan = await startRealServer();
    const { url: servers, clusterId: cluster, monitoringUrl: monitoring } = stan;
    await withChannels({ driver: 'stan', servers, cluster, monitoring, timeout: 3_000 }, testIo(), async (_, connect) =>
      (await connect()).publish('ticket:created', Buffer.from('{"id":1}')),
    );

    const to = leaf.url.replace('//', '//ann:secret@');
    const flags = ['--to', to, '--js-domain', 'hub', '--inbox-prefix', '_shop', '--driver', 'jetstream'];
    // The leaf node may still be connecting.
    await eventually(async () => expect((await runCommand(stan, 'migrate', 'plan', ...flags)).exitCode).toBe(0));
    const { exitCode, out, err } = await runCommand(stan, 'migrate', 'copy', '--once', ...flags);
    expect(exitCode, err).toBe(0);
    expect(out + err).toContain('--js-domain hub');
    expect((await runCommand(hub, 'peek', 'ticket:created', '--driver', 'jetstream')).out).toContain('{"id":1}');
  },
);
