import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { StanServiceOptions } from 'nestjs-stan';
import { StanLag } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { ConnectFailedError, ConnectTimeoutError } from '../../../../lib/core/errors/connection.js';
import { testEnvironment } from '../../../../lib/nest/module/test-environment.js';
import {
  defaultClientId,
  resolveSettings,
  describeMissingVariables,
} from '../../../../lib/nest/module/service-options.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';

const pod = { KUBERNETES_SERVICE_HOST: '10.0.0.1' };

describe('the client id of a service', () => {
  it.each([
    ['orders-0', 'orders-0'],
    ['orders-7d9f-x2x', 'orders-7d9f-x2x'],
    ['ordering-0', 'orders-ordering-0'],
    ['worker.node', 'orders-worker-node'],
  ])('in the pod %s is %s', (host, id) => {
    expect(defaultClientId('orders', pod, host)).toBe(id);
  });

  it('is unique per start outside a pod, and per pm2 process', () => {
    for (const env of [{}, { ...pod, NODE_APP_INSTANCE: '1' }]) {
      const id = defaultClientId('orders', env, 'orders-0') as () => string;
      expect(id()).toMatch(/^orders-/);
      expect(id()).not.toBe(id());
    }
  });
});

describe('the settings of a service', () => {
  it("come from the same environment variables as the CLI's", async () => {
    const settings = await within({
      NATS_URL: 'nats://stan:4222',
      NATS_CLUSTER_ID: 'shop',
      NATS_USER: 'ann',
      NATS_PASSWORD: 'secret',
      NATS_MONITORING_URL: 'stan:8222',
    });
    const address = { servers: 'nats://stan:4222', clusterId: 'shop', connection: { user: 'ann', pass: 'secret' } };
    expect(settings).toMatchObject({ server: { ...address, service: 'orders' }, client: address, missing: [] });
    expect(settings.server.lag).toBeInstanceOf(StanLag);
    expect(settings.client).not.toHaveProperty('subscription');
  });

  it('are stripped of the quotes that Docker leaves in, except for a password', async () => {
    const quoted = {
      NATS_URL: `"stan:4222"`,
      NATS_CLUSTER_ID: `'shop'`,
      NATS_DRIVER: '"stan"',
      NATS_PASSWORD: '"secret"\n',
    };
    const { server } = await within({ ...quoted, NATS_USER: 'ann' });
    expect(server).toMatchObject({ servers: 'stan:4222', clusterId: 'shop', connection: { pass: '"secret"' } });
  });

  it('give the server and the client distinct but related ids', async () => {
    const { server, client } = await within({});
    const id = (server.clientId as () => string)();
    expect((client.clientId as () => string)()).toBe(`${id}-publisher`);
    expect(await within({}, { clientId: 'orders-7' })).toMatchObject({
      server: { clientId: 'orders-7' },
      client: { clientId: 'orders-7-publisher' },
    });
  });

  it('select JetStream if the environment says so', async () => {
    const { server, client, missing } = await within({ NATS_DRIVER: 'jetstream', NATS_URL: 'nats://nats:4222' });
    expect([server.driver?.broker, client.driver?.broker]).toEqual(['JetStream', 'JetStream']);
    expect(missing).toEqual([]);
  });

  it('name the missing variables, with the defaults used instead', async () => {
    const { missing } = await within({ NATS_URL: '' });
    expect(describeMissingVariables(missing, new ConnectTimeoutError([], 1))).toBe(
      'NATS_URL (it tries nats://127.0.0.1:4222) and NATS_CLUSTER_ID (it asks for "test-cluster")',
    );
    expect(describeMissingVariables(missing, new ConnectFailedError([], 'ECONNREFUSED'))).toBe(
      'NATS_URL (it tries nats://127.0.0.1:4222)',
    );
    expect((await within({ NATS_URL: 'stan:4222', NATS_CLUSTER_ID: 'shop' })).missing).toEqual([]);
  });

  it('read credential files', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'login-'));
    cleanUpAfterTest(() => rm(folder, { recursive: true }));
    await writeFile(join(folder, 'ca.pem'), 'a certificate');
    const { server } = await within({ NATS_CA: join(folder, 'ca.pem') });
    expect(server.connection).toEqual({ tls: { ca: 'a certificate', caFile: join(folder, 'ca.pem') } });
  });

  it.each([
    [{ NATS_DRIVER: 'kafka' }, {}, 'option "NATS_DRIVER" of the environment: expected stan or jetstream'],
    [{ NATS_CA: '/no/such/file' }, {}, 'option "NATS_CA" of the environment: expected a file that can be read'],
    [{ NATS_MONITORING_URL: '8222' }, {}, 'option "NATS_MONITORING_URL" of the environment: expected a URL'],
    [{ NATS_MONITORING_URL: 'ftp://stan' }, {}, 'option "NATS_MONITORING_URL" of the environment: expected a URL'],
    [{}, { service: 'my orders' }, 'option "service" of StanModule.forRoot(): expected letters, digits'],
    [{}, { service: undefined as never }, 'option "service" of StanModule.forRoot(): expected letters, digits'],
    [{}, { clientID: 'orders' }, 'did you mean "clientId"?'],
  ])('reject %o with %o', async (variables, options, text) => {
    await expect(within(variables, options)).rejects.toThrow(text);
  });
});

describe('the option driver', () => {
  it.each([
    ['jetstream', {}, 'JetStream'],
    [' JetStream ', { NATS_DRIVER: 'stan' }, 'JetStream'],
    ['stan', { NATS_DRIVER: 'jetstream' }, undefined],
    ['', { NATS_DRIVER: 'jetstream' }, 'JetStream'],
    [undefined, {}, undefined],
  ])('as %j with %j selects the driver %s', async (driver, variables, broker) => {
    const { server, client } = await within(variables, { driver });
    expect([server.driver?.broker, client.driver?.broker]).toEqual([broker, broker]);
  });

  it('rejects another name', async () => {
    await expect(within({}, { driver: 'kafka' })).rejects.toThrow(
      /"driver" of StanModule.forRoot\(\): expected 'jetstream', 'stan' or/,
    );
  });
});

it('a misspelled option of a service is called unknown, with a suggestion', async () => {
  await expect(within({}, { outbx: true } as object)).rejects.toThrow(
    'unknown option "outbx" of StanModule.forRoot(); did you mean "outbox"?',
  );
});

function within(variables: Record<string, string>, { driver, ...options }: Partial<StanServiceOptions> = {}) {
  // The options of a test override those of the service, whose driver it would drop.
  const test = { variables, options: driver === undefined ? {} : { driver } };
  return testEnvironment.run(test, () => resolveSettings({ service: 'orders', ...options }));
}
