// @module-tag long
import { describe, expect, it } from 'vitest';
import type { Driver } from '../../../lib/core/driver/driver.js';
import { listServices } from '../../../lib/migrate/positions/list-services.js';
import { moveService, moveServiceBack } from '../../../lib/migrate/positions/move-service.js';
import type { ServiceSelection } from '../../../lib/migrate/positions/service.js';
import { fresh } from '../../support/fresh.js';
import { seededRandom } from '../nemesis/random.js';
import { breakConnection, MigrationFixture, publish } from './fixture.js';
import type { MigrationFixtureOptions } from './fixture.js';
import { TrackedService } from './tracked-service.js';

const ignore = () => undefined;

/** A channel with events, and the migration steps for its service. */
async function startService(count: number, options: MigrationFixtureOptions = {}) {
  const migration = await MigrationFixture.start('real', options);
  await migration.startCopying();
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, count);
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  const move = async (selection: ServiceSelection = { name }) => {
    await migration.waitUntilCaughtUp(channel);
    return migration.run((endpoints) => moveService(endpoints, selection, ignore));
  };
  const back = (acceptsLoss = false) =>
    migration.run((endpoints) => moveServiceBack(endpoints, { name }, ignore, { acceptsLoss }));
  return { migration, channel, name, publisher, service, move, back };
}

/** Subscribes with a limited window, and acks nothing. */
async function hold(driver: Driver, channel: string, name: string, count: number): Promise<void> {
  const limits = { maxInFlight: count, ackWaitMs: 30_000, manualAck: true };
  let cameCount = 0;
  await new Promise<void>((resolve, reject) => {
    const request = { subject: channel, durableName: name, queueGroup: name, ...limits };
    driver
      .subscribe({ ...request, startAt: 'first', resumeAt: () => 'first' }, () => {
        cameCount += 1;
        if (cameCount === count) resolve();
      })
      .catch(reject);
  });
}

describe('migrating a service', () => {
  it('rejects a running service and names its client ids, but migrates a killed one immediately', async () => {
    const { migration, channel, name, service, move } = await startService(20);
    const members = [await migration.stanDriver('orders-0'), await migration.stanDriver('orders-1')];
    for (const member of members) await hold(member, channel, name, 3);
    await expect(move()).rejects.toMatchObject({
      problem: 'service-runs',
      message: expect.stringMatching(/orders-\d, orders-\d/) as string,
    });
    for (const member of members) await breakConnection(member);
    expect(await move()).toMatchObject([{ lastSent: 6, unacked: 6, dropped: 0, wasDone: false }]);
    await service.runToEnd('jetstream', 1, 20);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('reports unacked events that the limits of the channel have dropped', async () => {
    const { migration, channel, name, publisher, service, move } = await startService(20, { args: ['-mm', '20'] });
    const member = await migration.stanDriver('orders-0');
    await hold(member, channel, name, 10);
    await member.close();
    await publish(publisher, channel, 4);
    expect(await move()).toMatchObject([{ lastSent: 10, unacked: 6, dropped: 4 }]);
    await service.runToEnd('jetstream', 5, 24);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [], handledCount: 20 });
  });

  it('loses no event that the server sends after all unacked events were dropped', async () => {
    const { migration, channel, name, publisher, service, move } = await startService(20, { args: ['-mm', '20'] });
    const member = await migration.stanDriver('orders-0');
    await hold(member, channel, name, 10);
    await member.close();
    await publish(publisher, channel, 15);
    expect(await move()).toMatchObject([{ lastSent: 16, unacked: 1, dropped: 10 }]);
    await service.runToEnd('jetstream', 16, 35);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('rolls back only if STAN still has all unhandled events, or the loss is accepted', async () => {
    const { migration, channel, name, publisher, service, move, back } = await startService(20, {
      args: ['-mm', '20'],
    });
    const member = await migration.stanDriver('orders-0');
    await hold(member, channel, name, 10);
    await member.close();
    await move();
    await publish(publisher, channel, 5);
    await expect(back()).rejects.toMatchObject({ problem: 'would-lose' });
    // The service can still run on JetStream.
    await service.runMidway('jetstream', seededRandom(1));
    expect(await back(true)).toMatchObject([{ wasDone: false }]);
    await service.runToEnd('stan', 6, 25);
    expect(service.repeated).toEqual([]);
  });

  it('rolls back no channel if one of them cannot be rolled back', async () => {
    const { migration, channel, name, publisher, service, back } = await startService(20, { args: ['-mm', '20'] });
    const other = new TrackedService(migration, { ...service.subscription, channel: fresh('ticket:updated') });
    await publish(publisher, other.subscription.channel, 5);
    await Promise.all([service, other].map((one) => one.runMidway('stan', seededRandom(1))));
    await Promise.all([channel, other.subscription.channel].map((one) => migration.waitUntilCaughtUp(one)));
    await migration.run((endpoints) => moveService(endpoints, { name }, ignore));
    for (let times = 0; times < 2; times += 1) {
      await publish(publisher, channel, 15);
      await migration.waitUntilCaughtUp(channel);
    }
    await expect(back()).rejects.toMatchObject({ problem: 'would-lose' });
    const { services } = await migration.run(listServices);
    const locations = services.find((one) => one.name === name)?.positions.map(({ location }) => location);
    expect(locations).toEqual(['moved', 'moved']);
    await other.runToEnd('jetstream', 1, 5);
    await service.runToEnd('jetstream', 1, 50);
    const moved = await back();
    expect(moved.map(({ lastSent }) => lastSent).sort()).toEqual([5, 50]);
    expect((await back()).map(({ lastSent, wasDone }) => [lastSent, wasDone]).sort()).toEqual([
      [5, true],
      [50, true],
    ]);
  });

  it('leaves it working on JetStream if the rollback finds its client id taken on STAN', async () => {
    const { migration, publisher } = await startService(1);
    const [name, clientId] = [fresh('billing'), fresh('billing')];
    const services = [fresh('ticket'), fresh('order')].map(
      (channel) => new TrackedService(migration, { channel, durableName: name, queueGroup: undefined, clientId }),
    );
    for (const { subscription } of services) await publish(publisher, subscription.channel, 10);
    for (const service of services) await service.runMidway('stan', seededRandom(1));
    for (const { subscription } of services) await migration.waitUntilCaughtUp(subscription.channel);
    await migration.run((endpoints) => moveService(endpoints, { clientId }, ignore));
    const taken = await migration.stanDriver(clientId);
    const back = migration.run((endpoints) => moveServiceBack(endpoints, { clientId }, ignore));
    await expect(back).rejects.toMatchObject({ problem: 'service-runs' });
    await taken.close();
    for (const service of services) await service.runToEnd('jetstream', 1, 10);
    expect(services.flatMap(({ repeated }) => repeated)).toEqual([]);
  });

  it('rolls back a service that is paused on JetStream, and leaves it paused if that fails', async () => {
    const { migration, channel, publisher, service, move, back } = await startService(300, { args: ['-mm', '400'] });
    const random = seededRandom(5);
    await service.runMidway('stan', random);
    const [{ stream, consumer } = { stream: '', consumer: '' }] = await move();
    await service.runMidway('jetstream', random);
    const until = new Date(Date.now() + 3_600_000);
    await migration.run(({ jetstream }) => jetstream.api.pauseConsumer(stream, consumer, until));
    await back();
    const isPaused = async () =>
      (await migration.run(({ jetstream }) => jetstream.api.consumerInfo(stream, consumer))).paused;
    // The pause is now permanent, so that nothing consumes from JetStream.
    expect(await isPaused()).toBe(true);
    await service.runMidway('stan', random);
    await move();
    expect(await isPaused()).toBeUndefined();
    await migration.run(({ jetstream }) => jetstream.api.pauseConsumer(stream, consumer, until));
    await publish(publisher, channel, 400);
    await migration.waitUntilCaughtUp(channel);
    await expect(back()).rejects.toMatchObject({ problem: 'would-lose' });
    expect(await isPaused()).toBe(true);
    await migration.run(({ jetstream }) => jetstream.api.pauseConsumer(stream, consumer, undefined));
    await service.runToEnd('jetstream', 1, 700);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('limits its maxInFlight to what the server allows', async () => {
    const natsConfig = 'jetstream { limits { max_ack_pending: 10 } }';
    const migration = await MigrationFixture.start('embedded', { natsConfig });
    const [channel, clientId] = [fresh('ticket:created'), fresh('billing')];
    await publish(await migration.stanDriver(fresh('publisher')), channel, 200);
    const service = new TrackedService(migration, { channel, durableName: 'all', queueGroup: undefined, clientId });
    await service.runMidway('stan', seededRandom(2));
    await migration.startCopying();
    await migration.waitUntilCaughtUp(channel);
    await migration.run((endpoints) => moveService(endpoints, { clientId }, ignore));
    await service.runToEnd('jetstream', 1, 200);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('does not reset the position of a service that has already consumed from JetStream', async () => {
    const { service, move, back } = await startService(50);
    await service.runMidway('stan', seededRandom(3));
    const [first] = await move();
    expect(await move()).toMatchObject([{ ...first, wasDone: true }]);
    await service.runMidway('jetstream', seededRandom(4));
    expect(await move()).toMatchObject([{ wasDone: true }]);
    expect(await back()).toMatchObject([{ wasDone: false }]);
    expect(await back()).toMatchObject([{ wasDone: true }]);
    await service.runToEnd('stan', 1, 50);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it.each(['a group', 'a durable of one client'])('does not roll back %s while it runs on JetStream', async (kind) => {
    const { migration, channel, publisher } = await startService(1);
    const [name, clientId] = [fresh('billing'), fresh('billing')];
    const queueGroup = kind === 'a group' ? name : undefined;
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup, clientId });
    await service.runMidway('stan', seededRandom(3));
    await publish(publisher, channel, 10);
    await migration.waitUntilCaughtUp(channel);
    await migration.run((endpoints) => moveService(endpoints, { name }, ignore));
    const driver = await migration.jetStreamDriver(clientId);
    const limits = { maxInFlight: 64, ackWaitMs: 30_000, manualAck: true };
    const request = { subject: channel, durableName: name, queueGroup, ...limits };
    await driver.subscribe({ ...request, startAt: 'first', resumeAt: () => 'first' }, ignore);
    const back = () => migration.run((endpoints) => moveServiceBack(endpoints, { name }, ignore));
    await expect(back()).rejects.toMatchObject({ problem: 'service-runs' });
    await driver.close();
    expect(await back()).toMatchObject([{ wasDone: false }]);
    await service.runToEnd('stan', 1, 11);
    expect(service.repeated).toEqual([]);
  });

  it('migrates it again if it resumed on STAN after its migration', async () => {
    const { service, move } = await startService(50);
    await service.runMidway('stan', seededRandom(3));
    await move();
    await service.runMidway('stan', seededRandom(5));
    expect(await move()).toMatchObject([{ wasDone: false }]);
    await service.runToEnd('jetstream', 1, 50);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('migrates it again if it resumed on STAN after handling events on JetStream', async () => {
    const { migration, name, channel, publisher, service, move } = await startService(50);
    await service.runMidway('stan', seededRandom(3));
    await move();
    await service.runMidway('jetstream', seededRandom(4));
    await publish(publisher, channel, 50);
    await migration.waitUntilCaughtUp(channel);
    const readLocations = async () => {
      const { services } = await migration.run(listServices);
      return services.find((one) => one.name === name)?.positions.map(({ location }) => location);
    };
    expect(await readLocations()).toEqual(['moved']);
    await service.runToEnd('stan', 1, 100);
    // STAN does not know what was handled on JetStream.
    service.repeated.length = 0;
    expect(await readLocations()).toEqual(['stan']);
    expect(await move()).toMatchObject([{ lastSent: 100, unacked: 0, wasDone: false }]);
    expect(await readLocations()).toEqual(['moved']);
    expect(await move()).toMatchObject([{ wasDone: true }]);
    await publish(publisher, channel, 1);
    await migration.waitUntilCaughtUp(channel);
    await service.runToEnd('jetstream', 101, 101);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('migrates all its channels, or only the named ones', async () => {
    const { migration, name, publisher } = await startService(1);
    const channels = Array.from({ length: 12 }, () => fresh('ticket'));
    const services = channels.map(
      (channel) => new TrackedService(migration, { channel, durableName: name, queueGroup: name }),
    );
    for (const channel of channels) await publish(publisher, channel, 30);
    await Promise.all(services.map((service, index) => service.runMidway('stan', seededRandom(index))));
    await Promise.all(channels.map((channel) => migration.waitUntilCaughtUp(channel)));
    const move = (selection: ServiceSelection) =>
      migration.run((endpoints) => moveService(endpoints, selection, ignore));
    expect(await move({ name, channel: channels[3] })).toMatchObject([{ channel: channels[3], wasDone: false }]);
    const all = await move({ name });
    expect(all.filter(({ wasDone }) => wasDone).map(({ channel }) => channel)).toEqual([channels[3]]);
    expect(all.map(({ channel }) => channel).sort()).toEqual([...channels].sort());
    const { services: found } = await migration.run(listServices);
    expect(found.find((service) => service.name === name)?.positions.map(({ location }) => location)).toEqual(
      channels.map(() => 'moved'),
    );
    await Promise.all(services.map((service) => service.runToEnd('jetstream', 1, 30)));
    expect(services.flatMap(({ repeated, outOfOrder }) => [...repeated, ...outOfOrder])).toEqual([]);
  });

  it('suggests a similar service name', async () => {
    const { migration, service, move } = await startService(5);
    await service.runMidway('stan', seededRandom(1));
    const { name } = { name: service.subscription.durableName };
    await expect(move({ name: name.slice(0, -1) })).rejects.toMatchObject({
      problem: 'no-such-service',
      message: expect.stringContaining(`did you mean "${name}"?`) as string,
    });
    await expect(migration.run((endpoints) => moveService(endpoints, {}, ignore))).rejects.toMatchObject({
      problem: 'unclear-service',
    });
  });
});
