import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { Controller } from '@nestjs/common';
import { NonRetriableException, StanCron } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor, upTo } from '../../support/contract.js';
import { call, startDashboardCommand } from '../../support/dashboard.js';
import { findRealServer } from '../../support/real-server.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';
import { startInfraCluster } from './jetstream-cluster.js';

const patiently = { timeoutMs: 90_000, intervalMs: 100 };

describe.skipIf(!findRealServer('jetstream'))('three servers with the configuration of infra/', () => {
  it(
    'keep backoff, a rate limit, cron, delayed events and the dashboard working while each is down in turn',
    { timeout: 600_000 },
    async () => {
      const { pods, url } = await startInfraCluster();
      const seen = {
        failed: new Set(),
        retried: new Set(),
        limited: new Set(),
        delayed: new Set(),
        paid: new Set(),
        jobs: 0,
      };
      @Controller()
      class Jobs {
        @StanCron('tick', '* * * * * *')
        run() {
          seen.jobs += 1;
        }
      }
      const failOnce = (id: string) => {
        if (seen.failed.has(id)) return void seen.retried.add(id);
        seen.failed.add(id);
        throw new Error('the partner is down');
      };
      const pay = (id: string) => {
        if (!id.endsWith('fixed')) throw new NonRetriableException('the card is declined');
        seen.paid.add(id);
      };
      const controllers = [
        listenerFor('payment', {}, pay),
        Jobs,
        listenerFor('hook', { retry: false, backoffMs: [1_000, 1_000] }, failOnce),
        listenerFor('sms', { rateLimit: { perSecond: 10 } }, (id) => void seen.limited.add(id)),
        listenerFor('reminder', {}, (id) => void seen.delayed.add(id)),
      ];
      const start = (driver) =>
        startServiceApp({ url, clusterId: 'none', driver }, { options: { service: 'shop' }, controllers });

      // The streams begin with one replica, as in a team's first deploy.
      const first = await start(jetstream());
      await first.client.emitAsync('reminder', 'in a month', { id: 'month', delayMs: 30 * 86_400_000 });
      // nats-server 2.15.2 may never connect a source if its stream gains replicas within 200 ms of the source's creation.
      await first.client.emitAsync('reminder', 'first', { delayMs: 100 });
      await eventually(() => expect(seen.delayed).toContain('first'), patiently);
      await first.close();
      const { client, server, log } = await start(jetstream({ stream: { replicas: 3 }, existing: 'update' }));
      const nats = await connect({ servers: url.split(','), maxReconnectAttempts: -1 });
      cleanUpAfterTest(() => nats.close());
      const { streams, consumers } = await jetstreamManager(nats);
      await eventually(async () => {
        const listed = await streams.list().next();
        const countCurrent = ({ cluster }) => cluster.replicas?.filter(({ current }) => current).length;
        expect(listed.map(countCurrent)).toEqual(Array(11).fill(2));
        // The server adds the replicas of a consumer after those of its stream.
        for (const { config } of listed)
          for await (const consumer of consumers.list(config.name))
            if (consumer.config.durable_name !== undefined && consumer.config.inactive_threshold === undefined)
              expect(countCurrent(consumer), consumer.name).toBe(2);
      }, patiently);
      expect(log.filter(({ text }) => text.includes('nats stream edit'))).toEqual([]);

      const dashboard = await startDashboardCommand({ url, clusterId: 'none', monitoringUrl: '' }, [
        '--driver',
        'jetstream',
        '--allow-writes',
      ]);
      const repair = async (id: string) => {
        await client.emitAsync('payment', id);
        await eventually(async () => {
          const [entry] = (await call(dashboard, 'api/dead-letters?service=shop')).body.items ?? [];
          const body = { service: 'shop', sequences: [entry?.sequence], payload: `"${id} fixed"` };
          if (entry !== undefined) await call(dashboard, 'api/dead-letters/replay', { body });
          expect(seen.paid).toContain(`${id} fixed`);
          const { unavailable, subscriptions } = (await call(dashboard, 'api/overview')).body;
          expect([unavailable, subscriptions.map(({ subject }) => subject)]).toEqual([
            [],
            expect.arrayContaining(['payment']),
          ]);
        }, patiently);
      };

      for (const [round, pod] of pods.entries()) {
        await client.emitAsync('reminder', `before ${round}`, { delayMs: 3_000 });
        // The first server crashes, and the others are evicted.
        if (round === 0) await pod.server.kill();
        else expect(await pod.evict()).toBe(true);
        const [ids, jobs] = [upTo(5).map((index) => `${round}.${index}`), seen.jobs];
        await Promise.all(
          ids.flatMap((id) => [
            client.emitAsync('hook', id),
            client.emitAsync('sms', id),
            client.emitAsync('reminder', id, { delayMs: 1_000 }),
          ]),
        );
        await eventually(() => {
          for (const handled of [seen.retried, seen.limited, seen.delayed])
            expect([...handled]).toEqual(expect.arrayContaining(ids));
          expect(seen.delayed).toContain(`before ${round}`);
          expect(seen.jobs).toBeGreaterThan(jobs + 2);
        }, patiently);
        await repair(`payment ${round}`);
        await pod.server.start();
        await pod.untilReady();
      }
      expect(await client.cancel('reminder', 'month')).toBe(true);
      await eventually(() => expect(server.problems()).toEqual([]), patiently);
    },
  );
});
