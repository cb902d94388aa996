import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { expect, it, onTestFinished } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually, latch } from '../../support/wait.js';

contract('a backlog in a JetStream queue group', (t) => {
  async function startWorkers(options: object) {
    const [subject, service] = [fresh('jobs'), fresh('workers')];
    const finished = latch();
    const started: number[] = [];
    const handle = (id: number) => (started.push(id), finished.promise);
    const controllers = [listenerFor(subject, { ...durableQueue(service), concurrency: 1, ...options }, handle)];
    await emitAll(await t.client(), subject, upTo(12));
    const first = await t.app({ controllers });
    await eventually(() => started.length === 1);
    await t.app({ controllers });
    onTestFinished(() => finished.open());
    return { first, started, finished };
  }

  it('is shared with an instance that is added while long jobs run', async () => {
    const { first, started, finished } = await startWorkers({});
    await eventually(() => started.length === 2);
    expect(first.server.load()).toMatchObject([{ running: 1, waiting: 0 }]);
    finished.open();
    await eventually(() => started.length === 12);
    expect(started.toSorted((one, other) => one - other)).toEqual(upTo(12));
  });

  it('is fetched up to an explicit maxInFlight', async () => {
    const { first } = await startWorkers({ maxInFlight: 8 });
    expect(await eventually(() => first.server.load().find(({ waiting }) => waiting === 7))).toBeDefined();
  });

  it('gets past events that are deferred briefly, which cost no delivery', async () => {
    const subject = fresh('sync');
    const redeliveries: number[] = [];
    let isThrottled = true;
    const handle = (id: number, context) => {
      if (id === 9) isThrottled = false;
      if (isThrottled) throw new RetryLaterException(50);
      redeliveries.push(context.getRedeliveryCount());
    };
    await t.app({ controllers: [listenerFor(subject, { ...durableQueue(fresh('crm')), maxInFlight: 2 }, handle)] });
    await emitAll(await t.client(), subject, upTo(10));
    await t.eventually(() => redeliveries.length === 10);
    expect(redeliveries).toEqual(Array(10).fill(0));
  });
});
