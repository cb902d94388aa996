// @module-tag slow
import type { StanServiceOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { RetryLaterException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it, onTestFinished } from 'vitest';
import { Instances } from '../../../lib/admin/shared/instances.js';
import { Session } from '../../../lib/admin/shared/session.js';
import { resolveConnectionOptions } from '../../../lib/core/options/resolve-server.js';
import { stanOptionNames } from '../../../lib/drivers/stan/stan-option-names.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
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

    it('reports every kind of health problem as exactly one finding', async () => {
      const mayEnd = latch();
      onTestFinished(() => mayEnd.open());
      const succeed = () => undefined;
      const fail = () => Promise.reject(new Error('the partner is down'));
      const defer = () => Promise.reject(new RetryLaterException(3_600_000));
      const version = { stream: 'order', key: () => 'a', version: (id: number) => id + 5, waitMs: 0, gapWarnMs: 1 };
      const brokenStore = new MemoryEventStore();
      const openOutbox = brokenStore.openOutbox.bind(brokenStore);
      brokenStore.openOutbox = (...args) => Object.assign(openOutbox(...args), { round: fail, stats: fail });
      const unknown = await start('unknown', {}, succeed);
      unknown.server.serverLifecycle.registration.setNotStarted(() => ({
        kind: 'setup',
        cause: 'a problem that no rule knows',
        remedy: 'do this about it',
      }));
      const paused = await start('paused', {}, succeed);
      await paused.server.pause({ subject: paused.subject });
      const outbox = await start('outbox', {}, succeed, { store: brokenStore, outbox: true });
      const options = { store: brokenStore, outbox: true };
      const publishOnly = await start('publish-only', {}, succeed, { ...options, publishOnly: true });
      const names = { service: fresh('api'), subject: fresh('api') };
      const withoutHandlers = {
        ...names,
        ...(await startServiceApp(t.broker, { options: { ...options, service: names.service } })),
      };
      const cases = [
        [await start('hanging', {}, () => mayEnd.promise), 'error stalled', /has been running in/],
        [
          await start('failing', { deadLetter: false, retry: false }, fail),
          'error stalled',
          /keeps failing.*partner is down/,
        ],
        [await start('unacked', { ackMode: 'manual' }, succeed), 'error stalled', /without an ack/],
        [await start('deferred', { maxInFlight: 1 }, defer), 'error stalled', /deferred/],
        [
          await start('limited', { rateLimit: 'api' }, succeed, { rateLimiters: { api: { consume: fail } } }),
          'warning unhealthy',
          /rate limiter "api" fails/,
        ],
        [
          await start('gap', { version }, succeed, { store: new MemoryEventStore({ sweepMs: 100 }) }),
          'warning unhealthy',
          /version 0 of order "a" is missing/,
        ],
        [outbox, 'warning unhealthy', /outbox cannot use its database/],
        [publishOnly, 'warning unhealthy', /outbox cannot use its database/],
        [withoutHandlers, 'warning unhealthy', /outbox cannot use its database/],
        [unknown, 'warning unhealthy', /^a problem that no rule knows$/],
        [paused, 'info paused', /is paused/],
      ] as const;
      for (const [{ client, subject }] of cases) await emitAll(client, subject, upTo(3));

      for (const [{ service, health }] of cases)
        await eventually(
          async () => expect([service, (await health.check()).stan.status]).toEqual([service, 'degraded']),
          patiently,
        );
      await eventually(async () => {
        const findings = await readFindings();
        for (const [{ service }, kind, text] of cases) {
          const own = findings.filter((finding) => finding.service === service);
          expect([service, ...own.map(({ severity, rule, finding }) => [`${severity} ${rule}`, finding])]).toEqual([
            service,
            [kind, expect.stringMatching(text)],
          ]);
        }
        expect(findings.find(({ service }) => service === cases[0][0].service)?.remedy).toContain('dead-letters add');
      }, patiently);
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
