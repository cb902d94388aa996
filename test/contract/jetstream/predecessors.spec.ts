// A service that replaces another client must not repeat the events which that client's consumer has acked.
import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { eventually } from '../../support/wait.js';

contract('a new service beside the consumer of another client', (t) => {
  /** The consumer has acked the first of two events. */
  async function setUp(toName = (service: string) => `${service}-paid`) {
    const { stream, subject, other, manager, publish } = await createOperatorStream(t, {});
    const [service, seen] = [fresh('mail'), []];
    const name = toName(service);
    await manager.consumers.add(stream, { durable_name: name, ack_policy: 'explicit', filter_subject: subject });
    await publish(1, 2);
    await (await (await manager.jetstream().consumers.get(stream, name)).next())!.ackAck();
    const start = (options = {}, server = { service }) => {
      const controllers = [listenerFor(other, {}, () => 0), listenerFor(subject, options, (id) => void seen.push(id))];
      return t.app({ controllers, server });
    };
    const listConsumers = async () => (await manager.consumers.list(stream).next()).map((consumer) => consumer.name);
    return { service, name, seen, start, listConsumers };
  }

  it('fails to start with the next sequence, and creates no consumer', async () => {
    const { service, name, seen, start, listConsumers } = await setUp();
    for (const server of [{ service }, { subscription: durableQueue(service) }])
      await expect(start({}, server)).rejects.toThrow(/"startAt" .* acked up to 1; .*startAt: { sequence: 2 }/);
    expect([seen, await listConsumers()]).toEqual([[], [name]]);
  });

  it.each([
    [{ sequence: 2 }, [2]],
    ['first', [1, 2]],
  ])('starts at %j, and needs no startAt afterwards', async (startAt, expected) => {
    const { seen, start } = await setUp();
    const app = await start({ startAt });
    await eventually(() => expect(seen).toEqual(expected));
    await app.close();
    await start();
  });

  it('starts at the first event if the consumer is named after another service', async () => {
    const { seen, start } = await setUp(() => 'audit');
    await start();
    await eventually(() => expect(seen).toEqual([1, 2]));
  });
});

contract("a new durable beside the service's default durable", (t) => {
  const own = { queueGroup: 'welcome', durableName: 'welcome' };

  /** The default durable has acked the first of two events. */
  async function setUp(server) {
    const { stream, subject, manager, publish } = await createOperatorStream(t, {});
    const seen = [];
    const start = (...handlers) =>
      t.app({
        controllers: handlers.map((options) => listenerFor(subject, options, (id) => void seen.push(id))),
        server,
      });
    const first = await start({});
    await publish(1);
    await eventually(async () => (await manager.consumers.list(stream).next())[0].ack_floor.stream_seq === 1);
    await first.close();
    await publish(2);
    return { seen, start };
  }

  it.each([
    ['service', () => ({ service: fresh('mail') })],
    ['subscription', () => ({ subscription: durableQueue(fresh('mail')) })],
  ])('needs a startAt if no handler uses the durable of the option %s any more', async (_, createOptions) => {
    const { seen, start } = await setUp(createOptions());
    await expect(start(own)).rejects.toThrow(/"startAt" .* acked up to 1; .*startAt: { sequence: 2 }/);
    await start({ ...own, startAt: { sequence: 2 } });
    await eventually(() => expect(seen).toEqual([1, 2]));
  });

  it('starts at the first event if a handler still uses the default durable', async () => {
    const { seen, start } = await setUp({ service: fresh('mail') });
    await start({}, own);
    await eventually(() => expect(seen.toSorted()).toEqual([1, 1, 2, 2]));
  });
});
