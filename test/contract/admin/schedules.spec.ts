// @module-tag slow
import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { NonRetriableException, StanCron } from 'nestjs-stan';
import type { StanCronEvent, StanCronOptions, StanServerOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'StanAdmin.schedules',
  (t) => {
    function createJob(options: StanCronOptions = { inbox: { id: 'header' } }) {
      const [service, subject] = [fresh('billing'), fresh('export')];
      const job = { runs: [] as string[], isBroken: false, work: (): unknown => undefined };
      @Controller()
      class Jobs {
        @StanCron(subject, '0 0 1 1 *', options)
        run(@Payload() { dueAt }: StanCronEvent): unknown {
          if (job.isBroken) throw new NonRetriableException('no template');
          job.runs.push(dueAt);
          return job.work();
        }
      }
      const start = (server: Partial<StanServerOptions> = {}) =>
        t.app({ controllers: [Jobs], server: { service, store: new MemoryEventStore(), ...server } });
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      const expectListed = (fields: object) =>
        eventually(
          async () => expect((await admin.schedules.list({ service })).items).toMatchObject([fields]),
          patiently,
        );
      return { service, subject, job, start, admin, expectListed };
    }

    it('runs a job now, and lists its last run with the result', async () => {
      const { service, subject, job, start, admin, expectListed } = createJob();
      await start();
      const nextDueAt = `${new Date().getUTCFullYear() + 1}-01-01T00:00:00.000Z`;
      await expectListed({ service, subject, expression: '0 0 1 1 *', state: 'active', nextDueAt, lastRun: undefined });
      const { dueAt, warnings } = await admin.schedules.run({ subject });
      await expectListed({ nextDueAt, lastRun: { isManual: true, state: 'handled' } });
      expect([job.runs, warnings]).toEqual([[dueAt], []]);

      job.isBroken = true;
      expect(await runCommand(t.broker, 'schedules', 'run', subject)).toMatchObject({ exitCode: 0 });
      await eventually(async () => {
        const { out } = await runCommand(t.broker, 'schedules', 'list', '--service', service);
        expect(out).toMatch(/0 0 1 1 \* \(UTC\).*\(manual\) +dead-lettered: no template/);
      }, patiently);
    });

    t.only(
      'dedup',
      'runs and lists a job with noOverlap by its new durable after a change of durableName',
      async () => {
        const { service, subject, start, admin, expectListed } = createJob({ noOverlap: true });
        await (await start()).close();
        const renamed = await start({ subscription: { durableName: 'restored' } });
        await admin.schedules.run({ subject });
        await expectListed({ lastRun: { state: 'handled' } });
        await eventually(
          async () => (await t.broker.facts.sequences(`${service}:cron-schedules`)).length > 0,
          patiently,
        );
        await renamed.close();
        expect(await admin.schedules.run({ subject })).toMatchObject({ done: 1 });
        await expect(admin.schedules.run({ subject })).rejects.toThrow('its previous run has not ended');
      },
    );

    it('lists a job that is stopped or switched off, and runs it once its service is back', async () => {
      const { service, subject, job, start, admin, expectListed } = createJob();
      const first = await start();
      await eventually(async () => (await t.broker.facts.sequences(`${service}:cron-schedules`)).length > 0, patiently);
      await first.close();
      await expectListed({ state: 'stopped', nextDueAt: undefined });
      const { dueAt } = await admin.schedules.run({ subject, service });
      await start({ schedules: { [subject]: false } });
      await expectListed({ state: 'off', lastRun: { state: 'handled' } });
      expect(job.runs).toEqual([dueAt]);
    });

    const exclusive = { noOverlap: true, ackWaitMs: 600_000, retry: false } as const;

    for (const backoffMs of [false, [600_000]] as const)
      t.only('nack', `redelivers the failed run of a job with noOverlap once (backoffMs: ${backoffMs})`, async () => {
        const { service, subject, job, start, admin } = createJob({ ...exclusive, backoffMs });
        job.work = () => Promise.reject(new Error('503'));
        await (await t.client()).emitAsync(subject, { dueAt: 'before the job existed' });
        await t.pass(10);
        await start();
        const { dueAt } = await admin.schedules.run({ subject });
        await eventually(async () => {
          const { out } = await runCommand(t.broker, 'schedules', 'list', '--service', service);
          expect(out).toMatch(/failing, waits for redelivery \(by \d{4}-.*Z\): Error: 503/);
        }, patiently);

        job.work = () => undefined;
        expect(await admin.schedules.run({ subject })).toMatchObject({ dueAt, isRedelivery: true });
        await t.eventually(() => job.runs.length === 2);
        expect([job.runs, await t.broker.facts.sequences(subject)]).toEqual([
          [dueAt, dueAt],
          [1, 2],
        ]);
      });

    t.only('nack', 'starts a job with noOverlap once if two commands ask at the same moment', async () => {
      const { subject, job, start, admin } = createJob(exclusive);
      job.work = () => new Promise(() => undefined);
      await start({ drainTimeoutMs: 1 });
      const results = await Promise.allSettled([admin.schedules.run({ subject }), admin.schedules.run({ subject })]);
      expect(results.filter(({ status }) => status === 'rejected')).toMatchObject([
        { reason: { code: 'STAN_REJECTED' } },
      ]);
      expect(await t.broker.facts.sequences(subject)).toEqual([1]);
    });

    t.only('nack', 'respects noOverlap although the schedule is not stored', async () => {
      const { service, subject, job, start, admin } = createJob(exclusive);
      const list = `${service}:cron-schedules`;
      job.work = () => new Promise(() => undefined);
      await start({ drainTimeoutMs: 1 });
      await eventually(async () => (await t.broker.facts.sequences(list)).length > 0, patiently);
      await (await t.client()).emitAsync(list, { version: 1, schedules: [] });
      await admin.schedules.run({ subject });
      await expect(admin.schedules.run({ subject })).rejects.toThrow(/has noOverlap/);
      expect(await t.broker.facts.sequences(subject)).toEqual([1]);
    });

    t.only('nack', 'redelivers the run of a lost instance only with force', async () => {
      const { subject, job, start, admin, expectListed } = createJob(exclusive);
      const proxy = await startTcpProxy(() => t.broker.port);
      job.work = () => new Promise(() => undefined);
      await start({ servers: proxy.url, drainTimeoutMs: 1 });
      const { dueAt } = await admin.schedules.run({ subject });
      await eventually(() => job.runs.length === 1);
      await expect(admin.schedules.run({ subject, force: true })).rejects.toThrow(/has not ended$/);

      // Before the loss, since the only instance of a service gets its unacked events at its start.
      job.work = () => undefined;
      await start();
      proxy.refuse();
      proxy.cut();
      await Promise.all([
        expectListed({ lastRun: { state: 'sent', awaitsRedelivery: true } }),
        expect(admin.schedules.run({ subject })).rejects.toThrow('repeat this with force: true'),
      ]);
      const { out } = await runCommand(t.broker, 'schedules', 'run', subject, '--force');
      expect(out).toContain(`redelivered the unfinished run of "${subject}" with dueAt ${dueAt}`);
      await t.eventually(() => job.runs.length === 2);
    });

    it('publishes nothing for an unknown key, another service, or a subject without a schedule', async () => {
      const { service, subject, start, admin } = createJob();
      await start();
      const run = (request: object) => admin.schedules.run(request as never);
      await expect(run({ subject, servce: 'other' })).rejects.toMatchObject({ option: 'servce', nearest: 'service' });
      await expect(run({})).rejects.toMatchObject({ option: 'subject' });
      await expect(run({ subject, service: 'other' })).rejects.toMatchObject({ code: 'STAN_NOT_FOUND' });
      await expect(run({ subject: `${service}:control` })).rejects.toThrow('has no schedule');
      expect(await t.broker.facts.sequences(subject)).toEqual([]);
    });
  },
  { hasOwnStreams: true },
);
