import { once } from 'node:events';
import type { StanContext } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { listenerFor } from '../../support/contract.js';
import { startFakeApp } from '../../support/fake-app.js';
import { settled } from '../../support/fake-clock.js';
import { eventually, latch } from '../../support/wait.js';

async function start(handle, options = {}, server = {}) {
  const app = await startFakeApp({ controllers: [listenerFor('placed', options, handle)], server });
  const subscription = app.driver.subscriptionOf('placed');
  const deliver = (id: number) => subscription.deliver({ data: String(id) });
  return { ...app, subscription, deliver };
}

const ack = (_id, context: StanContext) => context.ack();
const problem = expect.stringMatching(/^Listener.handle takes no more events.*set ackMode: 'manual'/);

describe('context.ack() without an ackMode', () => {
  it('acks its event, but neither a running event that returns without it, nor a waiting one', async () => {
    const [mayAck, mayReturn, runs] = [latch(), latch(), []];
    const handle = async (id: number, context: StanContext) => {
      runs.push(id);
      await (id === 1 ? mayAck.promise.then(() => context.ack()) : mayReturn.promise);
    };
    const { server, subscription, deliver } = await start(handle, { concurrency: 2 });
    const messages = [1, 2, 3].map(deliver);
    mayAck.open();
    await eventually(() => expect(server.problems()).toEqual([problem]));
    mayReturn.open();
    await eventually(() => subscription.closed);
    expect([runs, messages.map(({ acks }) => acks)]).toEqual([
      [1, 2],
      [1, 0, 0],
    ]);
  });

  it('stops the handler even after the transport has acked the event, and a resume does not restart it', async () => {
    const contexts: StanContext[] = [];
    const { server, driver, deliver } = await start((_id, context) => void contexts.push(context));
    const message = deliver(1);
    await eventually(() => message.acks === 1);
    contexts[0].ack();
    await server.pause({ subject: 'placed' });
    await server.resume({ subject: 'placed' });
    expect(server.problems()).toEqual([problem]);
    expect(driver.subscriptions.filter(({ closed }) => !closed)).toEqual([]);
  });

  it('is accepted after a timeout, when it decides the outcome', async () => {
    const ackOnAbort = (_id, context: StanContext) => once(context.signal, 'abort').then(() => context.ack());
    const { server, deliver } = await start(ackOnAbort, { timeoutMs: 1 });
    const message = deliver(1);
    await eventually(() => message.acks === 1);
    expect(server.problems()).toEqual([]);
  });

  it.each([{ inbox: { id: 'delivery' } }, { version: { stream: 'order', key: String, version: () => 0 } }])(
    'does nothing with %j, so that a later failure keeps the event',
    async (options) => {
      const failed = latch();
      const handle = (id: number, context: StanContext) => {
        context.ack();
        if (id === 1) throw new Error('a later step failed');
      };
      const { server, deliver } = await start(handle, options, { store: new MemoryEventStore() });
      server.on('handlerError', () => failed.open());
      const first = deliver(1);
      await failed.wait();
      const second = deliver(2);
      await eventually(() => second.acks === 1);
      expect([first.acks, server.problems()]).toEqual([0, []]);
    },
  );
});

it.each(['afterHandler', 'manual', 'onDelivery'])('context.ack() is accepted with the ackMode %s', async (ackMode) => {
  for (const settings of [[{ ackMode }], [{}, { subscription: { ackMode } }]]) {
    const { server, subscription, deliver } = await start(ack, ...settings);
    deliver(1);
    await settled();
    expect([server.problems(), subscription.closed]).toEqual([[], false]);
  }
});
