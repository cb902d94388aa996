// @module-tag slow
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

contract(
  'a paused queue group without a durable',
  (t) => {
    it('handles the waiting events of a member although a member that is further ahead resumes first', async () => {
      const subject = fresh('orders');
      const seen = new Set<number>();
      let finish = () => {};
      const finished = new Promise<void>((resolve) => (finish = resolve));
      const start = async (work: () => Promise<void>) => {
        const options = { queueGroup: 'mail', concurrency: 1, maxInFlight: 3 };
        const controllers = [listenerFor(subject, options, (id: number) => work().then(() => seen.add(id)))];
        // Separate control channels let the test choose the order of the members.
        return (await t.app({ controllers, server: { control: fresh('control') } })).server;
      };
      const client = await t.client();
      const slow = await start(() => finished);
      // The rule must also hold for a member that has been paused before.
      await slow.pause({ subject });
      await slow.resume({ subject });
      await emitAll(client, subject, [1, 2, 3]);
      await eventually(() => slow.load()[0].waiting === 2);
      const fast = await start(() => Promise.resolve());
      await emitAll(client, subject, [4]);
      await eventually(() => seen.has(4));

      await fast.pause({ subject });
      const pausing = slow.pause({ subject });
      await eventually(() => slow.subscriptions()[0].state === 'pausing');
      finish();
      await pausing;
      await fast.resume({ subject });
      await slow.resume({ subject });
      await eventually(() => expect(seen).toEqual(new Set([1, 2, 3, 4])));
    });

    it("with startAt 'first', rereads its history if all members restart during the pause", async () => {
      const subject = fresh('orders');
      const seen: number[] = [];
      const controllers = [listenerFor(subject, { queueGroup: 'mail', startAt: 'first' }, (id) => void seen.push(id))];
      const start = () => t.app({ controllers, server: { control: fresh('control') } });
      const members = [await start(), await start()];
      await emitAll(await t.client(), subject, [1, 2]);
      await eventually(() => seen.length === 2);

      for (const { server } of members) await server.pause({ subject });
      for (const member of members) await member.close();
      await start();
      await eventually(() => expect(seen.slice(2)).toEqual([1, 2]));
    });
  },
  { clock: 'real' },
);
