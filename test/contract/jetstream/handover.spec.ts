// @module-tag slow
import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

const job = { ...durableQueue('video'), concurrency: 1, ackWaitMs: 600_000 };

contract(
  'jobs that move between instances',
  (t) => {
    it.each([{}, { backoffMs: [600_000] }])(
      'workers with %j that start one after another share the unacked jobs of a stopped service',
      async (more) => {
        const subject = fresh('video');
        const options = { ...job, ...more, deadLetter: { subject: fresh('dead') } };
        const received: number[] = [];
        const neverAcks = listenerFor(
          subject,
          { ...options, ackMode: 'manual' },
          (id: number) => void received.push(id),
        );
        const stopped = await t.app({ controllers: [neverAcks], server: { drainTimeoutMs: 100 } });
        await emitAll(await t.client(), subject, [1, 2, 3]);
        await eventually(() => expect(received).toHaveLength(3));
        await stopped.close();

        const running: number[] = [];
        const mayEnd = latch();
        const worker = listenerFor(subject, options, async (id: number) => {
          running.push(id);
          await mayEnd.promise;
        });
        for (const expected of [[1], [1, 2], [1, 2, 3]]) {
          await t.app({ controllers: [worker] });
          await eventually(() => expect(running).toEqual(expected));
        }
        mayEnd.open();
      },
    );

    it('a worker with lanes shares its surplus although its own pull request is still open', async () => {
      const subject = fresh('video');
      const received: number[] = [];
      const neverAcks = listenerFor(subject, { ...job, ackMode: 'manual' }, (id: number) => void received.push(id));
      const stopped = await t.app({ controllers: [neverAcks], server: { drainTimeoutMs: 100 } });
      await emitAll(await t.client(), subject, upTo(12));
      await eventually(() => expect(received).toHaveLength(12));
      await stopped.close();

      const running = new Set<number>();
      const mayEnd = latch();
      const worker = listenerFor(
        subject,
        { ...job, concurrency: 3, lane: String, singleActive: false },
        async (id: number) => {
          running.add(id);
          await mayEnd.promise;
        },
      );
      for (const count of [3, 6]) {
        await t.app({ controllers: [worker] });
        // The pull request expires after 30 s.
        await eventually(() => expect(running.size).toBe(count), { timeoutMs: 20_000 });
      }
      mayEnd.open();
    });

    it('an instance does not retry a job that another one has taken over while it was disconnected', async () => {
      const subject = fresh('video');
      const runs: string[] = [];
      const [mayFail, mayEnd] = [latch(), latch()];
      const proxy = await startTcpProxy(() => t.broker.port);
      const failing = listenerFor(subject, job, async (id: number) => {
        runs.push(`first ${id}`);
        await mayFail.promise;
        if (id === 1) throw new RetryLaterException(1);
      });
      const working = listenerFor(subject, job, async (id: number) => {
        runs.push(`second ${id}`);
        await mayEnd.promise;
      });
      const { server } = await t.app({ controllers: [failing], server: { servers: proxy.url } });
      const statuses: string[] = [];
      server.status.subscribe((status) => statuses.push(status));
      const client = await t.client();
      await client.emitAsync(subject, 1);
      await eventually(() => expect(runs).toHaveLength(1));
      proxy.refuse();
      await eventually(() => expect(statuses.at(-1)).toBe('reconnecting'));
      await t.app({ controllers: [working] });
      await eventually(() => expect(runs).toHaveLength(2));
      proxy.restore();
      await eventually(() => expect(statuses.at(-1)).toBe('connected'));

      mayFail.open();
      await quietFor(200);
      await client.emitAsync(subject, 2);
      await eventually(() => expect(runs).toContain('first 2'));
      mayEnd.open();
      expect(runs).toEqual(['first 1', 'second 1', 'first 2']);
    });
  },
  { clock: 'real', needs: ['nack'] },
);
