import type { StanStatus } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { startServiceApp } from '../support/service-app.js';
import { startUnconnectedClient } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, quietFor } from '../support/wait.js';

contract(
  'a proxy that accepts connections and closes them',
  (t) => {
    const quickRetries = { firstConnectTimeoutMs: 100, initialDelayMs: 20, maxDelayMs: 50 };

    /** A proxy closes each connection while nothing listens behind it. */
    async function startProxy({ isBrokerUp = false } = {}) {
      const closedPort = await freePort();
      const proxy = await startTcpProxy(() => (isBrokerUp ? t.broker.port : closedPort));
      const setBrokerUp = (isUp: boolean) => {
        isBrokerUp = isUp;
        proxy.cut();
      };
      return Object.assign(proxy, { setBrokerUp });
    }

    function createClient(servers: string, reconnect: object) {
      const { clusterId, driver } = t.broker;
      return startUnconnectedClient({ servers, clusterId, driver, clientId: fresh('publisher'), reconnect });
    }

    it('gets at most two connections for each attempt of the backoff', async () => {
      const proxy = await startProxy();
      const client = createClient(proxy.url, { initialDelayMs: 50, firstConnectTimeoutMs: 400 });
      let attempts = 1;
      client.on('connectAttemptFailed', () => (attempts += 1));
      await expect(client.connect()).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED' });
      expect(proxy.acceptedCount).toBeLessThanOrEqual(attempts * 2);
    });

    it('is reported as the reason why a reconnect fails, with growing delays, until the broker is back', async () => {
      const proxy = await startProxy({ isBrokerUp: true });
      const { server } = await t.app({
        server: { servers: proxy.url, reconnect: { initialDelayMs: 10, jitter: 0 } },
        controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
      });
      const delays: number[] = [];
      server.on('connectAttemptFailed', ({ retryInMs }) => delays.push(retryInMs));
      proxy.setBrokerUp(false);
      await eventually(() => expect(delays.at(-1)).toBeGreaterThan(40));
      expect(server.problems()).toEqual([expect.stringContaining(`could not connect to ${proxy.url}`)]);
      proxy.setBrokerUp(true);
      await eventually(() => expect(server.problems()).toEqual([]));
    });

    it('leaves a publish-only service down with the reason, which becomes ready without a publish', async () => {
      const proxy = await startProxy();
      const options = { service: fresh('web'), publishOnly: true, servers: proxy.url, reconnect: quickRetries };
      const { client, health, log } = await startServiceApp(t.broker, { options });
      let missed = 0;
      client.on('gaveUp', () => (missed += 1));
      await eventually(() => missed >= 3);
      expect((await health.check()).stan).toMatchObject({
        status: 'down',
        problems: ['connection'],
      });
      expect(client.problems()).toEqual([expect.stringContaining('could not connect')]);
      expect(log.map(({ text }) => text).join('\n')).toContain('retrying in the background');
      proxy.setBrokerUp(true);
      await eventually(async () => expect((await health.check()).stan).toEqual({ status: 'up', client: 'connected' }));
    });

    it.each([
      ['the client is closed', {}, 'closed'],
      ['giveUpAfterMs has passed', { giveUpAfterMs: 50 }, 'disconnected'],
    ])('gets no further connection once %s', async (_, limit, expected) => {
      const proxy = await startProxy();
      const client = createClient(proxy.url, { ...quickRetries, ...limit });
      let status: StanStatus | undefined;
      client.status.subscribe((next) => (status = next));
      await expect(client.connect()).rejects.toThrow();
      if (expected === 'closed') await client.close();
      const { acceptedCount } = proxy;
      await quietFor(200);
      expect({ status, acceptedCount: proxy.acceptedCount }).toEqual({ status: expected, acceptedCount });
    });
  },
  { withoutEmbedded: true },
);
