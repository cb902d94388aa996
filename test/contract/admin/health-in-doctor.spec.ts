// @module-tag slow
import type { StanServiceOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { RetryLaterException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { Instances } from '../../../lib/admin/shared/instances.js';
import { Session } from '../../../lib/admin/shared/session.js';
import { resolveConnectionOptions } from '../../../lib/core/options/resolve-server.js';
import { stanOptionNames } from '../../../lib/drivers/stan/stan-option-names.js';
import { cleanUpAfterTest, showWhenTestFails } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch } from '../../support/wait.js';

const patiently = { timeoutMs: 60_000 };

contract(
  'doctor and health',
  (t) => {
    async function start(
      name: string,
      handler: StanSubscriptionOptions,
      handle: (id: number) => unknown,
      more: Partial<StanServiceOptions> = {},
    ) {
      const [service, subject] = [fresh(name), fresh(name)];
      const controllers = [listenerFor(subject, { ackWaitMs: 1_000, ...handler }, handle)];
      const options = { service, drainTimeoutMs: 100, ...more };
      return { service, subject, ...(await startServiceApp(t.broker, { options, controllers })) };
    }

    async function readFindings(): Promise<{ service?: string; severity: string; rule: string; finding: string }[]> {
      return JSON.parse((await runCommand(t.broker, 'doctor', '--json')).out);
    }

    describe('reports exactly one finding', () => {
      type Service = Awaited<ReturnType<typeof start>>;
      const mayEnd = latch();
      const succeed = () => undefined;
      const fail = () => Promise.reject(new Error('the partner is down'));
      const defer = () => Promise.reject(new RetryLaterException(3_600_000));
      const version = { stream: 'order', key: () => 'a', version: (id: number) => id + 5, waitMs: 0, gapWarnMs: 1 };
      const withBrokenOutbox = () => {
        const store = new MemoryEventStore();
        const openOutbox = store.openOutbox.bind(store);
        store.openOutbox = (...args) => Object.assign(openOutbox(...args), { round: fail, stats: fail });
        return { store, outbox: true };
      };
      const stalled = { severity: 'error', rule: 'stalled' };
      const unhealthy = { severity: 'warning', rule: 'unhealthy' };
      const brokenOutbox = { ...unhealthy, finding: expect.stringMatching(/outbox cannot use its database/) };
      const cases: [condition: string, startService: () => Promise<Service>, expected: object][] = [
        [
          'a handler hangs',
          () => start('hanging', {}, () => mayEnd.promise),
          {
            ...stalled,
            finding: expect.stringMatching(/has been running in/),
            remedy: expect.stringContaining('dead-letters add'),
          },
        ],
        [
          'a handler keeps failing',
          () => start('failing', { deadLetter: false, retry: false }, fail),
          { ...stalled, finding: expect.stringMatching(/keeps failing.*partner is down/) },
        ],
        [
          'a handler does not ack',
          () => start('unacked', { ackMode: 'manual' }, succeed),
          { ...stalled, finding: expect.stringMatching(/without an ack/) },
        ],
        [
          'a deferred event fills the window',
          () => start('deferred', { maxInFlight: 1 }, defer),
          { ...stalled, finding: expect.stringMatching(/deferred/) },
        ],
        [
          'a rate limiter fails',
          () => start('limited', { rateLimit: 'api' }, succeed, { rateLimiters: { api: { consume: fail } } }),
          { ...unhealthy, finding: expect.stringMatching(/rate limiter "api" fails/) },
        ],
        [
          'a version is missing',
          () => start('gap', { version }, succeed, { store: new MemoryEventStore({ sweepMs: 100 }) }),
          { ...unhealthy, finding: expect.stringMatching(/version 0 of order "a" is missing/) },
        ],
        ['the outbox fails', () => start('outbox', {}, succeed, withBrokenOutbox()), brokenOutbox],
        [
          'the outbox fails with publishOnly',
          () => start('publish-only', {}, succeed, { ...withBrokenOutbox(), publishOnly: true }),
          brokenOutbox,
        ],
        [
          'the outbox fails in a service without handlers',
          async () => {
            const service = fresh('api');
            const app = await startServiceApp(t.broker, { options: { ...withBrokenOutbox(), service } });
            return { service, subject: fresh('api'), ...app };
          },
          brokenOutbox,
        ],
        [
          'no rule knows the problem',
          async () => {
            const app = await start('unknown', {}, succeed);
            app.server.serverLifecycle.registration.setNotStarted(() => ({
              kind: 'setup',
              cause: 'a problem that no rule knows',
              remedy: 'do this about it',
            }));
            return app;
          },
          { ...unhealthy, finding: 'a problem that no rule knows' },
        ],
        [
          'a subject is paused',
          async () => {
            const app = await start('paused', {}, succeed);
            await app.server.pause({ subject: app.subject });
            return app;
          },
          { severity: 'info', rule: 'paused', finding: expect.stringMatching(/is paused/) },
        ],
      ];

      // A stall takes many seconds to show, so the services run side by side.
      const services = new Map<string, Service>();
      beforeAll(async () => {
        for (const [condition, startService] of cases) services.set(condition, await startService());
        for (const { client, subject } of services.values()) await emitAll(client, subject, upTo(3));
      }, 120_000);
      afterAll(async () => {
        mayEnd.open();
        await Promise.all([...services.values()].map((service) => service.close()));
      });

      it.each(cases)('if %s', async (condition, _, expected) => {
        const { service, health, log } = services.get(condition)!;
        showWhenTestFails(() => JSON.stringify(log, undefined, 2));
        await eventually(async () => expect((await health.check()).stan.status).toBe('degraded'), patiently);
        await eventually(async () => {
          expect((await readFindings()).filter((finding) => finding.service === service)).toMatchObject([expected]);
        }, patiently);
      });
    });

    it('learns of the start and the shutdown of an instance without asking, so that a deploy is no crash', async () => {
      const { url: servers, clusterId, driver } = t.broker;
      const options = resolveConnectionOptions(
        { servers, clusterId, driver, clientId: fresh('tool') },
        stanOptionNames,
      );
      const session = new Session({ options, monitoring: undefined, log: () => undefined });
      onTestFinished(() => session.close());
      const instances = new Instances(session);
      await instances.query();
      const { service, server } = await start('deployed', {}, () => undefined);
      const wouldCountAsCrashed = () =>
        instances.roster.listCrashed(Date.now() + 1).some(({ services }) => services.includes(service));
      await eventually(wouldCountAsCrashed);
      await server.close();
      await eventually(() => !wouldCountAsCrashed());
    });

    it('reports the other problems of a paused subject', async () => {
      const { service, subject, server } = await start('paused', {}, () => undefined);
      await server.pause({ subject });
      server.serverLifecycle.registration.setNotStarted(() => ({
        kind: 'stream',
        subject,
        cause: `"${subject}" fails: one; two`,
      }));
      expect((await readFindings()).filter((finding) => finding.service === service)).toMatchObject([
        { rule: 'unhealthy', finding: `"${subject}" fails: one; two`, remedy: expect.stringContaining('read the log') },
      ]);
    });

    t.only('nack', 'reports events in backoff as a note, and lag counts each instance', async () => {
      const [service, subject] = [fresh('hooks'), fresh('due')];
      let failures = 0;
      const handle = () => {
        failures += 1;
        throw new Error('the partner is down');
      };
      const controllers = [listenerFor(subject, { backoffMs: [3_600_000], ackWaitMs: 600_000 }, handle)];
      const startInstance = (clientId: string) =>
        startServiceApp(t.broker, { options: { service, clientId }, controllers });
      await startInstance(fresh('a'));
      await emitAll((await startInstance(fresh('b'))).client, subject, upTo(50));
      await eventually(() => failures >= 50, patiently);
      await eventually(async () => {
        expect((await readFindings()).filter((finding) => finding.service === service)).toMatchObject([
          {
            severity: 'info',
            rule: 'retrying',
            finding: '50 events wait for another attempt (Error: the partner is down)',
            remedy: expect.stringContaining(`nestjs-stan retries list --service ${service} --subject ${subject}`),
          },
        ]);
        const { out } = await runCommand(t.broker, 'lag', '--subject', subject, '--json');
        expect(JSON.parse(out)).toMatchObject([{ service, members: 2 }]);
      }, patiently);
    });

    t.only('nack', 'reports the growing backlog of a key, whose events are all unacked and none failing', async () => {
      const perKey = { key: () => 'acme', perSecond: 1 };
      const options = { backoffMs: [3_600_000], ackWaitMs: 10_000, maxInFlight: 100, perKey };
      const { service, subject, client } = await start('hooks', options, () => undefined);
      await emitAll(client, subject, upTo(100));
      const timer = setInterval(() => client.emit(subject, 0), 100);
      cleanUpAfterTest(() => clearInterval(timer));
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      await eventually(async () => {
        const { findings, subscriptions } = await admin.overview();
        expect([...findings, ...subscriptions].filter((item) => item.service === service)).toMatchObject([
          { rule: 'backlog-growing' },
          { state: 'behind', failing: 0 },
        ]);
      }, patiently);
    });
  },
  { clock: 'real' },
);
