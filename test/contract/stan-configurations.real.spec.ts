// NATS Streaming as operators configure it: permissions, deletion of idle channels, and duplicate client ids.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StanAdmin } from 'nestjs-stan/admin';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../support/contract.js';
import { createDeadLetterBytes } from '../support/dead-letters.js';
import { findRealServer, startRealServer } from '../support/real-server.js';
import { runCommand } from '../support/run-command.js';
import { startStanApp, startStanClient } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually } from '../support/wait.js';

describe.skipIf(!findRealServer())('a real nats-streaming-server', () => {
  /** A server whose user "shop" may publish and subscribe only to these subjects. */
  const startWithUser = (publish: readonly string[], subscribe = ['_INBOX.>', '_STAN.>']) => {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-conf-'));
    cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
    const permissions = JSON.stringify({ publish, subscribe });
    writeFileSync(
      join(folder, 'stan.conf'),
      `authorization { users: [
        { user: admin, password: admin }
        { user: shop, password: shop, permissions: ${permissions} }
      ] }`,
    );
    return startRealServer({ args: ['-c', join(folder, 'stan.conf'), '--user', 'admin', '--pass', 'admin'] });
  };

  it('rejects a service that may not subscribe, and the error names the missing permission', async () => {
    const broker = await startWithUser(['_STAN.discover.>', '_STAN.close.*']);
    const service = startStanApp({
      broker,
      server: { connection: { user: 'shop', pass: 'shop' }, reconnect: { firstConnectTimeoutMs: 600_000 } },
      controllers: [listenerFor('order.placed', {}, () => undefined), listenerFor('order.paid', {}, () => undefined)],
    });
    await expect(service).rejects.toMatchObject({ code: 'STAN_SUBSCRIBE_FAILED', retryable: false });
    await expect(service).rejects.toThrow(/Permissions Violation for Publish to "_STAN\.sub\..*user's permissions/);
  });

  it('drops a dead letter with a warning if the server allows no second connection for the lock', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-conf-'));
    cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
    writeFileSync(join(folder, 'stan.conf'), 'max_connections: 6');
    const broker = await startRealServer({ args: ['-c', join(folder, 'stan.conf')] });
    await (await startStanClient(broker)).emitAsync('orders:dead', JSON.parse(createDeadLetterBytes({}).toString()));
    // Leave room for one connection. How many the streaming server itself has depends on its version.
    const { connections } = await (await fetch(new URL('/varz', broker.monitoringUrl))).json();
    for (let count = connections; count < 5; count += 1) await (await startStanClient(broker)).emitAsync('other', {});
    const flags = ['--subject', 'orders:dead', '--client-id', 'ann', '--timeout', '3000'];
    expect(await runCommand(broker, 'dead-letters', 'drop', '1', ...flags)).toEqual({
      exitCode: 0,
      out: 'dead letter 1 dropped\n',
      err: expect.stringMatching(/continuing without a lock .*could not connect/),
    });
  });

  describe('if an admin with its own client id cannot connect for the lock', () => {
    const setUp = async () => {
      const broker = await startRealServer();
      await (await startStanClient(broker)).emitAsync('orders:dead', JSON.parse(createDeadLetterBytes({}).toString()));
      const proxy = await startTcpProxy(() => broker.port);
      const admin = new StanAdmin({
        servers: proxy.url,
        clusterId: broker.clusterId,
        clientId: 'ann',
        monitoring: broker.monitoringUrl,
        timeoutMs: 2_000,
      });
      cleanUpAfterTest(() => admin.close());
      const queue = 'orders:dead';
      await admin.deadLetters.list({ queue });
      return { proxy, drop: () => admin.deadLetters.drop({ queue, sequences: [1] }) };
    };

    // A full server closes the socket, so its reason does not always reach the client.
    it('drops the dead letter while its first connection is up', async () => {
      const { proxy, drop } = await setUp();
      proxy.refuseNew();
      await expect(drop()).resolves.toMatchObject({ steps: [{ sequence: 1 }] });
    });

    it('fails during an outage', async () => {
      const { proxy, drop } = await setUp();
      proxy.refuse();
      await expect(drop()).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED' });
    });
  });

  it('names the permission that a user needs to receive publish acks', async () => {
    const broker = await startWithUser(['_STAN.>', '_INBOX.>'], ['_INBOX.>']);
    const { log } = await startStanApp({ broker, server: { connection: { user: 'shop', pass: 'shop' } } });
    const advice = 'publishes time out; add "_STAN.acks.>" to its permissions to subscribe';
    await eventually(() => log.some(({ text }) => text.includes(advice)));
  });

  it('rejects a forbidden publish immediately, and still stores all others', async () => {
    const publish = ['_STAN.discover.>', '_STAN.close.*', '_STAN.pub.*.order.placed', '_STAN.discover.*.pings'];
    const broker = await startWithUser(publish);
    const client = await startStanClient(broker, { connection: { user: 'shop', pass: 'shop' } });
    const forbidden = client.emitAsync('order.paid', 1);
    await Promise.all([
      expect(forbidden).rejects.toMatchObject({ code: 'STAN_PUBLISH_REFUSED', mayBeStored: false }),
      expect(forbidden).rejects.toThrow(/Permissions Violation.*add "_STAN\.pub\..*\.order\.paid"/),
      emitAll(client, 'order.placed', upTo(5)),
    ]);
  });

  it('delivers the events of a channel that was deleted and recreated while the service was down', async () => {
    // The service has to return before the channel is deleted a second time.
    const server = await startRealServer({ args: ['-mi', '3s', '-hbi', '1s', '-hbt', '1s', '-hbf', '1'] });
    const { clusterId } = server;
    const network = await startTcpProxy(() => server.port);
    const kinds = { plain: {}, group: { queueGroup: 'g' }, durable: { durableName: 'd' } };
    const seen: Record<string, unknown[]> = { plain: [], group: [], durable: [] };
    await startStanApp({
      broker: { url: network.url, clusterId },
      server: { pingIntervalMs: 1_000, maxPingsOut: 2, reconnect: { initialDelayMs: 50, maxDelayMs: 200 } },
      controllers: Object.entries(kinds).map(([kind, options]) =>
        listenerFor('prices', options, (price) => void seen[kind]!.push(price)),
      ),
    });
    const shop = await startStanClient(server);
    await emitAll(shop, 'prices', [1, 2, 3, 4]);
    const all = (prices: number[]) => ({ plain: prices, group: prices, durable: prices });
    await eventually(() => expect(seen).toEqual(all([1, 2, 3, 4])));
    network.refuse();
    network.cut();
    const channel = `${server.monitoringUrl}/streaming/channelsz?channel=prices`;
    await eventually(async () => (await fetch(channel)).status === 404, { timeoutMs: 20_000, what: 'its end' });
    await emitAll(shop, 'prices', [5, 6]);
    network.restore();
    await eventually(() => expect(seen).toEqual(all([1, 2, 3, 4, 5, 6])), { timeoutMs: 20_000 });
  }, 60_000);

  it('rejects a second client in the process with the same id, well before the connect timeout', async () => {
    const broker = await startRealServer();
    const first = await startStanClient(broker, { clientId: 'orders' });
    const second = startStanClient(broker, { clientId: 'orders', reconnect: { firstConnectTimeoutMs: 600_000 } });
    await expect(second).rejects.toMatchObject({ code: 'STAN_DUPLICATE_CLIENT_ID' });
    await first.emitAsync('orders', 1);
  });
});
