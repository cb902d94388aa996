import { durableQueue } from 'nestjs-stan';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually, latch } from '../support/wait.js';

contract('a busy handler that acks on arrival', (t) => {
  /** Starts an app that has acked the events 0 to 3. Their runs last until `mayEnd` opens. */
  async function startBusyApp(options: StanSubscriptionOptions) {
    const subject = fresh('mails');
    const handled: number[] = [];
    const mayEnd = latch();
    const start = (handle: (id: number) => unknown) =>
      t.app({ controllers: [listenerFor(subject, { concurrency: 2, maxInFlight: 16, ...options }, handle)] });
    const { server } = await start((id) => mayEnd.promise.then(() => handled.push(id)));
    const client = await t.client();
    await emitAll(client, subject, upTo(4));
    await eventually(() => server.load()[0].running + server.load()[0].waiting === 4);
    return { subject, server, handled, mayEnd, start, emit: (ids: number[]) => emitAll(client, subject, ids) };
  }

  it.each([
    ['onArrival in a durable group', { ackMode: 'onArrival', ...durableQueue('mails') }],
    ['onArrival and concurrency 1', { ackMode: 'onArrival', ...durableQueue('mails'), concurrency: 1 }],
    ['onArrival and only a durable', { ackMode: 'onArrival', durableName: 'mails' }],
    ['onDelivery and only a group', { ackMode: 'onDelivery', queueGroup: 'mails' }],
    ['onDelivery alone', { ackMode: 'onDelivery' }],
  ] as const)('with %s, runs its acked events during a pause, and later events after it', async (_, options) => {
    const { subject, server, handled, mayEnd, emit } = await startBusyApp(options);
    const paused = server.pause({ subject });
    await emit([4, 5]);
    await t.pass(100);
    expect(server.subscriptions()).toMatchObject([{ state: 'pausing' }]);
    mayEnd.open();
    await paused;
    expect(handled).toEqual(upTo(4));
    await server.resume({ subject });
    await t.eventually(() => expect(handled.toSorted()).toEqual(upTo(6)));
  });

  it.each([
    ['onArrival in a durable group', { ackMode: 'onArrival', ...durableQueue('mails') }],
    ['onDelivery and only a group', { ackMode: 'onDelivery', queueGroup: 'mails' }],
  ] as const)('with %s, drains its acked events, and leaves later events to another instance', async (_, options) => {
    const { server, handled, mayEnd, start, emit } = await startBusyApp(options);
    const handledByNext: number[] = [];
    await start((id) => handledByNext.push(id));
    const closed = server.close();
    await emit([4, 5, 6, 7]);
    await t.eventually(() => handledByNext.length === 4 || server.load()[0].waiting > 2);
    mayEnd.open();
    await closed;
    expect([handled, handledByNext.toSorted()]).toEqual([upTo(4), [4, 5, 6, 7]]);
  });

  it.each([
    ['a durable group', { ackMode: 'onArrival', ...durableQueue('mails') }],
    ['no durable', { ackMode: 'onDelivery' }],
  ] as const)('with %s, resumes while the runs from before the pause continue', async (_, options) => {
    const { subject, server, handled, mayEnd, emit } = await startBusyApp({ ...options, concurrency: 8 });
    const paused = server.pause({ subject });
    await emit([4]);
    await t.pass(100);
    await Promise.all([paused, server.resume({ subject })]);
    await t.eventually(() => expect(server.load()[0].running).toBe(5));
    mayEnd.open();
    await t.eventually(() => expect(handled.toSorted()).toEqual(upTo(5)));
  });

  it('without a queue group, takes no further events during a drain', async () => {
    const { server, handled, mayEnd, emit } = await startBusyApp({ ackMode: 'onArrival', durableName: 'mails' });
    const closed = server.close();
    await emit([4, 5]);
    await t.pass(100);
    mayEnd.open();
    await closed;
    expect(handled).toEqual(upTo(4));
  });
});
