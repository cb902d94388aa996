// @module-tag slow
import { durableQueue, NonRetriableException } from 'nestjs-stan';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'a service with several groups',
  (t) => {
    /** Two handlers of one subject: one in the service's group, and one in its own. */
    async function startOrders(
      options: StanSubscriptionOptions = {},
      handle = (): void => undefined,
      group = fresh('receipts'),
    ) {
      const [service, subject] = [fresh('orders'), fresh('paid')];
      const controllers = [
        listenerFor(subject, options, handle),
        listenerFor(subject, { ...options, ...durableQueue(group) }, handle),
      ];
      const start = () => t.app({ controllers, server: { service } });
      const app = await start();
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      const emit = async () => (await t.client()).emitAsync(subject, 1);
      return { service, group, subject, app, start, admin, emit };
    }

    type App = Awaited<ReturnType<typeof t.app>>;
    const listPaused = ({ server }: App) =>
      server.subscriptions().flatMap(({ state, queueGroup }) => (state === 'running' ? [] : queueGroup));
    const command = (...argv: string[]) => runCommand(t.broker, ...argv);

    it('pauses and resumes one group or all of them', async () => {
      const { service, group, subject, app, admin } = await startOrders();
      expect(await admin.pause({ service: group, subject })).toMatchObject({ warnings: [] });
      await eventually(() => expect(listPaused(app)).toEqual([group]));
      expect(app.server.problems()).toEqual([
        expect.stringContaining(`resume ${subject} --service ${service}/${group}`),
      ]);
      const { items } = await admin.paused({ service: group });
      expect(items).toMatchObject([{ service, group, subject }]);
      expect((await admin.paused({ service: `${service}/${service}` })).items).toEqual([]);

      await admin.pause({ service, subject });
      await eventually(() => expect(listPaused(app)).toHaveLength(2));
      await admin.resume(items[0]!);
      await eventually(() => expect(listPaused(app)).toEqual([service]));
      await admin.resume({ service, subject });
      await eventually(() => expect(listPaused(app)).toEqual([]));
    });

    it('knows the groups of a stopped service, even after an earlier release has stored a pause', async () => {
      const { service, group, subject, app, start, admin, emit } = await startOrders();
      await app.close();
      await (await t.client()).emitAsync(`${service}:control`, { version: 1, paused: [] });
      await emit();
      const rows = JSON.parse((await command('lag', '--json', '--subject', subject, '--service', service)).out);
      expect(rows).toMatchObject([{ service }, { service: group, owner: service }]);
      const [sequence] = await t.broker.facts.sequences(subject);
      await admin.deadLetters.add({ service: group, subject, sequences: [sequence!] });
      await start();
      await eventually(async () => {
        const { items } = await admin.deadLetters.list({ service: `${service}/${group}` });
        expect(items).toMatchObject([{ service: group }]);
      }, patiently);
      expect((await admin.deadLetters.list({ service: `${service}/${service}` })).items).toEqual([]);
    });

    t.only('clusterIds', 'lists the lag quietly by group if only the monitoring port can be used', async () => {
      const { group, subject } = await startOrders();
      const { out, ...rest } = await command('lag', '--json', '--service', group, '--cluster', 'other');
      expect(rest).toEqual({ exitCode: 0, err: '' });
      expect(JSON.parse(out)).toContainEqual(expect.objectContaining({ service: group, subject }));
    });

    it('tells two services with the same group name apart by subject, and lists both if there is none', async () => {
      const group = fresh('mail');
      const [one, other] = [await startOrders({}, undefined, group), await startOrders({}, undefined, group)];
      await one.admin.pause({ service: group, subject: other.subject });
      await eventually(() => expect([listPaused(one.app), listPaused(other.app)]).toEqual([[], [group]]));
      await one.app.close();
      const { exitCode, err } = await command('forget', group, '--yes');
      expect(exitCode).toBe(2);
      for (const { service } of [one, other]) expect(err).toContain(`${service}/${group}`);
      const { durables } = await eventually(() => one.admin.forget({ service: `${one.service}/${group}` }), patiently);
      expect(durables.map(({ subject }) => subject).sort()).toEqual([`${one.service}:dead.replay`, one.subject]);
    });

    it('forgets one group or all of them, but rejects the name of the service alone', async () => {
      const { service, group, app, admin } = await startOrders();
      await app.close();
      await expect(admin.forget({ service })).rejects.toThrow(`'${service}/*'`);
      const first = await eventually(() => admin.forget({ service: `${service}/${service}` }), patiently);
      expect(new Set(first.durables.map(({ durableName }) => durableName))).toEqual(new Set([service]));
      const second = await admin.forget({ service: `${service}/*` });
      expect(new Set(second.durables.map(({ durableName }) => durableName))).toEqual(new Set([group]));
    });

    it('quotes a group for the shell when forget asks for one', async () => {
      const { service, group, app, admin } = await startOrders({}, undefined, fresh('$eu'));
      await app.close();
      await expect(admin.forget({ service })).rejects.toThrow(`'${service}/${group}'`);
    });

    it('keeps the dead letter of a group that is gone open, and replays it once the group runs elsewhere', async () => {
      let isFixed = false;
      const { service, group, subject, app, start, admin, emit } = await startOrders({}, () => {
        if (!isFixed) throw new NonRetriableException('no template');
      });
      const listOpen = async () => (await admin.deadLetters.list({ service })).items.map((item) => item.service);
      await emit();
      await eventually(async () => expect(await listOpen()).toHaveLength(2));
      await app.close();
      isFixed = true;
      const startWithoutGroup = () =>
        t.app({ controllers: [listenerFor(subject, {}, () => undefined)], server: { service } });
      const without = await startWithoutGroup();

      const reason = expect.stringContaining(`1 dead letter of "${group}"`);
      const replay = () => admin.deadLetters.replay({ service, all: true });
      expect(await replay()).toMatchObject({ done: 1, remaining: 0, warnings: [reason] });
      await expect(replay()).rejects.toMatchObject({ code: 'STAN_REJECTED', message: reason });
      expect(await listOpen()).toEqual([group]);

      // The record follows the instance that has started last.
      await without.close();
      await start();
      await startWithoutGroup();
      expect(await replay()).toMatchObject({ done: 1, warnings: [] });
    });

    it("lists the dead letters in a group's own queue under its service", async () => {
      const [service, group, subject, queue] = [fresh('orders'), fresh('receipts'), fresh('paid'), fresh('failed')];
      const fail = (): never => {
        throw new NonRetriableException('no template');
      };
      const controllers = [listenerFor(subject, { ...durableQueue(group), deadLetter: { subject: queue } }, fail)];
      await t.app({ controllers, server: { service } });
      await (await t.client()).emitAsync(subject, 1);
      await eventually(async () => {
        const { out } = await command('dead-letters', 'list', '--json', '--service', service);
        expect(JSON.parse(out)).toHaveLength(1);
      }, patiently);
    });

    it("takes a dead letter's sequence for the default group's queue if another group's queue has it too", async () => {
      const [service, subject, queue] = [fresh('orders'), fresh('paid'), fresh('rejected')];
      const fail = (): never => {
        throw new NonRetriableException('no template');
      };
      const controllers = [
        listenerFor(subject, { deadLetter: { subject: queue } }, fail),
        listenerFor(subject, { ...durableQueue(fresh('receipts')), deadLetter: { subject: fresh('failed') } }, fail),
      ];
      await t.app({ controllers, server: { service } });
      await (await t.client()).emitAsync(subject, 1);
      const list = async () => JSON.parse((await command('dead-letters', 'list', '--json', '--service', service)).out);
      await eventually(async () => expect(await list()).toHaveLength(2), patiently);
      expect(await command('dead-letters', 'show', '1', '--service', service)).toMatchObject({ exitCode: 0 });
      expect(await command('dead-letters', 'drop', '1', '--service', service)).toMatchObject({ exitCode: 0 });
      expect(await list()).toMatchObject([{ letter: { service: expect.stringContaining('receipts') } }]);
    });

    t.only('nack', 'prints each group whose events a command gives up, drops or forgets', async () => {
      const { service, group, subject, app, admin, emit } = await startOrders({ backoffMs: [3_600_000] }, () => {
        throw new Error('the partner is down');
      });
      const run = async (...argv: string[]) => (await command(...argv)).err.match(/^group .*/gm)?.sort();
      const forBoth = (text: string) => [service, group].map((name) => `group "${name}": ${text}`);
      const all = ['--all', '--service', service];
      await emit();
      await eventually(async () => (await admin.retries.list({ service })).items.length === 2, patiently);
      expect(await run('retries', 'dead-letter', ...all)).toEqual(forBoth('will dead-letter 1 event'));
      await eventually(async () => (await admin.deadLetters.list({ service })).items.length === 2, patiently);
      expect(await run('dead-letters', 'drop', '--dry-run', ...all)).toEqual(forBoth('would drop 1 dead letter'));
      expect(await run('dead-letters', 'drop', ...all)).toEqual(forBoth('dropped 1 dead letter'));
      await app.close();
      await emit();
      const add = ['dead-letters', 'add', subject, '--sequence', '2', '--service', `${service}/*`];
      expect(await run(...add)).toEqual(forBoth('will dead-letter 1 event'));
      expect(await run('forget', `${service}/*`, '--channel', subject, '--yes')).toEqual(forBoth('removed 1 durable'));
    });

    t.only('nack', 'lists the retries of all groups, and dead-letters a listed event only in its group', async () => {
      const { service, group, subject, admin, emit } = await startOrders({ backoffMs: [3_600_000] }, () => {
        throw new Error('the partner is down');
      });
      await emit();
      const list = async () => (await admin.retries.list({ service })).items;
      await eventually(
        async () => expect(await list()).toMatchObject([{ service }, { service: group, owner: service }]),
        patiently,
      );
      const sequences = [(await list())[0]!.sequence];
      expect(await admin.retries.deadLetter({ service, subject, sequences })).toMatchObject({ done: 1 });
      expect(await admin.retries.retry({ service, subject })).toMatchObject({ done: 1 });
    });
  },
  { clock: 'real' },
);
