// @module-tag slow
import { NonRetriableException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { createDeadLetterBytes } from '../../support/dead-letters.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'an action on dead letters',
  (t) => {
    function createAdmin(options = {}) {
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring, ...options });
      cleanUpAfterTest(() => admin.close());
      return admin;
    }

    /** Stores a dead letter of one event for each group; `undefined` stands for the service's own. */
    async function startOrders(groups: (string | undefined)[], failures = 0) {
      const [service, subject] = [fresh('orders'), fresh('paid')];
      let runs = 0;
      const listener = listenerFor(subject, {}, () => {
        if ((runs += 1) <= failures) throw new NonRetriableException('no template');
      });
      await startServiceApp(t.broker, { options: { service }, controllers: [listener] });
      const client = await t.rawClient();
      const fields = { subject, handler: 'Listener.handle' };
      for (const group of groups)
        await client.publish(`${service}:dead`, createDeadLetterBytes({ ...fields, service: group ?? service }));
      const { deadLetters } = createAdmin();
      const untilOutcome = (last: number, outcome: object) =>
        eventually(async () => expect(await deadLetters.outcome({ service, last })).toEqual(outcome), patiently);
      return { service, deadLetters, untilOutcome };
    }

    it.each([0, 1])('reports %d failed replays of an event that has two dead letters', async (failedAgain) => {
      const { service, deadLetters, untilOutcome } = await startOrders([undefined, undefined], failedAgain);
      await deadLetters.replay({ service, all: true });
      await untilOutcome(2, { handled: 2 - failedAgain, failedAgain, pending: 0 });
    });

    it('reports a replay as handled while a second dead letter of its event stays open', async () => {
      const { service, deadLetters, untilOutcome } = await startOrders([undefined, undefined]);
      const { items } = await deadLetters.list({ service });
      await createAdmin().deadLetters.replay({ service, sequences: [items.at(-1)!.sequence] });
      await untilOutcome(1, { handled: 1, failedAgain: 0, pending: 0 });
    });

    it('names the group that a replay waits for, if no instance has that group', async () => {
      const { service, untilOutcome } = await startOrders([undefined, 'mail']);
      const { err } = await runCommand(t.broker, 'dead-letters', 'replay', '--all', '--handler', '--service', service);
      expect(err).toContain('group "mail": will receive 1 dead letter');
      expect(err).toMatch(/not handled yet \(waiting for groups? "mail"/);
      await untilOutcome(2, { handled: 1, failedAgain: 0, pending: 1, pendingGroups: ['mail'] });
    });

    it("covers the listed entries of other services in a service's default queue, unless a group is named", async () => {
      const { service, deadLetters } = await startOrders([undefined, 'billing']);
      expect(await deadLetters.drop({ service: `${service}/${service}`, all: true })).toMatchObject({ done: 1 });
      expect((await deadLetters.list({ service })).items).toMatchObject([{ service: 'billing' }]);
      const { err } = await runCommand(t.broker, 'dead-letters', 'drop', '--all', '--service', service);
      expect(err).toContain('group "billing": dropped 1 dead letter');
    });

    t.only('clientIdIsExclusive', 'waits for a concurrent call of an admin with its own client id', async () => {
      const { service } = await startOrders([undefined, undefined]);
      const { deadLetters } = createAdmin({ clientId: fresh('admin') });
      const results = await Promise.all([1, 2].map(() => deadLetters.replay({ service, all: true })));
      expect(results.map(({ done }) => done).sort()).toEqual([0, 2]);
    });

    t.only(
      'clientIdIsExclusive',
      'with its own client id, waits for the lock until limits.timeMs is over',
      async () => {
        const { service } = await startOrders([undefined, undefined]);
        const create = (limits = {}) => createAdmin({ clientId: fresh('admin'), limits }).deadLetters;
        const [isEditing, isEdited] = [latch(), latch()];
        const edit = async (payload: Buffer) => {
          isEditing.open();
          await isEdited.promise;
          return payload;
        };
        const first = create().replay({ service, sequences: [1], edit });
        await isEditing.promise;
        const second = create().replay({ service, all: true });
        const limited = await create({ timeMs: 3_000 })
          .replay({ service, all: true })
          .finally(() => isEdited.open());
        expect(limited).toMatchObject({ done: 0, remaining: 1, warnings: [expect.stringContaining('is changing')] });
        expect(await first).toMatchObject({ steps: [{ sequence: 1 }] });
        expect(await second).toMatchObject({ steps: [{ sequence: 2 }] });
      },
    );

    t.only('clientIdIsExclusive', 'names the lock if a concurrent call has used up limits.timeMs', async () => {
      const { service } = await startOrders([undefined, undefined]);
      const timeMs = 3_000;
      const { deadLetters } = createAdmin({ clientId: fresh('admin'), limits: { timeMs } });
      const [isEditing, isEdited] = [latch(), latch()];
      const edit = async (payload: Buffer) => {
        isEditing.open();
        await isEdited.promise;
        return payload;
      };
      const first = deadLetters.replay({ service, sequences: [1], edit });
      await isEditing.promise;
      const second = deadLetters.replay({ service, sequences: [2] });
      await quietFor(timeMs);
      isEdited.open();
      const warnings = [expect.stringContaining('waiting for the lock')];
      expect(await second).toMatchObject({ done: 0, remaining: 1, warnings });
      expect(await first).toMatchObject({ done: 1 });
    });

    it('finishes its batch when the admin is closed', async () => {
      const { service, deadLetters } = await startOrders([undefined, undefined, undefined]);
      const admin = createAdmin();
      const onProgress = (done: number) => void (done === 1 && admin.close());
      expect(await admin.deadLetters.replay({ service, all: true, onProgress })).toMatchObject({ done: 3 });
      expect((await deadLetters.list({ service })).items).toEqual([]);
    });
  },
  { clock: 'real' },
);
