// @module-tag slow
import { connect } from '@nats-io/transport-node';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand, startCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'nestjs-stan retries retry and dead-letter',
  (t) => {
    /** Two subjects each have `count` events in a backoff, whose next attempt succeeds. */
    async function startWithBackoffs(count: number) {
      const [service, subjects] = [fresh('orders'), [fresh('mail'), fresh('payout')]];
      const state = { isDown: true, handled: 0 };
      const handle = () => {
        if (state.isDown) throw new Error('the partner is down');
        state.handled += 1;
      };
      const controllers = subjects.map((one) => listenerFor(one, { backoffMs: [3_600_000], retry: false }, handle));
      const { client } = await startServiceApp(t.broker, { options: { service }, controllers });
      for (const subject of subjects) await emitAll(client, subject, upTo(count));
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      await eventually(async () => (await admin.retries.groups({ service })).total === 2 * count, patiently);
      state.isDown = false;
      return { service, subjects, state, retries: admin.retries };
    }

    it('retry warns, and retries both events, if two subjects have a sequence', async () => {
      const { service } = await startWithBackoffs(1);
      expect(await runCommand(t.broker, 'retries', 'retry', '1', '--service', service)).toMatchObject({
        exitCode: 0,
        out: expect.stringMatching(/^2 events /),
        err: expect.stringMatching(/mail.*payout/),
      });
    });

    it('dead-letter asks for the subject if two subjects have a sequence', async () => {
      const { service, subjects } = await startWithBackoffs(1);
      const run = (...argv: string[]) =>
        runCommand(t.broker, 'retries', 'dead-letter', '1', '--service', service, ...argv);
      expect(await run()).toMatchObject({ exitCode: 2, err: expect.stringMatching(/mail.*payout.*--subject/) });
      for (const subject of subjects) expect((await run('--subject', subject)).out).toMatch(/^1 event /);
    });

    it('accepts the sequences of a whole list, which names a sequence once per subject', async () => {
      const { service, retries } = await startWithBackoffs(1);
      const sequences = (await retries.list({ service })).items.map(({ sequence }) => sequence);
      expect(await retries.deadLetter({ service, sequences })).toMatchObject({ done: 2 });
    });

    it('finishes the events that it has begun when it is interrupted, so that a repeat reaches the rest', async () => {
      const { service, state, retries } = await startWithBackoffs(100);
      const observer = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => observer.close());
      observer.subscribe(`${service}:waiting.>`, { max: 1, callback: () => command.io.stop() });
      await observer.flush();
      const command = startCommand(t.broker, 'retries', 'retry', '--all', '--service', service);
      expect(await command.ended).toBe(143);

      const [, reported] = /(\d+) events?/.exec(command.io.err() + command.io.out()) ?? [];
      expect(await retries.retry({ service })).toMatchObject({ done: 200 - Number(reported) });
      await eventually(() => state.handled === 200, patiently);
    });
  },
  { needs: ['nack'], hasOwnStreams: true, clock: 'real' },
);
