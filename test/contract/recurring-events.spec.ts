// @module-tag slow
import type { NatsConnection } from '@nats-io/transport-node';
import { Controller } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import type { StanContext, StanCronEvent, StanCronOptions, StanServerOptions } from 'nestjs-stan';
import { durableQueue, StanCron } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { encodeCronEvent } from '../../lib/core/cron/cron-event.js';
import { resolveConnectionOptions } from '../../lib/core/options/resolve-server.js';
import { driverFor } from '../../lib/drivers/choose-driver.js';
import { stanOptionNames } from '../../lib/drivers/stan/stan-option-names.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { runCommand } from '../support/run-command.js';
import { eventually, latch } from '../support/wait.js';

contract(
  'recurring events',
  (t) => {
    function createJob(expression: string, options: StanCronOptions = {}, subject = fresh('jobs')) {
      const runs: { dueAt: string; headers: unknown }[] = [];
      @Controller()
      class Jobs {
        @StanCron(subject, expression, options)
        run(@Payload() { dueAt }: StanCronEvent, @Ctx() context: StanContext): void {
          runs.push({ dueAt, headers: context.getMetadata() });
        }
      }
      const service = fresh('billing');
      const store = t.broker.features.dedup ? undefined : new MemoryEventStore();
      const start = (server: Partial<StanServerOptions> = {}) =>
        t.app({ controllers: [Jobs], server: { store, subscription: durableQueue(service), ...server } });
      return { subject, service, runs, start };
    }

    it('run once per due time across two instances, as JSON regardless of the deserializer', async () => {
      const { runs, start } = createJob('* * * * * *', { timeZone: 'Europe/Berlin' });
      const deserializer = { deserialize: () => 'not for this handler' };
      await start({ deserializer });
      const { server, log } = await start({ deserializer });
      await eventually(() => runs.length >= 3, { timeoutMs: 15_000 });
      const times = runs.map(({ dueAt }) => dueAt);
      expect(new Set(times).size).toBe(times.length);
      expect(runs[0]).toEqual({ dueAt: expect.stringMatching(/^\d{4}-.*\.000Z$/), headers: { id: times[0] } });
      expect(server.subscriptions()[0]?.cron).toMatchObject({ expression: '* * * * * *', timeZone: 'Europe/Berlin' });
      expect(log.map(({ text }) => text)).toContainEqual(
        expect.stringMatching(/Jobs.run: .* is scheduled .* next at /),
      );
      expect(server.problems()).toEqual([]);
    });

    it('catch up on the latest missed due time at startup, and skip earlier ones', async () => {
      const { subject, runs, start } = createJob('0 0 1 1 *');
      const connection = {
        clusterId: t.broker.clusterId,
        servers: t.broker.url,
        driver: t.broker.driver,
        clientId: 'earlier',
      };
      const driver = driverFor(resolveConnectionOptions(connection, stanOptionNames));
      await driver.connect();
      const { data, headerText } = encodeCronEvent(
        subject,
        { expression: '0 0 1 1 *', timeZone: 'UTC' },
        '2020-01-01T00:00:00.000Z',
      );
      await new Promise((resolve) => driver.publish(subject, data, resolve, headerText, 1));
      await driver.close();
      await start();
      await eventually(() => runs.length > 0);
      expect(runs.map(({ dueAt }) => dueAt)).toEqual([`${new Date().getUTCFullYear()}-01-01T00:00:00.000Z`]);
    });

    it('take their expression and time zone from the option schedules', async () => {
      const { subject, start } = createJob('0 2 * * *', { timeZone: 'Europe/Berlin' });
      const getCron = async (override) =>
        (await start({ schedules: { [subject]: override } })).server.subscriptions()[0]?.cron;
      expect(await getCron('0 3 * * *')).toMatchObject({ expression: '0 3 * * *', timeZone: 'Europe/Berlin' });
      expect(await getCron({ timeZone: 'Asia/Tokyo' })).toMatchObject({
        expression: '0 2 * * *',
        timeZone: 'Asia/Tokyo',
      });
      expect(await getCron(undefined)).toMatchObject({ expression: '0 2 * * *', timeZone: 'Europe/Berlin' });
      expect(await getCron(false)).toBeUndefined();
      await expect(getCron({ timezone: 'UTC' })).rejects.toThrow('option "schedules"');
      await expect(start({ schedules: { [`${subject}x`]: false } })).rejects.toThrow(`did you mean`);
    });

    it('fail the start if a running service has another schedule for the subject', async () => {
      const first = createJob('0 0 1 1 *');
      const running = await first.start();
      const second = createJob('0 0 1 7 *', {}, first.subject);
      await expect(second.start()).rejects.toThrow(`"${first.service}" schedules "${first.subject}"`);
      await running.close();
      await second.start();
    });

    it('fail the start for a time zone that would be misread', async () => {
      await expect(createJob('0 0 1 1 *', { timeZone: 'BST' }).start()).rejects.toThrow('Asia/Dhaka');
    });

    it('use dueAt as the inbox id of an event that was emitted without one', async () => {
      const { subject, runs, start } = createJob('0 0 1 1 *', { inbox: { id: 'header' }, concurrency: 1 });
      await start({ store: new MemoryEventStore() });
      const client = await t.client();
      for (const dueAt of ['first', 'first', 'second']) await client.emitAsync(subject, { dueAt });
      await eventually(() => runs.length >= 2);
      expect(runs.map(({ dueAt }) => dueAt)).toEqual(['first', 'second']);
    });

    t.only('dedup', 'with noOverlap, skip due times while any instance runs the job', async () => {
      const [subject, service, released] = [fresh('jobs'), fresh('billing'), latch()];
      let runCount = 0;
      @Controller()
      class Jobs {
        @StanCron(subject, '* * * * * *', { noOverlap: true })
        async run(): Promise<void> {
          runCount += 1;
          await released.promise;
        }
      }
      const start = () => t.app({ controllers: [Jobs], server: { subscription: durableQueue(service) } });
      const apps = [await start(), await start()];
      const listSkips = () => apps.flatMap(({ log }) => log).filter(({ text }) => text.includes('skipped the run'));
      // The time since the last ack follows the broker's clock.
      await t.eventually(() => runCount > 0 && listSkips().length >= 4, { timeoutMs: 15_000 });
      expect(runCount).toBe(1);
      expect(await runCommand(t.broker, 'schedules', 'run', subject)).toMatchObject({
        exitCode: 2,
        err: expect.stringContaining('its previous run has not ended'),
      });
      expect((await runCommand(t.broker, 'schedules', 'list', '--service', service)).out).toContain('not finished');
      released.open();
      await t.eventually(() => runCount > 1, { timeoutMs: 15_000 });
    });

    t.only('dedup', 'with noOverlap, keep running after a change of durableName', async () => {
      const { service, runs, start } = createJob('* * * * * *', { noOverlap: true });
      await (await start({ schedules: false })).close();
      await start({ subscription: { ...durableQueue(service), durableName: 'restored' } });
      await t.eventually(() => runs.length >= 2, { timeoutMs: 15_000 });
    });

    t.only('dedup', 'with noOverlap, skip due times if a required consumer records another durableName', async () => {
      const { service, runs, start } = createJob('* * * * * *', { noOverlap: true, ackMode: 'manual' });
      const consumerName = () => service;
      await (await start({ driver: jetstream({ consumerName }), schedules: false })).close();
      const { log } = await start({
        driver: jetstream({ consumerName, consumers: 'require' }),
        subscription: { ...durableQueue(service), durableName: 'renamed' },
      });
      const hasSkipped = () => log.some(({ text }) => text.includes('skipped the run'));
      await t.eventually(() => runs.length > 0 && hasSkipped(), { timeoutMs: 15_000 });
      expect(new Set(runs.map(({ dueAt }) => dueAt)).size).toBe(1);
    });

    t.only('stanWire', 'fail to start with noOverlap beside an inbox, unless the schedule is off', async () => {
      const { start } = createJob('0 2 * * *', { noOverlap: true, inbox: { id: 'header' } });
      await expect(start({ store: new MemoryEventStore() })).rejects.toThrow(/"noOverlap" of Jobs.run/);
      await start({ store: new MemoryEventStore(), schedules: false });
    });

    t.only('stanWire', 'fail to start with noOverlap', async () => {
      await expect(createJob('0 2 * * *', { noOverlap: true }).start()).rejects.toThrow(
        /"noOverlap".*not supported on NATS Streaming; use JetStream/,
      );
    });

    it.each<[string, string, StanCronOptions, RegExp]>([
      ['an invalid expression', '0 25 * * *', {}, /"expression" of Jobs.run/],
      ['an unknown time zone', '0 2 * * *', { timeZone: 'Mars/Olympus' }, /"timeZone" of Jobs.run/],
      ['no queue group', '0 2 * * *', { queueGroup: false }, /"queueGroup" of Jobs.run.*durable queue group/],
      ['noOverlap and an ack on delivery', '0 2 * * *', { noOverlap: true, ackMode: 'onDelivery' }, /"ackMode"/],
      ['noOverlap and an ack on arrival', '0 2 * * *', { noOverlap: true, ackMode: 'onArrival' }, /"ackMode"/],
      ['no durable', '0 2 * * *', { durableName: false }, /"durableName" of Jobs.run.*durable queue group/],
    ])('fail to start with %s', async (_title, expression, options, message) => {
      await expect(createJob(expression, options).start()).rejects.toThrow(message);
    });

    it('share a subject with another service only if both schedules mean the same', async () => {
      const subject = fresh('jobs');
      const start = (expression: string, timeZone: string) => {
        const job = createJob(expression, { timeZone }, subject);
        return job.start({ service: job.service });
      };
      await start('0 2 * * mon', 'UTC');
      await start('0 0 2 * * MON', 'Etc/UTC');
      await expect(start('1 0 2 * * mon', 'UTC')).rejects.toThrow('the times of both schedules');
    });

    it('point to the subject if they get the option name of @nestjs/schedule', () => {
      expect(() => createJob('0 2 * * *', { name: 'export' } as never)).toThrow('the subject, which is the first');
    });

    it('fail to start with a wildcard', async () => {
      await expect(createJob('0 2 * * *', {}, 'jobs.*').start()).rejects.toThrow('a subject without wildcards');
    });

    t.only('dedup', 'fail to start if the stream cannot deduplicate simultaneous copies', async () => {
      const driver = jetstream({ stream: { duplicateWindowMs: 1_000 } });
      await expect(createJob('0 2 * * *').start({ driver })).rejects.toThrow('a duplicate window of at least 10000 ms');
    });

    t.only('dedup', 'fail to start if the stream deletes handled events', async () => {
      const { subject, start } = createJob('0 2 * * *');
      const nats = (await t.client()).unwrap<NatsConnection>();
      const config = { name: fresh('queue'), subjects: [subject], retention: 'workqueue' };
      await nats.request(`$JS.API.STREAM.CREATE.${config.name}`, JSON.stringify(config));
      await expect(start()).rejects.toThrow(/retention "limits".* has "workqueue"/);
    });

    t.only('stanWire', 'fail to start without a store', async () => {
      await expect(createJob('0 2 * * *').start({ store: undefined })).rejects.toThrow(
        /"store".*@StanCron of Jobs.run/,
      );
    });
  },
  { hasOwnStreams: true },
);
