import { Controller } from '@nestjs/common';
import { durableQueue, StanCron } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually } from '../support/wait.js';
import { watchConnection } from './watch.js';

contract(
  'recurring events on a slow server',
  (t) => {
    it('keep the session of an instance that does not publish them', async () => {
      @Controller()
      class Jobs {
        @StanCron(fresh('jobs'), '* * * * * *')
        run(): void {}
      }
      // Another instance has always recorded the due time first.
      let dueCount = 0;
      const store = Object.assign(new MemoryEventStore(), { recordInbox: async () => ((dueCount += 1), false) });
      const proxy = await startTcpProxy(() => t.broker.port);
      const { server } = await t.app({
        controllers: [Jobs],
        server: { servers: proxy.url, store, subscription: durableQueue(fresh('billing')), pingIntervalMs: 60_000 },
      });
      // The reads of the start have ended by then.
      await eventually(() => dueCount >= 5, { timeoutMs: 30_000 });
      const watch = watchConnection(server);
      proxy.delay(2_500, 'toServer');
      dueCount = 0;
      await eventually(() => dueCount >= 5 || watch.count('sessionLost') > 0, { timeoutMs: 30_000 });
      proxy.restore();
      expect([watch.changes, server.problems()]).toEqual([[], []]);
    });
  },
  { needs: ['stanWire'] },
);
