// @module-tag slow
// @module-tag starts-first
// Operators change or reset streams and consumers under running services. Events must still be handled, or the log must
// say why not.
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { natsServerMinor, startRealServer } from '../../support/real-server.js';
import { startStanApp, startStanClient } from '../../support/stan-app.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

/** A subscription checks its stream after a few heartbeats without an event. */
const soon = { timeoutMs: 40_000 };

contract(
  'reconfiguration while a service runs',
  (t) => {
    const setUpStream = (config: object = {}) => createOperatorStream(t, config);
    // Otherwise the service may recreate a deleted stream before the operator has given its subject to another one.
    const neverCreating = { driver: jetstream({ streams: 'require' }) };

    it('drains the old stream, then reads from the stream that its subject was moved to', async () => {
      const { stream, subject, other, manager, seen, serve, publish } = await setUpStream();
      const { warnings } = await serve();
      await publish(1, 2);
      await eventually(() => expect(seen).toEqual([1, 2]));
      await manager.streams.update(stream, { subjects: [other] });
      const name = fresh('MOVED');
      await manager.streams.add({ name, subjects: [subject] });
      await publish(3);
      await eventually(() => expect(seen).toEqual([1, 2, 3]), soon);
      expect(warnings()).toEqual([expect.stringContaining(`its subject belongs to the stream "${name}" now`)]);
    });

    it('does not handle events again that the new stream of its subject copied from the old one', async () => {
      const { stream, subject, other, manager, seen, serve, publish } = await setUpStream();
      await serve();
      await publish(1, 2, 3);
      await eventually(() => expect(seen).toEqual([1, 2, 3]));
      await manager.streams.update(stream, { subjects: [other] });
      const name = fresh('MOVED');
      await manager.streams.add({ name, subjects: [subject], sources: [{ name: stream }] });
      await eventually(async () => expect((await manager.streams.info(name)).state.messages).toBe(3), soon);
      await publish(4);
      await eventually(() => expect(seen).toEqual([1, 2, 3, 4]), soon);
    });

    it('does not handle events again if its stream is replaced by a copy', async () => {
      const { stream, subject, manager, seen, serve, publish } = await createOperatorStream(t, {}, neverCreating);
      await serve({ ...durableQueue('orders'), ackWaitMs: 1_000 });
      await publish(1, 2, 3);
      await eventually(() => expect(seen).toEqual([1, 2, 3]));
      const name = fresh('COPY');
      await manager.streams.add({ name, sources: [{ name: stream }] });
      await eventually(async () => expect((await manager.streams.info(name)).state.messages).toBe(3), soon);
      // After two heartbeats of its connection, the service knows that these events were handled.
      await quietFor(6_500);
      await manager.streams.delete(stream);
      await manager.streams.update(name, { subjects: [subject], sources: [] });
      await publish(4);
      await eventually(() => expect(seen).toEqual([1, 2, 3, 4]), soon);
    });

    it('with onDelivery, continues in another stream if the stream of a waiting event is deleted', async () => {
      const { stream, subject, manager, seen, publish } = await setUpStream();
      const released = latch();
      const options = { ...durableQueue('orders'), ackMode: 'onDelivery', concurrency: 1, maxInFlight: 8 } as const;
      const listener = listenerFor(subject, options, (data) => released.promise.then(() => void seen.push(data)));
      const { server } = await t.app({ controllers: [listener], server: neverCreating });
      await publish(1, 2);
      await eventually(() => expect(server.load()).toMatchObject([{ running: 1, waiting: 1 }]));
      await manager.streams.delete(stream);
      await manager.streams.add({ name: fresh('NEW'), subjects: [subject] });
      // An event that has just arrived would start without a ping.
      await quietFor(50);
      released.open();
      await publish(3);
      await eventually(() => expect(seen).toEqual([1, 2, 3]), soon);
    });

    it('does not handle events again if its subject is moved to another stream and back', async () => {
      const { stream, subject, other, manager, seen, serve, publish } = await setUpStream();
      await serve();
      await publish(1);
      await eventually(() => expect(seen).toEqual([1]));
      const name = fresh('MOVED');
      await manager.streams.update(stream, { subjects: [other] });
      await manager.streams.add({ name, subjects: [subject] });
      await publish(2);
      await eventually(() => expect(seen).toEqual([1, 2]), soon);
      await manager.streams.update(name, { subjects: [fresh('unused')] });
      await manager.streams.update(stream, { subjects: [other, subject] });
      await publish(3);
      await eventually(() => expect(seen).toEqual([1, 2, 3]), soon);
    }, 90_000);

    it('reports that no stream captures its subject, until one does', async () => {
      const { stream, subject, other, manager, seen, serve, publish } = await setUpStream();
      const { server, warnings } = await serve();
      await publish(1);
      await eventually(() => expect(seen).toEqual([1]));
      await manager.streams.update(stream, { subjects: [other] });
      await eventually(() => expect(server.problems()).toEqual([expect.stringContaining('add the subject')]), soon);
      expect(warnings()).toHaveLength(1);
      await manager.streams.update(stream, { subjects: [other, subject] });
      await publish(2);
      await eventually(() => expect(seen).toEqual([1, 2]));
      await eventually(() => expect(server.problems()).toEqual([]), { timeoutMs: 70_000 });
    }, 120_000);

    it.each(['limits', 'workqueue'])(
      'delivers no events of other subjects after its consumer\'s filter is edited, with retention "%s"',
      async (retention) => {
        const { stream, other, manager, seen, serve, consumer, client, publish } = await setUpStream({ retention });
        await serve();
        const { name, config } = await consumer();
        const { filter_subject: filter } = config;
        await manager.consumers.update(stream, name, { filter_subject: undefined, filter_subjects: [filter!, other] });
        await client.emitAsync(other, 'of others');
        await publish('own');
        await eventually(() => expect(seen).toEqual(['own']));
        await eventually(async () => expect((await consumer()).config.filter_subject).toBe(filter));
        const { state } = await manager.streams.info(stream, { subjects_filter: other });
        expect(state.subjects).toEqual({ [other]: 1 });
      },
    );

    it('handles the events that its consumer skipped while it had the wrong filter', async () => {
      const { stream, other, manager, seen, serve, consumer, client, publish } = await setUpStream();
      await serve();
      await publish(1);
      await eventually(() => expect(seen).toEqual([1]));
      await manager.consumers.update(stream, (await consumer()).name, { filter_subject: other });
      await publish(2);
      await client.emitAsync(other, 'of others');
      await eventually(() => expect(seen).toEqual([1, 2]), soon);
    });

    it.each([
      ['ack wait', { ack_wait: 3_600_000_000_000 }],
      ['backoff', { backoff: [1_000_000_000, 3_600_000_000_000], max_deliver: 3 }],
    ])(
      "redelivers a failed event after the handler's ack wait, although an operator changed the consumer's %s",
      async (_, change) => {
        const { stream, subject, manager, consumer, publish } = await setUpStream();
        const runs: unknown[] = [];
        const fail = (id: unknown): void => {
          runs.push(id);
          if (runs.length < 4) throw new Error('as it should');
        };
        const options = { ...durableQueue('orders'), ackWaitMs: 1_000 };
        await t.app({ controllers: [listenerFor(subject, options, fail)] });
        await manager.consumers.update(stream, (await consumer()).name, change);
        await publish(1);
        await eventually(() => expect(runs).toHaveLength(4), soon);
      },
    );

    it('delivers payloads although an operator set the consumer to headers only', async () => {
      const { stream, manager, seen, serve, consumer, publish } = await setUpStream();
      const { warnings } = await serve();
      await manager.consumers.update(stream, (await consumer()).name, { headers_only: true });
      await publish(1, 2);
      await eventually(() => expect([...seen].sort()).toEqual([1, 2]), soon);
      expect(warnings()).toEqual([expect.stringContaining('headers_only')]);
    });

    it('reads from a mirror named after its subject if no stream captures the subject', async () => {
      const { stream, subject, manager, seen, serve, client, publish } = await setUpStream();
      await publish(1, 2);
      await manager.streams.add({ name: subject, mirror: { name: stream } });
      await eventually(async () => expect((await manager.streams.info(subject)).state.messages).toBe(2), soon);
      await manager.streams.delete(stream);
      await serve();
      await eventually(() => expect(seen).toEqual([1, 2]));
      await expect(client.emitAsync(subject, 3)).rejects.toThrow(/is a mirror/);
    });

    it('keeps reading from a work queue after its consumer is deleted', async () => {
      const { stream, manager, seen, serve, consumer, publish } = await setUpStream({ retention: 'workqueue' });
      await serve();
      await publish(1);
      await eventually(() => expect(seen).toEqual([1]));
      await manager.consumers.delete(stream, (await consumer()).name);
      await publish(2);
      await eventually(() => expect(seen).toEqual([1, 2]), soon);
    });

    it.skipIf(natsServerMinor() < 14)(
      'handles events again if an operator resets its consumer (nats-server 2.14 and later)',
      async () => {
        const { stream, connection, seen, serve, consumer, publish } = await setUpStream();
        await serve();
        await publish(1, 2, 3);
        await eventually(async () => expect((await consumer()).ack_floor.stream_seq).toBe(3));
        await connection.request(`$JS.API.CONSUMER.RESET.${stream}.${(await consumer()).name}`, '{"seq":2}');
        await eventually(() => expect(seen).toEqual([1, 2, 3, 2, 3]));
      },
    );

    it('handles events again if an operator recreates its consumer from the first event', async () => {
      const { stream, subject, manager, seen, serve, consumer, publish } = await setUpStream();
      await serve();
      await publish(1, 2);
      await eventually(async () => expect((await consumer()).ack_floor.stream_seq).toBe(2));
      const { name } = await consumer();
      const config = { durable_name: name, filter_subject: subject, ack_policy: 'explicit' as const };
      await manager.consumers.delete(stream, name);
      await manager.consumers.add(stream, config);
      await eventually(() => expect(seen).toEqual([1, 2, 1, 2]), soon);
    });

    it.skipIf(natsServerMinor() < 11)('does not deliver delete markers to handlers', async () => {
      const flags = { allow_msg_ttl: true, allow_rollup_hdrs: true, subject_delete_marker_ttl: 60_000_000_000 };
      const { stream, subject, manager, seen, serve, consumer, publish } = await setUpStream({
        ...flags,
        max_age: 1_000_000_000,
        duplicate_window: 1_000_000_000,
      });
      await serve();
      await publish(1);
      const isMarked = async () => (await manager.streams.getMessage(stream, { last_by_subj: subject }))?.seq === 2;
      await eventually(isMarked, soon);
      await eventually(async () => expect((await consumer()).ack_floor.stream_seq).toBe(2));
      expect(seen).toEqual([1]);
    });

    it.each([
      ['with a durable', { durableName: 'screen', startAt: { sequence: 10 } }],
      ['without a durable', { startAt: { sequence: 10 } }],
    ] as const)(
      'starts with the next event if the start position is past the end of the stream, %s',
      async (_, options) => {
        const { seen, serve, publish } = await setUpStream();
        await publish(1, 2);
        await serve(options);
        await publish(3);
        await eventually(() => expect(seen).toEqual([3]));
      },
    );

    it.skipIf(natsServerMinor() < 11)('reports a handler as paused while its consumer is paused', async () => {
      const { stream, manager, seen, serve, publish, consumer } = await setUpStream();
      const { server } = await serve();
      const { name } = await consumer();
      const state = () => ({ state: server.subscriptions()[0]!.state, problems: server.problems() });
      const isPaused = { state: 'paused', problems: [expect.stringContaining('is paused on the server until')] };
      await manager.consumers.pause(stream, name, new Date(Date.now() + 3_600_000));
      await eventually(() => expect(state()).toEqual(isPaused));
      await publish(1);
      const second = await serve();
      expect(second.server.subscriptions()).toMatchObject([{ state: 'paused' }]);
      await manager.consumers.resume(stream, name);
      await eventually(() => expect(seen).toEqual([1]));
      await eventually(() => expect(state()).toEqual({ state: 'running', problems: [] }));
    });

    it.each([
      ['with a durable', durableQueue('orders')],
      ['without a durable', { startAt: 'first' }],
    ] as const)('handles new events after the disk is restored from an older backup, %s', async (_, options) => {
      const server = await startRealServer({ kind: 'jetstream' });
      const broker = { url: server.url, clusterId: 'none', driver: jetstream() };
      const connection = { reconnect: { maxDelayMs: 500 } };
      const client = await startStanClient(broker, connection);
      await emitAll(client, 'orders', upTo(3));
      await server.copyFiles();
      const seen: unknown[] = [];
      await startStanApp({
        broker,
        server: connection,
        controllers: [listenerFor('orders', { ...options, ackWaitMs: 1_000 }, (id) => void seen.push(id))],
      });
      await emitAll(client, 'orders', [3, 4, 5, 6, 7]);
      await eventually(() => expect(seen).toEqual(upTo(8)));
      await server.restart({ state: 'older' });
      // By then the stream may have grown beyond the last event that the service remembers.
      await emitAll(client, 'orders', [11, 12, 13, 14, 15, 16]);
      await eventually(() => expect(seen).toEqual([...upTo(8), 11, 12, 13, 14, 15, 16]), soon);
    });
  },
  { clock: 'real', needs: ['nack'] },
);
