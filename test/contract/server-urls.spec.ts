import { networkInterfaces } from 'node:os';
import { ClientStan } from 'nestjs-stan';
import type { StanClientOptions } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import type { StanBrokerOptions } from 'nestjs-stan/broker';
import { beforeEach, describe, expect, it } from 'vitest';

import { cleanUpAfterTest } from '../support/cleanup.js';
import { useEventLoopTime } from '../support/event-loop-time.js';
import { fresh } from '../support/fresh.js';

const hasIpv6Loopback = Object.values(networkInterfaces()).some((found) =>
  found?.some(({ address }) => address === '::1'),
);

async function startBroker(options: Partial<StanBrokerOptions>): Promise<StanBroker> {
  const broker = await StanBroker.start({ port: 0, ...options });
  cleanUpAfterTest(() => broker.close());
  return broker;
}

/** Publishes one event through these servers, and rejects if that fails. */
async function publishOver(servers: string | string[], options: Partial<StanClientOptions> = {}): Promise<number> {
  const client = new ClientStan({
    clusterId: 'test-cluster',
    clientId: fresh('publisher'),
    servers,
    reconnect: { firstConnectTimeoutMs: 2_000, initialDelayMs: 50 },
    ...options,
  });
  cleanUpAfterTest(() => client.close());
  const { attempts } = await client.emitAsync(fresh('orders'), 1);
  return attempts;
}

beforeEach(useEventLoopTime);

it('passes the options in `connection` to the NATS client', async () => {
  const { url } = await startBroker({});
  const connection = { pingInterval: 20_000, maxPingOut: 5 };
  const client = new ClientStan({ clusterId: 'test-cluster', clientId: fresh('publisher'), servers: url, connection });
  cleanUpAfterTest(() => client.close());
  await client.connect();
  expect(client.unwrap()).toMatchObject({ nc: { options: connection } });
});

describe('user, password and token in a server URL', () => {
  it.each([
    ['user', 'p@ss#1', 'user:p%40ss%231'],
    ['user', 'a:b/c?d%e', 'user:a%3Ab%2Fc%3Fd%25e'],
    ['us:er', 'ä €', 'us%3Aer:%C3%A4%20%E2%82%AC'],
    ['user', 'plain-_.~!$&', 'user:plain-_.~!$&'],
  ])('are decoded: %s and %s as %s', async (user, pass, inUrl) => {
    const broker = await startBroker({ auth: { user, pass } });
    expect(await publishOver(`nats://${inUrl}@127.0.0.1:${String(broker.port)}`)).toBe(1);
  });

  it('are decoded if the URL has only a token', async () => {
    const broker = await startBroker({ auth: { token: 't@ken:#1' } });
    expect(await publishOver(`nats://t%40ken%3A%231@127.0.0.1:${String(broker.port)}`)).toBe(1);
  });

  it('are taken from the URL of the server that the client connects to', async () => {
    const broker = await startBroker({ auth: { user: 'a@b', pass: 'c:d' } });
    const gone = await startBroker({});
    const goneUrl = `nats://other:x@127.0.0.1:${String(gone.port)}`;
    await gone.close();
    expect(await publishOver([goneUrl, `nats://a%40b:c%3Ad@127.0.0.1:${String(broker.port)}`])).toBe(1);
  });

  it.each([
    ['50%off', '50%off'],
    ['100%', '100%'],
    ['a%20b%', 'a b%'],
    ['%ff', '%ff'],
    ['%E2%82%ACx%', '€x%'],
  ])('may contain a percent sign that is not an escape: %s', async (written, pass) => {
    const broker = await startBroker({ auth: { user: 'shop', pass } });
    expect(await publishOver(`nats://shop:${written}@127.0.0.1:${String(broker.port)}`)).toBe(1);
  });

  it('are overridden by those in `connection`', async () => {
    const broker = await startBroker({ auth: { user: 'app', pass: 'p/#?@:1' } });
    const servers = `nats://wrong:wrong@127.0.0.1:${String(broker.port)}`;
    expect(await publishOver(servers, { connection: { user: 'app', pass: 'p/#?@:1' } })).toBe(1);
  });

  it.each(['nats://user:p#ss@host', 'nats://user:p/ss@host', 'nats://user:p?ss@host', 'nats://to#ken@h'])(
    'are rejected if not encoded, with both remedies and without the secret: %s',
    (servers) => {
      const make = () => new ClientStan({ clusterId: 'test-cluster', clientId: 'a', servers });
      expect(make).toThrow(expect.objectContaining({ code: 'STAN_INVALID_OPTION', option: 'servers' }) as Error);
      expect(make).toThrow('connection.user and connection.pass, got "');
      expect(make).not.toThrow(/p[#/?]ss|100%|to#ken/);
    },
  );
});

describe.skipIf(!hasIpv6Loopback)('an IPv6 address', () => {
  it('is reachable in brackets, also as the second server and with credentials', async () => {
    const broker = await startBroker({ host: '::1', auth: { user: 'u', pass: 'p@1' } });
    const url = `nats://u:p%401@[::1]:${String(broker.port)}`;
    expect(await publishOver(url)).toBe(1);
    expect(await publishOver(['nats://127.0.0.1:1', url])).toBe(1);
  });
});
