// @module-tag long
import { expect, it, vi } from 'vitest';
import { StanDriver } from '../../../lib/drivers/stan/stan-driver.js';
import { openCaughtUpStreams, openStreams } from '../../../lib/migrate/open-streams.js';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { readChannels } from '../../../lib/migrate/endpoints/channel-state.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { StanMonitoring } from '../../../lib/stan-monitoring/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { startRealServer } from '../../support/real-server.js';
import type { RealServerOptions } from '../../support/real-server.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { closeTopology, startTopology } from '../../support/topologies.js';
import { eventually, latch } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';
import { MemoryMove } from './whole-move/memory-move.js';

it('a STAN server that restarts empty counts as a new source, whose events are copied and forwarded', async () => {
  const stan = await startRealServer();
  const migration = MigrationFixture.between(stan, await startRealServer({ kind: 'jetstream' }));
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  const publishSome = async (count: number) => {
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, count);
    await publisher.close();
  };
  const state = () => migration.run(async (endpoints) => (await readChannels(endpoints))[0]);
  const untilStored = (messages: number) =>
    eventually(async () => expect(await state()).toMatchObject({ behind: 0, stream: { messages } }), {
      timeoutMs: 30_000,
    });
  await publishSome(5);
  await migration.startCopying();
  await untilStored(5);

  await stan.restart({ state: 'lost' });
  // More events than before, so that the sequences alone do not reveal the restart.
  await publishSome(7);
  await untilStored(12);
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  await service.runToEnd('stan', 1, 7);
  await publishSome(2);
  await untilStored(14);
  expect(await migration.run((endpoints) => moveService(endpoints, { name }, () => undefined))).toMatchObject([
    { lastSent: 12 },
  ]);
  await new TrackedService(migration, service.subscription).runToEnd('jetstream', 13, 14);

  await migration.run(openStreams);
  await publishSome(1);
  await untilStored(15);
  await stan.restart({ state: 'lost' });
  await publishSome(10);
  await untilStored(25);
  const verified: VerifiedChannel[] = [];
  await migration.run((endpoints) => verifyCopy(endpoints, (result) => verified.push(result)));
  expect(verified).toMatchObject([{ equal: 10, missingCount: 0, differentCount: 0 }]);
});

async function startMove(options?: RealServerOptions) {
  const move = await MemoryMove.start(options);
  const migration = MigrationFixture.between(move.stan, move.nats);
  const send = async (count: number) => {
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, 'orders', count);
    await publisher.close();
  };
  const readState = () => migration.run(async (endpoints) => (await readChannels(endpoints))[0]);
  const createService = () =>
    new TrackedService(migration, {
      channel: 'orders',
      durableName: 'billing',
      queueGroup: undefined,
      clientId: 'billing-0',
    });
  return { move, send, readState, createService };
}

it.each([0, 3])('a copy of 3 events is not reported as equal to a restarted channel with %i', async (count) => {
  const { move, send } = await startMove();
  await send(3);
  await move.succeed('copy', '--once');
  await move.stan.restart({ state: 'lost' });
  await send(count);
  expect(await move.migrate('status')).toEqual({ code: 1, output: expect.stringMatching(/orders .*diverged/) });
  expect(await move.migrate('verify')).toMatchObject({ code: 1 });
});

it('events that reuse the sequences of forwarded ones are forwarded after a quiet restart', async () => {
  const { move, send, readState } = await startMove();
  await send(1);
  move.startCopier();
  await move.succeed('open');
  const monitoring = new StanMonitoring({ url: move.stan.monitoringUrl });
  // The second restart finds no copied event to compare.
  for (const messages of [3, 5]) {
    await move.stan.restart({ state: 'lost' });
    const isForwarding = async () =>
      (await monitoring.channelz('orders', { subscriptions: true }))?.subscriptions?.some((row) => row.is_durable) ===
      true;
    await eventually(isForwarding, { timeoutMs: 30_000 });
    await send(2);
    await move.succeed('status', '--wait');
    expect(await readState()).toMatchObject({ stream: { messages } });
  }
});

it('new events are forwarded if STAN restarts empty while the forwarder subscribes', async () => {
  const { move, send, readState } = await startMove();
  await send(3);
  await move.succeed('copy', '--once');
  await MigrationFixture.between(move.stan, move.nats).run(openCaughtUpStreams);
  const proxy = await startTcpProxy(() => move.stan.port);
  const subscribing = latch();
  const { subscribe } = StanDriver.prototype;
  const spy = vi.spyOn(StanDriver.prototype, 'subscribe').mockImplementation(function (this: StanDriver, ...args) {
    if (args[0].durableName !== undefined && !subscribing.isOpen()) {
      proxy.refuse();
      subscribing.open();
    }
    return subscribe.apply(this, args);
  });
  cleanUpAfterTest(() => spy.mockRestore());
  new MemoryMove(Object.create(move.stan, { url: { value: proxy.url } }), move.nats).startCopier();
  await subscribing.promise;
  await move.stan.restart({ state: 'lost' });
  await send(2);
  proxy.restore();
  await move.succeed('status', '--wait');
  expect(await readState()).toMatchObject({ stream: { messages: 5 } });
});

it('a channel whose events have all expired counts as restarted only if STAN has lost it', async () => {
  const { move, send, readState } = await startMove({ store: 'file', args: ['-max_age', '4s'] });
  await send(3);
  await move.succeed('copy', '--once');
  const empty = { channel: { msgs: 0 }, stream: { messages: 0 } };
  await eventually(async () => expect(await readState()).toMatchObject(empty), { timeoutMs: 30_000, intervalMs: 500 });
  await move.stan.restart();
  await move.succeed('copy', '--once');
  expect((await readState())?.stream?.numbering.restarts).toBe(0);

  await move.stan.restart({ state: 'lost' });
  await send(5);
  await move.succeed('copy', '--once');
  expect(await readState()).toMatchObject({ stream: { lastSequence: 8 } });
});

it('a moved service keeps the unread events that STAN has lost', async () => {
  const { move, send, createService } = await startMove();
  await send(2);
  const service = createService();
  await service.runToEnd('stan', 1, 2);
  await send(3);
  await move.succeed('copy', '--once');
  await move.succeed('service', 'billing');
  await move.stan.restart({ state: 'lost' });
  await move.succeed('copy', '--once');
  const output = expect.stringMatching(/3 events .* exist only on JetStream/);
  expect(await move.migrate('back', 'billing')).toEqual({ code: 1, output });
  // A start on STAN creates a durable whose position lies after those events.
  await createService().runToEnd('stan', 1, 0);
  await move.succeed('service', 'billing');
  await service.runToEnd('jetstream', 1, 5);
  expect(service.repeated).toEqual([]);
});

it('a server with an empty channel is not taken for a restarted one if it predates the copied events', async () => {
  const staging = await startRealServer();
  const { move, send } = await startMove({ clusterId: staging.clusterId });
  await send(3);
  await move.succeed('copy', '--once');
  const reader = await MigrationFixture.between(staging, move.nats).stanDriver(fresh('reader'));
  await reader.ensureChannel('orders');
  const output = expect.stringContaining('points to another system');
  expect(await new MemoryMove(staging, move.nats).migrate('copy', '--once')).toEqual({ code: 1, output });
});

it.each([0, 1])('a restarted system with the same cluster id and %i channels skips foreign copies', async (count) => {
  const { move, send, readState, createService } = await startMove();
  await send(3);
  await createService().runToEnd('stan', 1, 3);
  await move.succeed('copy', '--once');
  await move.succeed('service', 'billing');
  const before = await readState();

  const stan = await startRealServer({ clusterId: move.stan.clusterId, store: 'file' });
  const other = new MemoryMove(stan, move.nats);
  if (count > 0) await createChannel(other, 'mails');
  await stan.restart();
  await other.succeed('copy', '--once');
  expect((await other.migrate('status')).output).toMatch(/skipped the copies .*orders/);
  expect(await other.migrate('back', 'billing')).toEqual({ code: 1, output: expect.stringContaining('no durable') });
  expect((await readState())?.stream).toEqual(before?.stream);
});

it('two systems with the same cluster id stay apart if they share an unused channel', async () => {
  const { move, send, readState } = await startMove();
  await send(3);
  const other = new MemoryMove(await startRealServer({ clusterId: move.stan.clusterId }), move.nats);
  await createChannel(other, 'mails');
  for (const { stan, nats } of [move, other])
    await (await MigrationFixture.between(stan, nats).stanDriver(fresh('reader'))).ensureChannel('shared');
  await move.succeed('copy', '--once');
  const before = await readState();
  await other.succeed('copy', '--once');
  for (const system of [move, other]) await system.succeed('status');
  expect((await readState())?.stream).toEqual(before?.stream);
});

it('a missing channel counts as lost if STAN has another channel of the same migration', async () => {
  const { move } = await startMove();
  for (const channel of ['orders', 'mails']) {
    await createChannel(move, channel);
    await move.succeed('copy', '--once');
  }
  await move.stan.restart({ state: 'lost' });
  await createChannel(move, 'mails');
  expect(await move.migrate('status')).toEqual({ code: 1, output: expect.stringMatching(/orders .*diverged/) });
});

it('a channel that STAN has deleted as inactive is skipped with a warning, and not recreated', async () => {
  const { move, send } = await startMove({ args: ['-mi', '3s'] });
  const monitoring = new StanMonitoring({ url: move.stan.monitoringUrl });
  await send(3);
  await move.succeed('copy', '--once');
  const isDeleted = async () => (await monitoring.channelz('orders')) === undefined;
  await eventually(isDeleted, { timeoutMs: 30_000 });
  expect(await move.succeed('verify')).toMatch(/skipped the copies .*orders/);
  await move.succeed('copy', '--once');
  expect(await isDeleted()).toBe(true);
});

it('one channel can be opened although the stream of another belongs to a different cluster', async () => {
  const { move, send } = await startMove();
  await send(3);
  await move.succeed('copy', '--once');
  const other = new MemoryMove(await startRealServer(), move.nats);
  for (const channel of ['audit', 'invoices', 'mails', 'orders']) await createChannel(other, channel);
  // The first three copies are the sample that identifies the system, so they must exist before the step.
  expect((await other.migrate('copy', '--once')).output).toContain('orders');
  other.startCopier();
  await other.succeed('open', '--channel', 'mails');
});

async function createChannel({ stan, nats }: MemoryMove, channel: string): Promise<void> {
  const publisher = await MigrationFixture.between(stan, nats).stanDriver(fresh('publisher'));
  await publish(publisher, channel, 1);
  await publisher.close();
}

it('a monitored server that has become a standby is not taken for one without channels', async () => {
  const topology = await startTopology('ft');
  cleanUpAfterTest(() => closeTopology(topology));
  const active = await topology.leader();
  const monitoring = new StanMonitoring({ url: topology.nodes.find((node) => node !== active)?.monitoringUrl ?? '' });
  const migration = MigrationFixture.between(active, await startRealServer({ kind: 'jetstream' }));
  const reading = migration.run(({ stan, jetstream }) => readChannels({ stan: { ...stan, monitoring }, jetstream }));
  await expect(reading).rejects.toThrow('standby');
});
