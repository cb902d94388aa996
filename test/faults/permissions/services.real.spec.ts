// @module-tag slow
import { expect, it } from 'vitest';
import { listenerFor } from '../../support/contract.js';
import { createResponder } from '../../support/requests.js';
import { eventually } from '../../support/wait.js';
import { readTable, runCommonFeatures, runOptionalFeatures, startSystem } from './fixture.js';

it('on JetStream, a service and the commands need no other permissions', async () => {
  const commands = readTable('Permissions for commands');
  const system = await startSystem('jetstream', {
    shop: readTable('Permissions of every service'),
    reader: commands.slice(0, 3),
    operator: commands,
  });
  await runCommonFeatures(system, 'reader', 'operator');
  await system.run('operator', 'forget shop --yes');
  expect(system.listViolations()).toEqual([]);
});

it('on JetStream, the optional features and their commands need no other permissions', async () => {
  const shop = [...readTable('Permissions of every service'), ...readTable('Permissions for features')];
  const system = await startSystem('jetstream', { shop, operator: readTable('Permissions for commands') });
  await runOptionalFeatures(system);
  expect(system.listViolations()).toEqual([]);
});

it("with existing: 'update', a service raises a limit with the permission of that row", async () => {
  const update = readTable('Permissions for features').filter(([feature]) => feature!.includes('existing'));
  const system = await startSystem('jetstream', { shop: [...readTable('Permissions of every service'), ...update] });
  for (const maxAgeMs of [3_600_000, 7_200_000]) {
    const listener = listenerFor('order.placed', {}, () => undefined);
    const service = await system.startService([listener], false, { existing: 'update', stream: { maxAgeMs } });
    await service.client.emitAsync('order.placed', {});
    const streams = await fetch(`${system.server.monitoringUrl}/jsz?streams=1&config=1`);
    expect((await streams.json()).account_details.flatMap(({ stream_detail = [] }) => stream_detail)).toContainEqual(
      expect.objectContaining({
        config: expect.objectContaining({ subjects: ['order.placed'], max_age: maxAgeMs * 1e6 }),
      }),
    );
    await service.close();
  }
  expect(system.listViolations()).toEqual([]);
});

it.each([
  ['with', true],
  ['without', false],
])('%s CONSUMER.LIST, a service handles a backlog and is healthy', async (_, mayList) => {
  const shop = readTable('Permissions of every service').filter(
    (row) => mayList || !row.join().includes('CONSUMER.LIST'),
  );
  const system = await startSystem('jetstream', { shop });
  const publisher = await system.startService([listenerFor('order.paid', {}, () => undefined)]);
  for (const id of [1, 2]) await publisher.client.emitAsync('order.placed', id);
  await publisher.close();
  const handled: number[] = [];
  const { log, server } = await system.startService([
    listenerFor('order.placed', {}, (id: number) => void handled.push(id)),
  ]);
  await eventually(() => {
    const isSizeLogged = log.some(({ text }) => text.includes('2 events are stored'));
    const violations = mayList ? [] : [expect.stringContaining('CONSUMER.LIST')];
    expect([handled.length, isSizeLogged, system.listViolations()]).toEqual([2, mayList, violations]);
  });
  expect(server.problems()).toEqual([]);
});

it('doctor names a running service that may not report its health', async () => {
  const system = await startSystem('jetstream', {
    shop: readTable('Permissions of every service').filter((row) => !row.join().includes('.members')),
    operator: readTable('Permissions for commands'),
  });
  const { server } = await system.startService([listenerFor('order.placed', {}, () => undefined)]);
  const { findings } = await system.openAdmin('operator').overview();
  expect(findings).toContainEqual(expect.objectContaining({ rule: 'health-unchecked', service: 'shop' }));
  expect(server.problems()).toEqual([]);
});

it('on NATS Streaming, a service and the commands need no other permissions', async () => {
  const system = await startSystem('stan', { shop: readTable('Permissions on NATS Streaming') });
  await runCommonFeatures(system, 'shop', 'shop');
  const { client } = await system.startService([createResponder('price.get', () => 45)], true);
  expect(await client.sendAsync('price.get')).toBe(45);
  expect(system.listViolations()).toEqual([]);
});
