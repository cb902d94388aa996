import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

contract(
  'a pause while the server is frozen',
  (t) => {
    it('leaves no member behind that takes events after the resume', async () => {
      const subject = fresh('orders');
      const seen = new Set<number>();
      const listener = listenerFor(subject, { ...durableQueue('orders'), ackWaitMs: 600_000 }, (id) => seen.add(id));
      const { server } = await t.app({ controllers: [listener], server: { pingIntervalMs: 1_000, maxPingsOut: 60 } });
      let isConnected = true;
      server.status.subscribe((status) => (isConnected = status === 'connected'));

      await t.broker.freeze();
      await eventually(() => !isConnected);
      await server.pause({ subject });
      t.broker.thaw();
      await eventually(() => isConnected);
      await server.resume({ subject });

      await emitAll(await t.client(), subject, upTo(20));
      await eventually(() => expect(seen.size).toBe(20));
    });
  },
  { needs: ['sessions'], clock: 'real' },
);
