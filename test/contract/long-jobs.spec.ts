import { once } from 'node:events';
import { durableQueue } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually, quietFor } from '../support/wait.js';

// The embedded brokers are covered on the clock of the test harness.
contract(
  'a job with timeoutMs',
  (t) => {
    it('runs once beyond its ack wait, and starts over in the next instance after a shutdown', async () => {
      const [subject, service] = [fresh('export'), fresh('exports')];
      const runs: string[] = [];
      const start = (name: string, work: (signal: AbortSignal) => unknown) => {
        const handle = (_data, { signal }: StanContext) => (runs.push(name), work(signal));
        return t.app({
          controllers: [listenerFor(subject, { timeoutMs: 600_000, ackWaitMs: 2_000 }, handle)],
          server: { subscription: durableQueue(service), drainTimeoutMs: 1 },
        });
      };
      const old = await start('old', (signal) => once(signal, 'abort'));
      await (await t.client()).emitAsync(subject, {});
      await eventually(() => runs.length === 1);
      let redeliveryCount = 0;
      old.server.on('deliverySkipped', () => (redeliveryCount += 1));
      await start('new', () => undefined);
      await quietFor(2_500);
      expect([runs, redeliveryCount]).toEqual([['old'], 0]);
      await old.close();
      await eventually(() => runs.length === 2);
      expect([runs, old.log.filter(({ level }) => level === 'error')]).toEqual([['old', 'new'], []]);
    });
  },
  { withoutEmbedded: true },
);
