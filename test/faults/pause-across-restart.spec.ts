import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

const durable = { ...durableQueue('mail'), startAt: 'new' };

contract(
  'a handler that is paused while the broker restarts empty',
  (t) => {
    it('handles the events published since, with and without a durable or a queue group', async () => {
      const handlers = [durable, { ...durable, startAt: 'lastReceived' }, { queueGroup: 'mail' }, {}].map(
        createHandler,
      );
      const { server } = await start(handlers);
      await publish(handlers, [1, 2]);
      await eventually(() => handlers.every(({ seen }) => seen.length === 2));
      for (const { subject } of handlers) await server.pause({ subject });

      await restart(server);
      await publish(handlers, [3, 4, 5]);
      for (const { subject } of handlers) await server.resume({ subject });
      await eventually(() => expect(handlers.map(({ seen }) => seen)).toEqual(handlers.map(() => [1, 2, 3, 4, 5])));
    });

    it('handles them on STAN if its instance has started during the pause', async ({ skip }) => {
      skip(t.broker.driver !== undefined, 'JetStream has no sessions');
      const handler = createHandler(durable);
      const { subject, seen } = handler;
      const control = fresh('control');
      const first = await start([handler], { control });
      await first.server.pause({ subject });
      await first.close();
      const { server } = await start([handler], { control });

      await restart(server);
      await publish([handler], [1, 2]);
      await server.resume({ subject });
      await eventually(() => expect(seen).toEqual([1, 2]));
    });

    function start(handlers, options = {}) {
      const server = { pingIntervalMs: 1_000, reconnect: { maxDelayMs: 500 }, ...options };
      return t.app({ controllers: handlers.map(({ controller }) => controller), server });
    }

    async function publish(handlers, ids: number[]) {
      const client = await t.client();
      for (const { subject } of handlers) await emitAll(client, subject, ids);
      await client.close();
    }

    async function restart(server) {
      let isBack = false;
      server.on(t.broker.driver === undefined ? 'sessionRestored' : 'transportRestored', () => (isBack = true));
      await t.broker.restart({ state: 'lost' });
      await eventually(() => isBack, { timeoutMs: 20_000 });
    }
  },
  { clock: 'real' },
);

function createHandler(options: object) {
  const subject = fresh('orders');
  const seen: number[] = [];
  return { subject, seen, controller: listenerFor(subject, options, (id: number) => void seen.push(id)) };
}
