// @module-tag slow
import { NonRetriableException, replaySubject } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import type { JetStreamOptions } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runInPod } from '../../support/pod.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

contract('queueGroup: false alone in pods with stable names', (t) => {
  function setUp() {
    const [service, subject] = [fresh('shop'), fresh('prices')];
    const seen: string[] = [];
    const start = (pod: number, options: JetStreamOptions, handle?: () => void) => {
      runInPod(`${service}-${pod}`);
      const listener = listenerFor(subject, { queueGroup: false }, (event: string) => {
        handle?.();
        seen.push(`${event} in ${pod}`);
      });
      return startServiceApp(t.broker, { options: { service, driver: jetstream(options) }, controllers: [listener] });
    };
    return { service, subject, seen, start };
  }

  it("is a broadcast if consumers: 'require' finds no consumer", async () => {
    const { subject, seen, start } = setUp();
    const { client, health, log } = await start(0, { consumers: 'require' });
    await client.emitAsync(subject, 'new');
    await eventually(() => expect(seen).toEqual(['new in 0']));
    expect(await health.check()).toMatchObject({ stan: { status: 'up' } });
    expect(JSON.stringify(log)).toContain('runs as a broadcast instead');
  });

  it.each<[string, JetStreamOptions]>([
    ["consumers: 'require'", { consumers: 'require' }],
    ['a consumerName for each pod', { consumerName: ({ clientId, queueGroup }) => queueGroup ?? clientId }],
    ['one consumerName for all pods', { consumerName: ({ queueGroup }) => queueGroup ?? 'worker' }],
  ])('resumes its existing consumer with %s', async (_name, options) => {
    const { subject, seen, start } = setUp();
    await (await start(0, { ...options, consumers: 'create' })).close();
    await (await t.client()).emitAsync(subject, 'missed');
    await start(0, options);
    await eventually(() => expect(seen).toEqual(['missed in 0']));
  });

  it('gives each pod every event if consumerName ignores the client id', async () => {
    const { subject, seen, start } = setUp();
    const options: JetStreamOptions = { consumerName: ({ durableName = '' }) => durableName };
    await start(0, options);
    const { client } = await start(1, options);
    await client.emitAsync(subject, 'new');
    await eventually(() => expect(seen.toSorted()).toEqual(['new in 0', 'new in 1']));
  });

  it("gives each handler every event if consumerName returns the name of the queue group's consumer", async () => {
    const { service, subject, seen } = setUp();
    runInPod(`${service}-0`);
    const { client } = await startServiceApp(t.broker, {
      options: { service, driver: jetstream({ consumerName: () => 'worker' }) },
      controllers: [
        listenerFor(subject, { queueGroup: false }, (event: string) => void seen.push(`${event} in pod`)),
        listenerFor(subject, {}, (event: string) => void seen.push(`${event} in group`)),
      ],
    });
    await client.emitAsync(subject, 'new');
    await eventually(() => expect(seen.toSorted()).toEqual(['new in group', 'new in pod']));
  });

  it('gives the pod its replays if consumerName returns one name for both replay consumers of a first start', async () => {
    const { service, subject, seen, start } = setUp();
    const stored: unknown[] = [];
    let isFailing = true;
    const { client } = await start(0, { consumerName: () => 'worker' }, () => {
      if (isFailing) throw new NonRetriableException('no price');
    });
    await startServiceApp(t.broker, {
      options: { service: fresh('reader'), clientId: fresh('reader') },
      controllers: [listenerFor(`${service}:dead`, {}, (deadLetter: object) => void stored.push(deadLetter))],
    });
    for (const event of ['a', 'b', 'c', 'd']) await client.emitAsync(subject, event);
    await eventually(() => stored.length === 4);
    isFailing = false;
    for (const deadLetter of stored) await client.emitAsync(replaySubject(`${service}:dead`), deadLetter);
    await eventually(() => expect(seen.toSorted()).toEqual(['a in 0', 'b in 0', 'c in 0', 'd in 0']));
  });

  it("gives the pod its replays if consumerName returns the name of the service's replay consumer", async () => {
    const { service, subject, seen, start } = setUp();
    const stored: unknown[] = [];
    // Creates the replay consumer of the service's queue group.
    const options: JetStreamOptions = { consumerName: () => 'worker' };
    const other = await startServiceApp(t.broker, {
      options: { service, clientId: fresh('other'), driver: jetstream(options) },
      controllers: [
        listenerFor(fresh('orders'), {}, () => undefined),
        listenerFor(`${service}:dead`, {}, (deadLetter: object) => void stored.push(deadLetter)),
      ],
    });
    let isFailing = true;
    const { client } = await start(0, options, () => {
      if (isFailing) throw new NonRetriableException('no price');
    });
    for (const event of ['a', 'b', 'c', 'd']) await client.emitAsync(subject, event);
    await eventually(() => stored.length === 4);
    await other.close();
    isFailing = false;
    for (const deadLetter of stored) await client.emitAsync(replaySubject(`${service}:dead`), deadLetter);
    await eventually(() => expect(seen.toSorted()).toEqual(['a in 0', 'b in 0', 'c in 0', 'd in 0']));
  });
});
