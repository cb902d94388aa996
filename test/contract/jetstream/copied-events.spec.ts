import { connect, headers } from '@nats-io/transport-node';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';

contract(
  "inbox: { id: 'delivery' } after a migration",
  (t) => {
    it('skips a copied event that was applied on STAN, and records the STAN id of any other', async () => {
      const [subject, store, applied] = [fresh('paid'), new MemoryEventStore(), [] as number[]];
      const stanTimeNs = 1_700_000_000_123_456_768;
      const record = (sequence: number) =>
        store.transaction((tx) => store.recordInbox(tx, 'orders', `${subject}/${sequence}@${BigInt(stanTimeNs)}`, 0));
      await record(1);
      const options = { inbox: { id: 'delivery', consumer: 'orders' }, concurrency: 1 } as const;
      const { server } = await t.app({
        controllers: [listenerFor(subject, options, (number: number) => void applied.push(number))],
        server: { store },
      });
      let handled = 0;
      server.on('handled', () => (handled += 1));
      const copier = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => copier.close());
      const copied = headers();
      copied.set('Stan-Timestamp', String(stanTimeNs));
      for (const number of [1, 2]) await copier.request(subject, String(number), { headers: copied });

      await eventually(() => handled > 0);
      expect([applied, await record(2)]).toEqual([[2], false]);
    });
  },
  { clock: 'real', needs: ['nack'], hasOwnStreams: true },
);
