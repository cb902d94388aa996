import { expect, it } from 'vitest';
import { finishMove } from '../../../lib/migrate/finish-move.js';
import { openStreams } from '../../../lib/migrate/open-streams.js';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { findCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

it.each([
  ['events', ['-mm', '100'], { max_msgs: 100 }],
  ['bytes', ['-mb', '3000', '-mm', '0'], { max_bytes: 3_000 + 300 * 128 }],
])("a stream gets its channel's limit of %s only if that drops no unread event", async (_, args, limits) => {
  const migration = await MigrationFixture.start('real', { args });
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  await migration.startCopying();
  const publisher = await migration.stanDriver(fresh('publisher'));
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  await publish(publisher, channel, 1);
  await service.runToEnd('stan', 1, 1);
  for (let events = 1; events < 300; events += 23) {
    await publish(publisher, channel, 23);
    await migration.waitUntilCaughtUp(channel);
  }
  await publisher.close();
  await migration.run((endpoints) => moveService(endpoints, { name }, () => undefined));
  await migration.run(openStreams);
  expect(await migration.run(finishMove)).toMatchObject({ withoutLimits: [channel] });
  await service.runToEnd('jetstream', 2, 300);
  await eventually(async () => expect(await migration.run(finishMove)).toMatchObject({ withoutLimits: [] }));
  const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
  expect(stream?.config).toMatchObject({ ...limits, duplicate_window: 120e9 });
});

it('events that newer ones have evicted from a finished stream are not reported as missing', async () => {
  const migration = await MigrationFixture.start('real', { args: ['-mm', '100'] });
  const channel = fresh('ticket:created');
  await migration.startCopying();
  const [old, moved] = [await migration.stanDriver(fresh('old')), await migration.jetStreamDriver(fresh('moved'))];
  await publish(old, channel, 50);
  await migration.waitUntilCaughtUp(channel);
  await migration.run(openStreams);
  await publish(old, channel, 20);
  await old.close();
  await eventually(() => migration.run(finishMove), { timeoutMs: 30_000 });
  const verified = async () => {
    const channels: VerifiedChannel[] = [];
    await migration.run((endpoints) => verifyCopy(endpoints, (result) => channels.push(result)));
    return channels;
  };
  await publish(moved, channel, 60);
  expect(await verified()).toMatchObject([{ equal: 40, missingCount: 0, droppedCount: 30 }]);
  // JetStream deduplicates the first of them by id.
  await publish(moved, channel, 120);
  expect(await verified()).toMatchObject([{ equal: 0, missingCount: 0, droppedCount: 70 }]);
  await moved.close();
});

it('streams get no byte limit if JetStream cannot reserve it for all of them', async () => {
  const natsConfig = 'jetstream { max_file_store: 1500MB }';
  const migration = await MigrationFixture.start('real', { args: ['-mb', '1000000000'], natsConfig });
  const channels = [fresh('orders'), fresh('mail')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  for (const channel of channels) await publish(publisher, channel, 3);
  await publisher.close();
  await migration.startCopying();
  for (const channel of channels) await migration.waitUntilCaughtUp(channel);
  await migration.run(openStreams);
  expect(await migration.run(finishMove)).toEqual({ channels: 2, events: 6, withoutLimits: [], hasMaxBytes: false });
  for (const channel of channels) {
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
    expect(stream).toMatchObject({ stage: 'finished', config: { max_msgs: 1_000_000, max_bytes: -1 } });
  }
});

const wantsMaxBytes = (more: string) => `
  accounts { shop { jetstream: { max_bytes_required: true, ${more} }, users: [{ user: mover, password: secret }] } }
  no_auth_user: mover`;

it.each([
  ['the limits of its channel', ['-mm', '100', '-mb', '3000'], 'old', { max_msgs: 100, max_bytes: 15_800 }, true],
  ['its max_bytes if the channel has no limit', ['-mm', '0', '-mb', '0'], 'new', { max_bytes: 1_000_000 }, true],
  ['its max_bytes if there is no room for more', ['-mb', '9000000'], 'new', { max_bytes: 1_000_000 }, false],
])('in an account that requires max_bytes, a stream ends up with %s', async (_, args, discard, limits, hasMaxBytes) => {
  const migration = await MigrationFixture.start('real', { args, natsConfig: wantsMaxBytes('max_file: 8MB') });
  const channel = fresh('ticket:created');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 50);
  await publisher.close();
  await migration.startCopying({ maxBytes: 1_000_000 });
  await migration.waitUntilCaughtUp(channel);
  const config = async () => (await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel)))?.config;
  expect(await config()).toMatchObject({ max_bytes: 1_000_000, discard });
  await migration.run(openStreams);
  expect(await migration.run(finishMove)).toMatchObject({ withoutLimits: [], hasMaxBytes });
  expect(await config()).toMatchObject({ ...limits, discard: 'old' });
});
