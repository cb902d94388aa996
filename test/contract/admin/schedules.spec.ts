import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { NonRetriableException, StanCron } from 'nestjs-stan';
import type { StanCronEvent, StanServerOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'StanAdmin.schedules',
  (t) => {
    function createJob() {
      const [service, subject] = [fresh('billing'), fresh('export')];
      const job = { runs: [] as string[], isBroken: false };
      @Controller()
      class Jobs {
        @StanCron(subject, '0 0 1 1 *', { inbox: { id: 'header' } })
        run(@Payload() { dueAt }: StanCronEvent): void {
          if (job.isBroken) throw new NonRetriableException('no template');
          job.runs.push(dueAt);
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
