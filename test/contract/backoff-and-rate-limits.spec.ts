import type { StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { RateLimiterMemory } from 'rate-limiter-flexible';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract, Handle } from '../support/contract.js';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually, latch } from '../support/wait.js';

function createService(t: Contract, options: StanSubscriptionOptions, handle: Handle = () => undefined) {
  const subject = fresh('charges');
  const subscription = { ...durableQueue('billing'), deadLetter: { subject: fresh('dead') } };
  const start = (server: Partial<StanServerOptions> = {}) =>
    t.app({ controllers: [listenerFor(subject, options, handle)], server: { subscription, ...server } });
  return { subject, start, countDeadLetters: () => t.broker.facts.storedCount(subscription.deadLetter.subject) };
}

contract(
  'backoffMs',
  (t) => {
    t.only(
      'nack',
      'lets other events pass a full window of waiting events, and keeps their backoff step across a deploy',
      async () => {
        const seen = new Recorder<string>();
        const lastAttempts: unknown[] = [];
        const service = createService(t, { backoffMs: [1_000, 1_000], maxInFlight: 2 }, (data: string, context) => {
          seen.add(data, context);
          if (context.isLastAttempt()) lastAttempts.push([data, context.getRedeliveryCount()]);
          if (data !== 'good') throw new Error('planned failure');
        });
        const first = await service.start();
        await emitAll(await t.client(), service.subject, ['a', 'b', 'good']);
        await eventually(() => seen.data.includes('good'));
        expect(first.server.problems()).toEqual([]);
        expect(first.log.map(({ text }) => text)).toContainEqual(
          expect.stringContaining('(delivery 1 of 3, try 1); retrying in 1s'),
        );
        await first.close();
        const second = await service.start();
        await t.eventually(async () => (await service.countDeadLetters()) === 2);
        expect(second.log.map(({ text }) => text)).toContainEqual(
          expect.stringContaining('(delivery 3 of 3, try 1); sending it to the dead-letter subject'),
        );
        expect(lastAttempts).toEqual(
          expect.arrayContaining([
            ['a', 2],
            ['b', 2],
          ]),
        );
      },
    );

    t.only('nack', 'uses up no steps while a pause waits for a slow handler', async () => {
      const seen = new Recorder<string>();
      const mayEnd = latch();
      const service = createService(t, { backoffMs: [1_000], ackWaitMs: 1_000 }, (data: string, context) =>
        data === 'slow' ? mayEnd.promise : seen.add(data, context),
      );
      const { subject } = service;
      const { server } = await service.start();
      const client = await t.client();
      await client.emitAsync(subject, 'slow');
      await eventually(() => server.load()[0]?.running === 1);
      const paused = server.pause({ subject });
      await eventually(() => server.subscriptions()[0]?.state === 'pausing');
      await server.unwrap<{ flush(): Promise<void> }>().flush();
      await client.emitAsync(subject, 'next');
      await t.pass(1_500);
      mayEnd.open();
      await paused;
      await server.resume({ subject });
      await t.eventually(() => expect(seen.deliveries).toMatchObject([{ redeliveryCount: 0 }]));
    });

    t.only('nack', 'shows waiting events in the overview without reporting a finding', async () => {
      const options = { backoffMs: [3_600_000], rateLimit: 'provider', maxInFlight: 2 };
      const seen = new Recorder();
      const service = createService(t, options, (data, context) => {
        seen.add(data, context);
        throw new Error('planned failure');
      });
      await service.start({ rateLimiters: { provider: { consume: () => Promise.resolve() } } });
      await emitAll(await t.client(), service.subject, upTo(5));
      await eventually(() => seen.count === 5);
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      const { subscriptions, findings } = await admin.overview();
      expect(findings.filter(({ subject, severity }) => subject === service.subject && severity !== 'info')).toEqual(
        [],
      );
      expect(subscriptions.find(({ subject }) => subject === service.subject)).toMatchObject({
        state: 'failing',
        unacked: 5,
        backoffMs: [3_600_000],
        rateLimit: 'provider',
      });
    });

    t.only('nack', 'fails to start if the stream would delete a waiting event', async () => {
      const driver = jetstream({ stream: { maxAgeMs: 3_600_000 } });
      const starting = createService(t, { backoffMs: [1_800_000, 1_800_000] }).start({ driver });
      await expect(starting).rejects.toThrow(/"backoffMs" of Listener.handle.*max_age of the stream .*3600000 ms/);
    });

    t.only('nack', 'fails to start if the event store would forget the runs of a waiting event', async () => {
      const options = { backoffMs: [30 * 86_400_000], inbox: { id: 'header' } } as const;
      await expect(createService(t, options).start({ store: new MemoryEventStore() })).rejects.toThrow('retentionMs');
    });

    t.only('stanWire', 'fails to start on NATS Streaming, with the remedy', async () => {
      await expect(createService(t, { backoffMs: [1_000] }).start()).rejects.toThrow(/"backoffMs".*use JetStream/);
    });
  },
  { hasOwnStreams: true },
);

contract('isLastAttempt() with inbox', (t) => {
  t.only('stanWire', 'is false in a first run that outlasts its ack wait', async () => {
    const results: boolean[] = [];
    const mayEnd = latch();
    const options = { maxDeliveries: 2, ackWaitMs: 1_000, inbox: { id: 'delivery' } } as const;
    const service = createService(t, options, async (_data, context) => {
      await mayEnd.promise;
      results.push(context.isLastAttempt());
    });
    const { server } = await service.start({ store: new MemoryEventStore() });
    let isRedelivered = false;
    server.on('deliverySkipped', () => (isRedelivered = true));
    await emitAll(await t.client(), service.subject, [1]);
    await t.eventually(() => isRedelivered);
    mayEnd.open();
    await eventually(() => expect(results).toEqual([false]));
  });
});

contract('rateLimit', (t) => {
  it('waits for the limiter before opening the transaction, and reports a failing limiter until it recovers', async () => {
    const seen = new Recorder();
    const store = new MemoryEventStore();
    const ids: string[] = [];
    const recordInbox = store.recordInbox.bind(store);
    store.recordInbox = (tx, consumer, id, now) => (ids.push(id), recordInbox(tx, consumer, id, now));
    const limiter = new RateLimiterMemory({ points: 1, duration: 0.02 });
    let isDown = true;
    const provider = {
      consume: (key: string) => (isDown ? Promise.reject(new Error('refused')) : limiter.consume(key)),
    };
    const options = { rateLimit: 'provider', inbox: { id: 'delivery' } } as const;
    const service = createService(t, options, (data, context) => seen.add(data, context));
    const { server } = await service.start({ store, rateLimiters: { provider } });
    await emitAll(await t.client(), service.subject, upTo(5));
    await eventually(() => expect(server.problems()).toEqual([expect.stringContaining('"provider" fails: refused')]));
    expect(ids).toEqual([]);
    isDown = false;
    await eventually(() => expect(seen.data).toEqual(upTo(5)));
    expect(server.problems()).toEqual([]);
  });

  it('fails to start with an unknown limiter', async () => {
    const rateLimiters = { provider: new RateLimiterMemory({ points: 1, duration: 1 }) };
    const starting = createService(t, { rateLimit: 'partner' }).start({ rateLimiters });
    await expect(starting).rejects.toThrow(
      /"rateLimit" of Listener.handle: .*rateLimiters \(provider\), .*, got "partner"/,
    );
  });
});

contract(
  'an event that waits for its rate limit',
  (t) => {
    it('is not redelivered after its ack wait', async () => {
      const seen = new Recorder();
      const granted = latch();
      const service = createService(t, { rateLimit: 'provider', ackWaitMs: 2_000 }, (data, context) =>
        seen.add(data, context),
      );
      const { server } = await service.start({ rateLimiters: { provider: { consume: () => granted.promise } } });
      await emitAll(await t.client(), service.subject, [1]);
      await t.pass(2_500);
      expect(server.problems()).toEqual([]);
      granted.open();
      await eventually(() => expect(seen.deliveries).toMatchObject([{ redeliveryCount: 0 }]));
    });
  },
  { needs: ['nack'], withoutEmbedded: true },
);
