// @module-tag slow
import type { StanServiceOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { broadcast, ClientStan, NonRetriableException, startService } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { replaySubject } from '../../lib/core/dead-letters/dead-letter.js';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { runInPod } from '../support/pod.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

contract('instances of a forRoot() service', (t) => {
  /** Each instance adds the events that it handles to `seen`. */
  function setUp(handler: StanSubscriptionOptions) {
    const [service, subject] = [fresh('shop'), fresh('prices')];
    const seen: string[] = [];
    const controllers = [listenerFor(subject, handler, (event: string) => void seen.push(event))];
    const start = (options: Partial<StanServiceOptions> = {}) =>
      startServiceApp(t.broker, { options: { service, ...options }, controllers });
    return { service, subject, seen, start };
  }

  it.each([
    ['broadcast()', broadcast()],
    ['queueGroup: false', { queueGroup: false } as const],
  ])('each get the new events of a handler with %s', async (_name, handler) => {
    const { subject, seen, start } = setUp(handler);
    const client = await t.client();
    await client.emitAsync(subject, 'old');
    // A broadcast reaches back by the real time that its start has taken, in which a virtual clock stands still.
    await t.pass(t.broker.hasVirtualClock ? 60_000 : 1_000);
    await start();
    await start();
    await client.emitAsync(subject, 'new');
    await eventually(() => seen.length >= 2);
    expect(seen).toEqual(['new', 'new']);
  });

  it.each<StanSubscriptionOptions>([
    { inbox: { id: 'header' } },
    { version: { stream: 'price', key: () => 'a', version: () => 0 } },
    { singleActive: true, concurrency: 1 },
  ])('run a broadcast() handler although the default is %j', async (subscription) => {
    const { subject, seen, start } = setUp(broadcast());
    const { client } = await start({ subscription });
    await client.emitAsync(subject, 'new');
    await eventually(() => expect(seen).toEqual(['new']));
  });

  it('keep the durable of a handler with queueGroup: false in a pod with a stable name, and warn', async () => {
    runInPod('shop-0');
    const { service, subject, seen, start } = setUp({ queueGroup: false });
    const client = await t.client();
    await client.emitAsync(subject, 'before the first start');
    const first = await start();
    expect(JSON.stringify(first.log)).toContain(`set durableName: '${service}' to confirm that, or use broadcast()`);
    await client.emitAsync(subject, 'while it runs');
    await eventually(() => seen.length > 0);
    await first.app.close();
    await client.emitAsync(subject, 'during the restart');
    await start();
    await eventually(() => expect(seen).toEqual(['while it runs', 'during the restart']));
  });

  /** Pods that share a database. In a pod, `durableName` decides the name in the event store and in dead letters. */
  function setUpPods(common: StanSubscriptionOptions) {
    const [service, subject] = [fresh('shop'), fresh('prices')];
    const store = new MemoryEventStore();
    const seen: string[] = [];
    const start = (pod: number, own: StanSubscriptionOptions = {}, handle?: () => void) => {
      runInPod(`${service}-${pod}`);
      const listener = listenerFor(subject, { ...common, queueGroup: false, ...own }, (event: { n: number }) => {
        handle?.();
        seen.push(`${event.n} in ${pod}`);
      });
      return startServiceApp(t.broker, { options: { service, store }, controllers: [listener] });
    };
    return { service, subject, seen, start };
  }

  const asBroadcast = { durableName: false, startAt: 'new' } as const;
  const byNumber = ({ n }: { n: number }) => n;

  it.each<[string, string, StanSubscriptionOptions]>([
    ['inbox', 'pod', { inbox: { id: (event: { n: number }) => String(byNumber(event)) } }],
    ['inbox', 'service', { inbox: { id: (event: { n: number }) => String(byNumber(event)) } }],
    ['version', 'pod', { version: { stream: 'price', key: () => 'a', version: byNumber } }],
    ['version', 'service', { version: { stream: 'price', key: () => 'a', version: byNumber } }],
  ])('continue the %s records under the name of the %s with queueGroup: false', async (_option, owner, options) => {
    const { service, subject, seen, start } = setUpPods({ ...options, concurrency: 1 });
    const before = await start(0, owner === 'pod' ? asBroadcast : { durableName: service });
    await before.client.emitAsync(subject, { n: 0 });
    await eventually(() => seen.length === 1);
    await before.close();
    const { client } = await start(0);
    for (const n of [0, 1]) await client.emitAsync(subject, { n });
    await eventually(() => expect(seen).toEqual(['0 in 0', '1 in 0']));
  });

  it('each apply an event with queueGroup: false and inbox, although they share a database', async () => {
    const { subject, seen, start } = setUpPods({ inbox: { id: 'header' } });
    await start(0);
    const { client } = await start(1);
    await client.emitAsync(subject, { n: 0 }, { id: 'a' });
    await eventually(() => expect(seen.toSorted()).toEqual(['0 in 0', '0 in 1']));
  });

  it('receive replayed dead letters that have the name of the pod with queueGroup: false', async () => {
    const deadLetters = fresh('dead');
    const { subject, seen, start } = setUpPods({ deadLetter: { subject: deadLetters } });
    const stored: unknown[] = [];
    await startServiceApp(t.broker, {
      options: { service: fresh('reader'), clientId: fresh('reader') },
      controllers: [listenerFor(deadLetters, {}, (deadLetter: object) => void stored.push(deadLetter))],
    });
    const before = await start(0, asBroadcast, () => {
      throw new NonRetriableException('no price');
    });
    await before.client.emitAsync(subject, { n: 0 });
    await eventually(() => stored.length === 1);
    await before.close();
    const { client } = await start(0);
    await client.emitAsync(replaySubject(deadLetters), stored[0]);
    await eventually(() => expect(seen).toEqual(['0 in 0']));
  });

  it('receive a replayed dead letter only in the pod that failed it, with queueGroup: false', async () => {
    const deadLetters = fresh('dead');
    const { subject, seen, start } = setUpPods({ deadLetter: { subject: deadLetters } });
    const stored: unknown[] = [];
    await startServiceApp(t.broker, {
      options: { service: fresh('reader'), clientId: fresh('reader') },
      controllers: [listenerFor(deadLetters, {}, (deadLetter: object) => void stored.push(deadLetter))],
    });
    let isFailing = true;
    const failing = await start(0, {}, () => {
      if (isFailing) throw new NonRetriableException('no price');
    });
    const { client } = await start(1);
    for (const n of [0, 1, 2, 3]) await client.emitAsync(subject, { n });
    await eventually(() => stored.length === 4 && seen.length === 4);
    isFailing = false;
    for (const deadLetter of stored.slice(0, 2)) await client.emitAsync(replaySubject(deadLetters), deadLetter);
    await eventually(() => seen.length === 6);
    await failing.close();
    for (const deadLetter of stored.slice(2)) await client.emitAsync(replaySubject(deadLetters), deadLetter);
    await start(0);
    await eventually(() => seen.length === 8);
    expect(seen.slice(4).toSorted()).toEqual(['0 in 0', '1 in 0', '2 in 0', '3 in 0']);
  });

  it('receive the replayed dead letter of a former clientId with queueGroup: false', async () => {
    const [service, subject, deadLetters] = [fresh('shop'), fresh('prices'), fresh('dead')];
    const [stored, seen]: [unknown[], unknown[]] = [[], []];
    const start = (handle: (event: string) => void) =>
      startServiceApp(t.broker, {
        options: { service, clientId: fresh('host') },
        controllers: [
          listenerFor(subject, { queueGroup: false, startAt: 'new', deadLetter: { subject: deadLetters } }, handle),
          listenerFor(deadLetters, {}, (deadLetter: object) => void stored.push(deadLetter)),
        ],
      });
    const before = await start(() => {
      throw new NonRetriableException('no price');
    });
    await before.client.emitAsync(subject, 'failed');
    await eventually(() => stored.length > 0);
    await before.close();
    const { client } = await start((event) => void seen.push(event));
    await client.emitAsync(replaySubject(deadLetters), stored[0]);
    await eventually(() => expect(seen).toEqual(['failed']));
  });

  it.each<[string, StanSubscriptionOptions]>([
    ['another such handler', { queueGroup: false, inbox: false }],
    ['a handler of the queue group with inbox', {}],
  ])('run a handler with queueGroup: false in a stable pod beside %s', async (_name, other) => {
    runInPod('shop-0');
    const subject = fresh('prices');
    const seen: string[] = [];
    const { client } = await startServiceApp(t.broker, {
      options: { service: fresh('shop'), store: new MemoryEventStore(), subscription: { inbox: { id: 'header' } } },
      controllers: [
        listenerFor(subject, { queueGroup: false }, () => void seen.push('first')),
        listenerFor(subject, other, () => void seen.push('second')),
      ],
    });
    await client.emitAsync(subject, 'new', { id: 'a' });
    await eventually(() => expect(seen.toSorted()).toEqual(['first', 'second']));
  });

  it.each(['shop-7d4b9c8f6d-x2k9p', `${'a'.repeat(58)}x2k9p`])(
    'leave no durable under the generated pod name %s, but keep that of a fixed client id',
    async (podName) => {
      runInPod(podName);
      const { service, start } = setUp({ queueGroup: false });
      const durables = async (options: Partial<StanServiceOptions>) =>
        (await start(options)).server.load().flatMap(({ durableName }) => durableName ?? []);
      expect(await durables({})).toEqual([]);
      expect(await durables({ clientId: fresh('shop') })).toContain(service);
    },
  );

  it('fail to start with a handler that has neither a durable nor a startAt', async () => {
    for (const handler of [{ durableName: false }, { queueGroup: false, durableName: false }] as const)
      await expect(setUp(handler).start()).rejects.toThrow(/"startAt" of Listener.handle must be set.*broadcast\(\)/);
    await setUp({ durableName: false, startAt: 'first' }).start();
  });

  it("with startAt: 'new', skip the history, but handle what their app has published before it subscribed", async () => {
    const [subject, seen] = [fresh('tickets'), []];
    await (await t.client()).emitAsync(subject, 'old');
    await t.pass(t.broker.hasVirtualClock ? 60_000 : 500);
    await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers: [listenerFor(subject, { startAt: 'new' }, (data) => void seen.push(data))],
      start: async (app) => {
        await app.listen(0, '127.0.0.1');
        // The start is a time relative to the request, so a slow request moves it.
        if (!t.broker.hasVirtualClock) await t.pass(500);
        await app.get(ClientStan).emitAsync(subject, 'own');
        await startService(app);
      },
    });
    await eventually(() => expect(seen).toEqual(['own']));
  });

  it('subscribe nothing with publishOnly, and are healthy', async () => {
    const { subject, seen, start } = setUp({});
    const web = await start({ publishOnly: true });
    await web.client.emitAsync(subject, 'one');
    expect(await web.health.check()).toEqual({ stan: { status: 'up', client: 'connected' } });
    expect([web.server.load(), seen]).toEqual([[], []]);
    await start({ publishOnly: false });
    await eventually(() => seen.length === 1);
  });

  it('can all publish from one pod', async () => {
    runInPod('shop-0');
    const { subject, seen, start } = setUp({});
    const service = await start();
    await service.client.emitAsync(subject, 'service');
    const script = await start({ publishOnly: true, publishTimeoutMs: 15_000 });
    await script.client.emitAsync(subject, 'script');
    await service.client.emitAsync(subject, 'service');
    await eventually(() => expect(seen).toEqual(['service', 'script', 'service']));
  });
});
