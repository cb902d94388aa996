// @module-tag slow
import { durableQueue, NonRetriableException } from 'nestjs-stan';
import { expect, it } from 'vitest';

import { runCli } from '../../../lib/cli/run-cli.js';
import { listenerFor } from '../../support/contract.js';
import type { Contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { contractByGroup } from '../../support/group-rows.js';
import { runCommand } from '../../support/run-command.js';
import { testIo } from '../../support/test-io.js';

async function forget(t: Contract, argv: readonly string[], input?: string) {
  const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl: NATS_MONITORING_URL, cliEnv } = t.broker;
  const env = { NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL, ...cliEnv };
  const io = testIo({ env, ...(input !== undefined && { answer: input }) });
  return { code: await runCli(['forget', ...argv], io), text: `${io.out()}${io.err()}` };
}

contractByGroup('nestjs-stan forget', (t, { getGroup }) => {
  /** A stopped service with durables on two subjects, and one unhandled event on the first. */
  const startService = async (options: (name: string) => object) => {
    const [name, first, second] = [fresh('orders'), fresh('placed'), fresh('paid')];
    const controllers = [first, second].map((subject) =>
      listenerFor(subject, options(getGroup(name)), () => undefined),
    );
    const service = await t.app({ controllers, server: getGroup(name) === name ? {} : { control: `${name}:control` } });
    const durables = async () => [
      ...(await t.broker.facts.subscriptions(first)),
      ...(await t.broker.facts.subscriptions(second)),
    ];
    return { ...service, name, first, second, durables };
  };

  it.each([
    ['a queue group', (name: string) => durableQueue(name)],
    ['a client', (name: string) => ({ durableName: name })],
  ])('removes only the durables of %s that is offline', async (_whose, options) => {
    const service = await startService(options);
    const other = await t.app({
      controllers: [listenerFor(service.first, durableQueue(fresh('billing')), () => undefined)],
    });
    await service.close();
    await (await t.client()).emitAsync(service.first, 1);
    const single = await forget(t, [service.name, '--channel', service.second, '--yes']);
    expect(single, single.text).toMatchObject({ code: 0 });
    expect(await t.broker.facts.subscriptions(service.second)).toEqual([]);
    const all = await forget(t, [service.name], 'y');
    expect(all, all.text).toMatchObject({ code: 0 });
    expect(all.text).toContain('never handle 1 event?');
    expect(await service.durables()).toHaveLength(1);
    expect(await forget(t, [service.name, '--yes'])).toMatchObject({ code: 2 });
    await other.close();
  });

  it('removes the durables of several subjects in one call', async () => {
    const service = await startService(durableQueue);
    await service.close();
    expect(await forget(t, [service.name, '--yes'])).toMatchObject({ code: 0 });
    expect(await service.durables()).toEqual([]);
  });

  it('does not rerun old replays, and drops pending dead-letter requests', async () => {
    const [name, subject] = [fresh('mails'), fresh('placed')];
    const runs: number[] = [];
    const handle = (id: number) => {
      if (runs.push(id) === 1) throw new NonRetriableException('no template');
    };
    const start = (options = {}) =>
      t.app({
        controllers: [listenerFor(subject, { ...durableQueue(getGroup(name)), ...options }, handle)],
        server: { service: name },
      });
    const first = await start();
    const client = await t.client();
    await client.emitAsync(subject, 1);
    await t.eventually(async () => {
      await runCommand(t.broker, 'dead-letters', 'replay', '1', '--handler', '--service', name);
      return runs.length === 2;
    });
    await first.close();
    await client.emitAsync(subject, 2);
    const added = await runCommand(t.broker, 'dead-letters', 'add', subject, '--service', name, '--sequence', '2');
    expect(added).toMatchObject({ exitCode: 0 });
    const forgotten = await forget(t, [name, '--yes']);
    expect(forgotten).toMatchObject({ code: 0, text: expect.stringContaining(`--channel ${name}:dead.replay`) });
    expect(await forget(t, [name, '--yes'])).toMatchObject({ code: 2 });

    const second = await start({ startAt: 'lastReceived' });
    await t.eventually(() => runs.includes(2));
    await t.pass(300);
    expect(runs).toEqual([1, 1, 2]);
    await second.close();
    expect(await forget(t, [name, '--yes', '--channel', `${name}:dead.replay`])).toMatchObject({ code: 0 });
    // An ephemeral consumer that the service used at start may not have expired yet.
    const subscriptions = await t.broker.facts.subscriptions(`${name}:dead.replay`);
    expect(subscriptions.filter(({ is_durable }) => is_durable)).toEqual([]);
  });

  it('fails while an instance is connected', async () => {
    const service = await startService(durableQueue);
    const refused = await forget(t, [service.name, '--yes']);
    expect(refused.code).toBe(2);
    expect(refused.text).toContain(`"${service.name}" still reads`);
    expect(await service.durables()).toHaveLength(2);
  });

  it.each([
    ['it cannot prompt for confirmation', undefined, 'add --yes'],
    ['the user declines', 'n', 'nothing was changed'],
    ['the prompt gets no input', '', 'nothing was changed'],
  ])('changes nothing if %s', async (_why, input, text) => {
    const service = await startService(durableQueue);
    await service.close();
    const kept = await forget(t, [service.name], input);
    expect(kept.code).toBe(2);
    expect(kept.text).toContain(text);
    expect(await service.durables()).toHaveLength(2);
  });

  it('skips a subject that the service has paused', async () => {
    const name = fresh('orders');
    const subject = fresh('placed');
    const { server } = await t.app({
      controllers: [listenerFor(subject, durableQueue(getGroup(name)), () => undefined)],
      server: { control: `${name}:control` },
    });
    await server.pause({ subject });
    const { clusterId } = t.broker;
    const refused = await forget(t, [name, '--channel', subject, '--yes', '--cluster', clusterId]);
    expect(refused.code).toBe(2);
    // This address leads to the same server.
    expect(refused.text).toContain(`nestjs-stan resume ${subject} --service ${name} --cluster ${clusterId}`);
  });
});
