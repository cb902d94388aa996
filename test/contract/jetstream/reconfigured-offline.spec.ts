// @module-tag slow
// Operators move subjects and reset consumers and streams while a service is stopped or disconnected.
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { natsServerMinor, startRealServer } from '../../support/real-server.js';
import { startStanApp, startStanClient } from '../../support/stan-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

/** A subscription checks its stream after a few heartbeats without an event. */
const soon = { timeoutMs: 40_000 };
const quickly = { reconnect: { maxDelayMs: 500 } };

contract(
  'reconfiguration while a service is offline',
  (t) => {
    const setUpStream = async (config: object = {}) => {
      const network = await startTcpProxy(() => t.broker.port);
      const common = await createOperatorStream(t, config, { servers: network.url, ...quickly });
      const { stream, subject, other, manager, consumer } = common;
      const move = async (more: object = {}) => {
        const name = fresh('MOVED');
        await manager.streams.update(stream, { subjects: [other] });
        await manager.streams.add({ name, subjects: [subject], ...more });
        return name;
      };
      const allAcked = (sequence: number) =>
        eventually(async () => expect((await consumer()).ack_floor.stream_seq).toBe(sequence));
      return { ...common, network, move, allAcked };
    };

    it('handles the backlog in the old stream of its subject, then continues in the new stream', async () => {
      const { stream, manager, seen, serve, publish, move, allAcked } = await setUpStream();
      const first = await serve();
      await publish(1, 2);
      await allAcked(2);
      await first.close();
      await publish(3, 4);
      const moved = await move();
      await publish(5, 6);
      const { warnings } = await serve({ ...durableQueue('orders'), startAt: 'new' });
      await eventually(() => expect(seen).toEqual([1, 2, 3, 4, 5, 6]), soon);
      expect(warnings()[0]).toContain(`its subject was moved from the stream "${stream}" to "${moved}"`);
      await eventually(async () => expect((await manager.consumers.list(stream).next()).length).toBe(0));
    });

    it('starts at the first event of the new stream if the old stream has no backlog', async () => {
      const { seen, serve, publish, move, allAcked } = await setUpStream();
      const first = await serve();
      await publish(1, 2);
      await allAcked(2);
      await first.close();
      await move();
      await publish(3, 4);
      await serve({ ...durableQueue('orders'), startAt: 'new' });
      await eventually(() => expect(seen).toEqual([1, 2, 3, 4]));
    });

    it.each([
      ['nothing', []],
      ['an event', [2]],
    ])(
      'reads each stream that captured its subject in the meantime, with %s left in the first',
      async (_, left) => {
        const { stream, manager, seen, serve, publish, move, allAcked } = await setUpStream();
        const first = await serve();
        await publish(1);
        await allAcked(1);
        await first.close();
        await publish(...left);
        // A copy does not count as a stream that captured the subject.
        await manager.streams.add({ name: fresh('ARCHIVE'), sources: [{ name: stream }] });
        const between = await move();
        await publish(3);
        await manager.streams.update(between, { subjects: [fresh('unused')] });
        await move();
        await publish(4);
        await serve();
        await eventually(() => expect(seen).toEqual([1, ...left, 3, 4]), { timeoutMs: 60_000 });
      },
      90_000,
    );

    it.each([
      ['nothing', []],
      ['an event', [2]],
    ])(
      'reads the events stored elsewhere while its subject was moved and moved back, with %s left from before',
      async (_, left) => {
        const { stream, subject, other, manager, seen, serve, publish, move, allAcked } = await setUpStream();
        const options = { ...durableQueue('orders'), ackWaitMs: 2_000 };
        const first = await serve(options);
        await publish(1);
        await allAcked(1);
        await first.close();
        await publish(...left);
        const [one, two] = [await move(), fresh('SECOND')];
        await publish(3, 4);
        await manager.streams.update(one, { subjects: [fresh('unused')] });
        await manager.streams.add({ name: two, subjects: [subject] });
        await publish(5);
        await manager.streams.update(two, { subjects: [fresh('unused')] });
        await manager.streams.update(stream, { subjects: [subject, other] });
        await publish(6, 7);
        const second = await serve(options);
        await eventually(() => expect(seen).toEqual([1, ...left, 3, 4, 5, 6, 7]), { timeoutMs: 60_000 });
        await allAcked(3 + left.length);
        await second.close();
        await serve(options);
        await publish(8);
        await eventually(() => expect(seen).toEqual([1, ...left, 3, 4, 5, 6, 7, 8]), soon);
      },
      120_000,
    );

    it('ignores the backlog of a consumer with the same name on another subject', async () => {
      const driver = jetstream({ consumerName: () => 'orders' });
      const seen: unknown[] = [];
      const client = await t.client();
      const serve = (subject: string) =>
        t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id) => void seen.push(id))],
          server: { driver },
        });
      const [paid, placed] = [fresh('paid'), fresh('placed')];
      await (await serve(paid)).close();
      await client.emitAsync(paid, 'of another');
      const { log } = await serve(placed);
      await client.emitAsync(placed, 'own');
      await eventually(() => expect(seen).toEqual(['own']));
      expect(log.filter(({ level }) => level === 'warn')).toEqual([]);
      await serve(paid);
      await eventually(() => expect(seen).toEqual(['own', 'of another']));
    });

    it.each(['by the settings of before', 'by settings of their own'])(
      'handles events again if its consumer was recreated in the meantime, %s',
      async (how) => {
        const { stream, subject, manager, network, seen, serve, consumer, publish, allAcked } = await setUpStream();
        await serve({ ...durableQueue('orders'), startAt: 'first' });
        await publish(1, 2, 3);
        await allAcked(3);
        network.refuse();
        const { name, config } = await consumer();
        const own = { durable_name: name, filter_subject: subject, ack_policy: 'explicit' as const };
        await manager.consumers.delete(stream, name);
        await manager.consumers.add(stream, how.endsWith('before') ? config : own);
        network.restore();
        await eventually(() => expect(seen).toEqual([1, 2, 3, 1, 2, 3]), soon);
      },
    );

    it('without a durable, starts over in a recreated stream although it was waiting for a later sequence', async () => {
      const { stream, subject, manager, network, seen, serve, publish } = await setUpStream();
      await publish(1, 2);
      await serve({ startAt: { sequence: 10 } });
      network.refuse();
      const { config } = await manager.streams.info(stream);
      await manager.streams.delete(stream);
      await manager.streams.add({ ...config, name: stream, subjects: [subject] });
      await publish(3, 4, 5);
      network.restore();
      await eventually(() => expect(seen).toEqual([3, 4, 5]), soon);
    });

    it('handles events again that are unread in a restored backup', async () => {
      const server = await startRealServer({ kind: 'jetstream' });
      const broker = { url: server.url, clusterId: 'none', driver: jetstream() };
      const client = await startStanClient(broker, quickly);
      const seen: unknown[] = [];
      const controllers = [
        listenerFor('orders', { ...durableQueue('mail'), ackWaitMs: 1_000 }, (id) => void seen.push(id)),
      ];
      const first = await startStanApp({ broker, server: quickly, controllers });
      await emitAll(client, 'orders', [0, 1]);
      await eventually(() => expect(seen).toEqual([0, 1]));
      await first.close();
      await emitAll(client, 'orders', [2, 3]);
      await server.copyFiles();
      await startStanApp({ broker, server: quickly, controllers });
      await emitAll(client, 'orders', [4, 5, 6]);
      await eventually(() => expect(seen).toEqual(upTo(7)), soon);
      await server.restart({ state: 'older' });
      await emitAll(client, 'orders', [7]);
      await eventually(() => expect(seen).toEqual([...upTo(7), 2, 3, 7]), soon);
    });

    it.for(['runs on', 'is stopped meanwhile', 'starts later'])(
      'handles new events after the stream lost events that were already delivered, if the service %s',
      async (how, { skip }) => {
        skip(how === 'starts later' && natsServerMinor() < 14, 'nats-server before 2.14 may hide such a truncation');
        const server = await startRealServer({ kind: 'jetstream' });
        const broker = { url: server.url, clusterId: 'none', driver: jetstream() };
        const client = await startStanClient(broker, quickly);
        await emitAll(client, 'orders', upTo(3));
        await server.copyFiles();
        const seen: unknown[] = [];
        const controllers = [listenerFor('orders', durableQueue('mail'), (id) => void seen.push(id))];
        const app = await startStanApp({ broker, server: quickly, controllers });
        await emitAll(client, 'orders', [3, 4, 5, 6]);
        await eventually(() => expect(seen).toEqual(upTo(7)), soon);
        if (how !== 'runs on') await app.close();
        await server.restart({ state: 'fewer events' });
        // The new events may or may not outnumber the lost ones.
        const [before, behind] = how === 'starts later' ? [[7, 8, 9, 10, 11], []] : [[], [7, 8]];
        await emitAll(client, 'orders', before);
        if (how !== 'runs on') await startStanApp({ broker, server: quickly, controllers });
        await emitAll(client, 'orders', behind);
        await eventually(() => expect(seen).toEqual([...upTo(7), ...before, ...behind]), soon);
      },
    );
  },
  { clock: 'real', needs: ['nack'] },
);
