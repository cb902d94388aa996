import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { collectingLogger, startUnconnectedClient } from '../support/stan-app.js';
import type { TcpProxy } from '../support/tcp-proxy.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually } from '../support/wait.js';
import { handlesBeyond, restingHandles } from './handles.js';

contract(
  'a broker that is down at startup',
  (t) => {
    it('F47 is retried with one log line per attempt, and events are delivered once it is up', async () => {
      const subject = fresh('orders');
      const proxy = await startTcpProxy(() => t.broker.port);
      proxy.refuse();
      const handled: number[] = [];
      const logger = collectingLogger();
      const listening = t.app({
        server: { servers: proxy.url, reconnect: { initialDelayMs: 50, maxDelayMs: 100 } },
        controllers: [listenerFor(subject, durableQueue(fresh('orders')), (id: number) => void handled.push(id))],
        configure: (app) => app.useLogger(logger),
      });
      const attempts = () => logger.lines.filter(({ text }) => /connect attempt \d+ failed/.test(text));
      await eventually(() => attempts().length >= 3, { what: 'three attempts' });
      expect(attempts().map(({ level }) => level)).not.toContain('error');
      proxy.restore();
      await listening;
      await (await t.client()).emitAsync(subject, 1);
      await eventually(() => expect(handled).toEqual([1]));
    });

    it('F47 fails the start with a typed error if it never comes up, and leaks no handles', async () => {
      const before = await restingHandles();
      const servers = `nats://127.0.0.1:${await freePort()}`;
      const listening = t.app({
        server: { servers, reconnect: { firstConnectTimeoutMs: 600, initialDelayMs: 50 } },
        controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
      });
      await expect(listening).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED', retryable: true });
      await eventually(() => expect(handlesBeyond(before)).toEqual({}), { what: 'all handles to close' });
    });

    it('F47 fails a client and its pending publishes with a typed error if it never comes up, and leaks no handles', async () => {
      const before = await restingHandles();
      const servers = `nats://127.0.0.1:${await freePort()}`;
      const { clusterId, driver } = t.broker;
      const reconnect = { firstConnectTimeoutMs: 600, initialDelayMs: 50 };
      const client = startUnconnectedClient({ servers, clusterId, driver, clientId: fresh('publisher'), reconnect });
      const outcomes = await Promise.allSettled([client.connect(), client.emitAsync(fresh('orders'), 1)]);
      expect(outcomes).toMatchObject([
        { reason: { code: 'STAN_CONNECT_FAILED' } },
        { reason: { code: 'STAN_NOT_CONNECTED', mayBeStored: false, cause: { code: 'STAN_CONNECT_FAILED' } } },
      ]);
      await eventually(() => expect(handlesBeyond(before)).toEqual({}), { what: 'all handles to close' });
    });

    const failsTheStart = async (spoil: (proxy: TcpProxy) => void, options: { readonly clusterId?: string }) => {
      const before = await restingHandles();
      const proxy = await startTcpProxy(() => t.broker.port);
      spoil(proxy);
      const listening = t.app({
        server: {
          ...options,
          servers: proxy.url,
          connectTimeoutMs: 200,
          reconnect: { firstConnectTimeoutMs: 600, initialDelayMs: 50 },
        },
        controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
      });
      await expect(listening).rejects.toMatchObject({ code: 'STAN_CONNECT_TIMEOUT' });
      await eventually(() => expect(proxy.openCount).toBe(0), { what: 'all connections to close' });
      await proxy.close();
      await eventually(() => expect(handlesBeyond(before)).toEqual({}), { what: 'all handles to close' });
    };

    it('F47 fails the start if the port accepts connections but never responds, and leaks no handles', () =>
      failsTheStart((proxy) => proxy.swallow(), {}));

    it('F47 closes during a reconnect to an unresponsive port, and leaks no handles', async () => {
      const before = await restingHandles();
      const proxy = await startTcpProxy(() => t.broker.port);
      const reconnect = { initialDelayMs: 20, maxDelayMs: 50 };
      const client = await t.client({ servers: proxy.url, connectTimeoutMs: 200, reconnect });
      const accepted = proxy.acceptedCount;
      proxy.swallow();
      proxy.cut();
      await eventually(() => proxy.acceptedCount > accepted, { what: 'a reconnect attempt' });
      await client.close();
      await eventually(() => expect(proxy.openCount).toBe(0), { what: 'all connections to close' });
      await proxy.close();
      await eventually(() => expect(handlesBeyond(before)).toEqual({}), { what: 'all handles to close' });
    });

    t.only('clusterIds', 'F47 fails the start if the server has another cluster id, and leaks no handles', () =>
      failsTheStart(() => undefined, { clusterId: 'another-cluster' }),
    );

    it('F47 fails the start immediately if a retry cannot help', async () => {
      const listening = t.app({
        server: { clusterId: 'no such cluster' },
        controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
      });
      await expect(listening).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
    });
  },
  { clock: 'real' },
);
