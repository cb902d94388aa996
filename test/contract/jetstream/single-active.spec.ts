// With `singleActive`, a deferred event blocks only its own lane, whichever instance is active.
import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerMinor } from '../../support/real-server.js';

contract(
  'a deferred event with singleActive',
  (t) => {
    const group = async () => {
      const subject = fresh('changed');
      const options = {
        ...durableQueue(fresh('orders')),
        startAt: 'first',
        singleActive: true,
        ackWaitMs: 2_000,
      } as const;
      const ended: number[] = [];
      const deferredIds: number[] = [];
      const start = (delayMs: number) => {
        const handle = (id: number) => {
          if (id > 0 || deferredIds.length > 0) return void ended.push(id);
          deferredIds.push(id);
          throw new RetryLaterException(delayMs);
        };
        return t.app({
          controllers: [listenerFor(subject, { ...options, lane: (id: number) => String(id % 2) }, handle)],
        });
      };
      await emitAll(await t.client(), subject, upTo(6));
      return { subject, start, ended };
    };

    it.skipIf(natsServerMinor() < 11)('is redelivered when due, before the next event of its lane', async () => {
      const { start, ended } = await group();
      await start(3_000);
      await t.eventually(() => expect(ended).toEqual([1, 3, 5]));
      await t.eventually(() => expect(ended).toEqual([1, 3, 5, 0, 2, 4]));
    });

    it.skipIf(natsServerMinor() < 11)(
      'goes to the next active instance immediately, which would otherwise be blocked',
      async () => {
        const { start, ended } = await group();
        const reader = await start(600_000);
        await t.eventually(() => expect(ended).toEqual([1, 3, 5]));
        await reader.close();
        await start(0);
        await t.eventually(() => expect(ended).toEqual([1, 3, 5, 0, 2, 4]));
      },
    );
  },
  { needs: ['nack'] },
);
