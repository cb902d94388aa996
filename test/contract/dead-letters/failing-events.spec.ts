// @module-tag slow
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { NonRetriableException, RetryLaterException } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { JetStreamApi } from '../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { contract, emitAll, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'an event that keeps failing',
  (t) => {
    const run = (...argv: string[]) => runCommand(t.broker, ...argv);

    /** A service whose handler throws for the event 'bad'. */
    function setUp(options: StanSubscriptionOptions, error: Error = new Error('the partner timed out')) {
      const [service, subject] = [fresh('orders'), fresh('placed')];
      const runs: string[] = [];
      const handle = (event: string) => {
        runs.push(event);
        if (event === 'bad') throw error;
      };
      const controllers = [listenerFor(subject, { ackWaitMs: 1_000, retry: false, ...options }, handle)];
      return {
        service,
        subject,
        runs,
        start: () => startServiceApp(t.broker, { options: { service }, controllers }),
        add: (sequence: string) => run('dead-letters', 'add', subject, '--service', service, '--sequence', sequence),
        deadLetters: async () => JSON.parse((await run('dead-letters', 'list', '--service', service, '--json')).out),
      };
    }

    it('is reported by doctor and find, and dead-lettered on request, which frees its lane', async () => {
      const { service, subject, runs, start, add, deadLetters } = setUp({
        maxDeliveries: 2,
        lane: () => 'one',
        singleActive: false,
      });
      const { client } = await start();
      expect(await run('dead-letters', 'list', '--service', service)).toMatchObject({ exitCode: 0, out: '' });
      await emitAll(client, subject, ['bad', 'good']);
      const findings = async () =>
        JSON.parse((await run('doctor', '--json')).out).filter(
          (finding: { service: string }) => finding.service === service,
        );
      await eventually(async () => {
        expect(await findings()).toMatchObject([
          {
            subject,
            finding: expect.stringMatching(
              /event 1 (is past maxDeliveries|keeps failing) .*Error: the partner timed out/,
            ),
            remedy: expect.stringContaining(`dead-letters add ${subject} --service ${service} --sequence 1`),
          },
        ]);
      }, patiently);
      await eventually(async () => {
        expect((await run('find', subject, '--sequence', '1')).out).toMatch(/: failing, \d+ deliveries.*timed out/);
      }, patiently);

      expect(await add('1')).toMatchObject({ exitCode: 0 });
      await eventually(() => runs.includes('good'), patiently);
      expect(await deadLetters()).toMatchObject([
        { letter: { subject, sequence: 1, error: { message: expect.stringMatching(/^requested by .*timed out/) } } },
      ]);
      await eventually(async () => expect((await add('1')).err).toContain('has already acked'), patiently);
    });

    it('does not make add silently accept an event from before the start of the durable', async ({ skip }) => {
      skip(t.broker.driver === undefined, 'STAN does not record where a durable has started');
      const { subject, runs, start, add } = setUp({ startAt: 'new', maxDeliveries: 1_000 });
      await emitAll(await t.client(), subject, ['old']);
      await t.pass(100);
      await emitAll((await start()).client, subject, ['bad']);
      await eventually(() => runs.length > 0);
      // Up to nats-server 2.12 the ack floor is still 0, and later it is just before the start.
      expect((await add('1')).err).toMatch(/started after|has already acked/);
      expect(await add('2')).toMatchObject({ exitCode: 0 });
    });

    it('is dead-lettered on request if a server restart has moved the start of its durable', async ({ skip }) => {
      skip(t.broker.driver === undefined, 'STAN does not record where a durable has started');
      const { subject, runs, start, add, deadLetters } = setUp({
        startAt: 'new',
        maxDeliveries: 1_000,
        maxInFlight: 2,
      });
      const app = await start();
      await emitAll(app.client, subject, ['bad', 'good']);
      await eventually(() => runs.includes('good'), patiently);
      await app.close();
      // Up to nats-server 2.12, `created` may be the time of a restart.
      const created = new Date(Date.now() + 60_000).toISOString();
      // That date is the start of a consumer with the policy 'new', as that of a cron job or of an earlier release.
      const toRestarted = (consumer) => ({
        ...consumer,
        created,
        config: { ...consumer.config, deliver_policy: 'new' },
      });
      const { listConsumers } = JetStreamApi.prototype;
      const spy = vi.spyOn(JetStreamApi.prototype, 'listConsumers');
      onTestFinished(() => spy.mockRestore());
      spy.mockImplementation(async function* (this: JetStreamApi, ...args) {
        for await (const page of listConsumers.apply(this, args)) yield { ...page, items: page.items.map(toRestarted) };
      });
      expect(await add('1')).toMatchObject({ exitCode: 0, err: expect.stringContaining('seems to have started') });
      spy.mockRestore();
      await start();
      await eventually(async () => expect(await deadLetters()).toMatchObject([{ letter: { sequence: 1 } }]), patiently);
    });

    it('is dead-lettered without a run by an instance that starts later, even after a pause', async () => {
      const { service, subject, runs, start, add, deadLetters } = setUp({ maxInFlight: 1 });
      await (await start()).close();
      await emitAll(await t.client(), subject, ['bad', 'bad', 'good']);
      expect(await add('1,2')).toMatchObject({ exitCode: 0 });
      expect(await run('resume', subject, '--service', service)).toMatchObject({ exitCode: 0 });
      await start();
      await eventually(() => runs.length > 0, patiently);
      expect(runs).toEqual(['good']);
      expect(await deadLetters()).toHaveLength(2);

      // The request does not apply to the replay.
      await run('dead-letters', 'replay', '1', '--handler', '--service', service);
      await eventually(() => runs.includes('bad'), patiently);
    });

    it('is reported if its replay hangs, and dead-lettered again with the command that health gives', async () => {
      const [service, subject] = [fresh('orders'), fresh('placed')];
      const mayEnd = latch();
      onTestFinished(() => mayEnd.open());
      let runs = 0;
      const controllers = [
        listenerFor(subject, { ackWaitMs: 1_000 }, () => {
          runs += 1;
          if (runs === 1) throw new NonRetriableException('planned failure');
          return mayEnd.promise;
        }),
      ];
      const { client, server } = await startServiceApp(t.broker, { options: { service }, controllers });
      const deadLetters = async () =>
        JSON.parse((await run('dead-letters', 'list', '--service', service, '--json')).out);
      await client.emitAsync(subject, 'bad');
      await eventually(async () => expect(await deadLetters()).toHaveLength(1), patiently);
      await run('dead-letters', 'replay', '1', '--handler', '--service', service);
      await eventually(() => server.problems().length > 0, patiently);
      const [, command = ''] = server.problems()[0]!.split('skip the event with nestjs-stan ');
      expect(await run(...command.split(' '))).toMatchObject({ exitCode: 0 });
      const letter = { subject, sequence: 1, error: { message: expect.stringMatching(/^requested by/) } };
      await eventually(async () => expect(await deadLetters()).toMatchObject([{ letter }]), patiently);
      expect([runs, server.load()[0]?.running, server.problems()]).toEqual([2, 0, []]);
    });

    it('is dead-lettered with the command that health gives if it hangs after being parked', async () => {
      const [service, subject] = [fresh('orders'), fresh('updated')];
      const mayEnd = latch();
      onTestFinished(() => mayEnd.open());
      const runs: number[] = [];
      const version = { stream: 'ticket', key: () => 'a', version: (number: number) => number, waitMs: 0 };
      const controllers = [
        listenerFor(subject, { ackWaitMs: 1_000, concurrency: 1, version }, async (number: number) => {
          runs.push(number);
          if (runs.length === 2) await mayEnd.promise;
        }),
      ];
      const options = { service, store: new MemoryEventStore({ sweepMs: 100 }) };
      const { client, server } = await startServiceApp(t.broker, { options, controllers });
      await emitAll(client, subject, [1, 2, 0]);
      await eventually(() => expect(server.problems().join()).toContain('skip the event with'), patiently);
      const [, command = ''] = /skip the event with nestjs-stan (.*)/.exec(server.problems().join('\n'))!;
      expect(await run(...command.split(' '))).toMatchObject({ exitCode: 0 });
      const letter = { subject, sequence: 1, error: { message: expect.stringMatching(/^requested by/) } };
      await eventually(async () => {
        const { out } = await run('dead-letters', 'list', '--service', service, '--json');
        expect(JSON.parse(out)).toMatchObject([{ letter }]);
      }, patiently);
      await run('dead-letters', 'replay', '1', '--handler', '--service', service);
      await eventually(() => expect([runs, server.problems()]).toEqual([[0, 1, 1, 2], []]), patiently);
    });

    t.only(
      'sessions',
      'is dead-lettered on request without waiting for the delay that its handler asked for',
      async () => {
        const { subject, runs, start, add, deadLetters } = setUp({}, new RetryLaterException(3_600_000));
        await (await start()).client.emitAsync(subject, 'bad');
        await eventually(() => runs.length === 1);
        await add('1');
        await eventually(async () => expect(await deadLetters()).toHaveLength(1), patiently);
      },
    );

    it('cannot be dead-lettered by a wrong name or sequence, or without the option deadLetter', async () => {
      const { subject, start, add, runs } = setUp({ deadLetter: false });
      await (await start()).client.emitAsync(subject, 'bad');
      await eventually(() => runs.length > 0);
      const refusal = (text: string) => ({ exitCode: 1, err: expect.stringContaining(text) });
      await eventually(async () => expect(await add('1')).toMatchObject(refusal('has no option deadLetter')));
      expect(await add('9')).toMatchObject(refusal('has no event 9'));
      const misspelled = ['--service', 'odrers'];
      expect(await run('dead-letters', 'add', subject, ...misspelled, '--sequence', '1')).toMatchObject(
        refusal('no service "odrers"'),
      );
      expect(await run('dead-letters', 'list', ...misspelled)).toMatchObject(refusal('no service "odrers"'));
    });

    it("is listed by --service whatever its dead-letter subject is called, without other services' dead letters", async () => {
      const options = { maxDeliveries: 1, sparesOutages: false, deadLetter: { subject: fresh('failed') } };
      const [one, other] = [setUp(options), setUp(options)];
      for (const { start, subject } of [one, other]) await (await start()).client.emitAsync(subject, 'bad');
      await eventually(async () => expect(await other.deadLetters()).toHaveLength(1));
      await eventually(async () =>
        expect(await one.deadLetters()).toMatchObject([{ letter: { service: one.service } }]),
      );
    });
  },
  { clock: 'real' },
);
