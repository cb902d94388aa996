import type { NatsConnection } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerDelaySupport } from '../../support/real-server.js';
import { startUnconnectedClient } from '../../support/stan-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually, quietFor } from '../../support/wait.js';

contract(
  'many subjects in one stream',
  (t) => {
    async function startShop() {
      const root = fresh('orders');
      const driver = jetstream({ declare: [{ name: root, subjects: [`${root}.>`] }] });
      const seen: unknown[] = [];
      const options = { ...durableQueue('views'), concurrency: 1 };
      await t.app({ server: { driver }, controllers: [listenerFor(`${root}.>`, options, (id) => void seen.push(id))] });
      return { root, driver, seen };
    }

    it.each(['declared', "an operator's"])('need no requests per subject if the stream is %s', async (kind) => {
      const { root, driver } = await startShop();
      const client = await t.client({ driver: kind === 'declared' ? driver : jetstream() });
      await Promise.all(upTo(500).map((id) => client.emitAsync(`${root}.${id}.created`, id)));
      expect(client.unwrap<NatsConnection>().stats().outMsgs).toBeLessThan(550);
    });

    it('are stored in call order: before the connection, behind a full window, and with a TTL in between', async () => {
      const { root, driver, seen } = await startShop();
      const client = startUnconnectedClient({ servers: t.broker.url, clientId: root, driver, maxPublishInFlight: 8 });
      const hasTtl = natsServerDelaySupport() !== 'none';
      const emit = (id: number) =>
        client.emitAsync(`${root}.${id % 5 === 0 ? id : 'hot'}`, id, hasTtl && id === 3 ? { ttlMs: 600_000 } : {});
      await Promise.all(upTo(60).map(emit));
      await eventually(() => expect(seen).toEqual(upTo(60)));
    });

    it('are stored in call order when they are sent again after a reconnect', async () => {
      const { root, driver, seen } = await startShop();
      const proxy = await startTcpProxy(() => t.broker.port);
      const reconnect = { initialDelayMs: 20, maxDelayMs: 100 };
      const client = await t.client({ driver, servers: proxy.url, reconnect });
      await client.emitAsync(`${root}.0`, 0);
      proxy.swallow('toServer');
      const emitted = Promise.all(upTo(30).map((id) => client.emitAsync(`${root}.${id % 3}`, id + 1)));
      await quietFor(200);
      proxy.restore();
      await emitted;
      await eventually(() => expect(seen).toEqual(upTo(31)));
    });

    it('are all stored if their ids differ only in their encoding', async () => {
      const { root, driver, seen } = await startShop();
      const client = await t.client({ driver });
      const ids = ['Office Suite', 'Office+Suite', 'café', 'caf%C3%A9'];
      // These two have the same low byte.
      const events = ['č', 'ȍ'].flatMap((token) => ids.map((id) => ({ id, subject: `${root}.${token}` })));
      const emitAll = () =>
        Promise.all(events.map(({ id, subject }, index) => client.emitAsync(subject, index, { id })));
      expect((await emitAll()).map(({ duplicate }) => duplicate)).toEqual(events.map(() => undefined));
      expect((await emitAll()).map(({ duplicate }) => duplicate)).toEqual(events.map(() => true));
      await eventually(() => expect(seen).toEqual(upTo(events.length)));
    });

    it.skipIf(!['plain', 'durable'].includes(natsServerDelaySupport()))(
      'apply cancel() in call order with delayed events (on a server that delivers them)',
      async () => {
        const { root, driver } = await startShop();
        const client = startUnconnectedClient({ servers: t.broker.url, clientId: root, driver });
        const emit = () => client.emitAsync(`${root}.1`, 1, { id: 'x', delayMs: 600_000 }).then(() => 'stored');
        const cancel = () => client.cancel(`${root}.1`, 'x');
        const calls = [cancel(), emit(), cancel(), cancel(), emit(), emit(), cancel(), emit()];
        expect(await Promise.all(calls)).toEqual([false, 'stored', true, false, 'stored', 'stored', true, 'stored']);
        // close() waits for it.
        const last = cancel();
        await client.close();
        expect(await last).toBe(true);
      },
    );
  },
  { clock: 'real', needs: ['nack'] },
);
