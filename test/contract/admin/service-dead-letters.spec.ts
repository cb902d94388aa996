// @module-tag slow
import { NonRetriableException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

contract(
  'the dead letters of a service with several queues',
  (t) => {
    /** Each of two handlers has its own queue with three dead letters. The first queue is the usual one, if wanted. */
    async function startOrders({ hasUsualQueue }: { hasUsualQueue: boolean }) {
      const service = fresh('orders');
      const queues = [hasUsualQueue ? `${service}:dead` : fresh('failed-a'), fresh('failed-b')];
      const subjects = [fresh('placed'), fresh('refunded')];
      const state = { isFixed: false, handled: 0 };
      const handle = () => {
        if (!state.isFixed) throw new NonRetriableException('no seat');
        state.handled += 1;
      };
      const subscription = { deadLetter: { subject: queues[0]! } };
      const controllers = subjects.map((one, at) => listenerFor(one, { deadLetter: { subject: queues[at]! } }, handle));
      const { client } = await startServiceApp(t.broker, { options: { service, subscription }, controllers });
      for (const subject of subjects) await emitAll(client, subject, upTo(3));
      for (const queue of queues) await eventually(async () => (await t.broker.facts.storedCount(queue)) === 3);
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      return { service, queues, state, admin };
    }

    it('are all listed, page by page, and all replayed', async () => {
      const { service, queues, state, admin } = await startOrders({ hasUsualQueue: true });
      const first = await admin.deadLetters.list({ service, limit: 4 });
      const second = await admin.deadLetters.list({ service, limit: 4, cursor: first.next });
      expect(second.next).toBeUndefined();
      const listed = [...first.items, ...second.items].map(({ queue, sequence }) => `${queue} ${sequence}`);
      expect([listed.length, new Set(listed).size]).toEqual([6, 6]);
      expect((await admin.deadLetters.groups({ service })).items).toMatchObject(
        queues.map((queue) => ({ queue, open: 3 })),
      );
      const { out, err } = await runCommand(t.broker, 'dead-letters', 'list', '--service', service);
      expect([out, err]).toEqual([expect.stringMatching(/^QUEUE /), expect.stringContaining('6 open, 0 done')]);

      state.isFixed = true;
      await runCommand(t.broker, 'dead-letters', 'replay', '--all', '--handler', '--service', service);
      const outcome = { handled: 6, failedAgain: 0, pending: 0 };
      await eventually(async () => expect(await admin.deadLetters.outcome({ service, last: 6 })).toEqual(outcome));
      expect(state.handled).toBe(6);
    });

    t.only('stanMonitoring', 'have sequences that mean the usual queue, also in a repeated request', async () => {
      const { service, queues, admin } = await startOrders({ hasUsualQueue: true });
      const drop = () => admin.deadLetters.drop({ service, sequences: [1] });
      expect(await drop()).toMatchObject({
        steps: [{ queue: queues[0] }],
        warnings: [expect.stringContaining(queues[1]!)],
      });
      expect(await drop()).toMatchObject({ done: 0 });
    });

    t.only('stanMonitoring', 'are found without the monitoring port, which creates no channel', async () => {
      const { service, queues } = await startOrders({ hasUsualQueue: false });
      const run = (...argv: string[]) =>
        runCommand({ ...t.broker, monitoringUrl: undefined }, 'dead-letters', ...argv, '--service', service);
      expect((await run('list')).err).toContain('6 open, 0 done');
      expect(await t.broker.facts.channel(`${service}:dead`)).toBeUndefined();
      expect((await run('drop', '1')).err).toMatch(/dead letter 1 is in .*choose one with --subject/);
      expect((await run('drop', '1', '--subject', queues[1]!)).err).toContain('dropped 1 dead letter in total');
    });
  },
  { clock: 'real' },
);
