// @module-tag slow
import type { DeadLetter, StanSubscriptionOptions } from 'nestjs-stan';
import { StanHealthIndicator, durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';

contract(
  'sparesOutages',
  (t) => {
    it('dead-letters no event during an outage, regardless of maxDeliveries, and reports it in health', async () => {
      const { subject, deadLetters, start } = setUp();
      let isDown = true;
      const handled: number[] = [];
      const { server } = await start((id) => {
        if (isDown) throw new Error('the database is down');
        handled.push(id);
      });
      await emitAll(await t.client(), subject, upTo(40));
      const health = new StanHealthIndicator({ server });
      await t.pass(4_000);
      await t.eventually(async () =>
        expect(server.problems()[0]).toMatch(/has been stalled.*last error: Error: the database is down/),
      );
      expect((await health.check()).stan.problems).toEqual([`stall in Listener.handle on "${subject}"`]);
      isDown = false;
      await t.eventually(() => handled.length === 40, { timeoutMs: 15_000 });
      expect(handled.toSorted((a, b) => a - b)).toEqual(upTo(40));
      expect(deadLetters).toEqual([]);
      await t.eventually(async () => (await health.check()).stan.status === 'up');
    });

    it('handles good events queued behind more than maxInFlight bad ones, and dead-letters the bad ones', async () => {
      const { subject, deadLetters, start } = setUp();
      const handled: number[] = [];
      await start((id) => {
        if (id < 30) throw new Error('a bad event');
        handled.push(id);
      });
      const client = await t.client();
      await emitAll(client, subject, upTo(35));
      await t.eventually(() => handled.length === 5, { timeoutMs: 15_000 });
      let next = 35;
      await t.eventually(
        async () => {
          await client.emitAsync(subject, next++);
          return deadLetters.length === 30;
        },
        { timeoutMs: 20_000 },
      );
      expect(deadLetters.toSorted((a, b) => a - b)).toEqual(upTo(30));
    });

    it('does not dead-letter a lone event whose error isOutage recognizes', async () => {
      const { subject, deadLetters, start } = setUp({ maxDeliveries: 1, isOutage: ({ code }) => code === 'ERP_DOWN' });
      let runs = 0;
      await start(() => {
        if ((runs += 1) === 1) throw Object.assign(new Error('failed'), { code: 'ERP_DOWN' });
      });
      await emitAll(await t.client(), subject, [1]);
      await t.eventually(() => runs === 2 || deadLetters.length > 0);
      expect(deadLetters).toEqual([]);
    });

    /** A handler with 8 slots and a one-second ack wait, and the events that it has dead-lettered. */
    function setUp(overrides: StanSubscriptionOptions = {}) {
      const subject = fresh('tickets');
      const dead = fresh('dead');
      const deadLetters: number[] = [];
      const options: StanSubscriptionOptions = {
        ...durableQueue(fresh('orders')),
        ackWaitMs: 1_000,
        maxInFlight: 8,
        maxDeliveries: 3,
        sparesOutages: true,
        deadLetter: { subject: dead },
        ...overrides,
      };
      const start = (handle: (id: number) => void) =>
        t.app({
          controllers: [
            listenerFor(subject, options, handle),
            listenerFor(dead, { startAt: 'first' }, (deadLetter: DeadLetter) => {
              deadLetters.push(Number(deadLetter.payload.data));
            }),
          ],
        });
      return { subject, deadLetters, start };
    }
    // The app's failure memory has its own clock, which a virtual clock can lag behind.
  },
  { clock: 'real' },
);
