// @module-tag long
import { expect, it } from 'vitest';
import { finishMove } from '../../../lib/migrate/finish-move.js';
import { openStreams } from '../../../lib/migrate/open-streams.js';
import { findCopiedStream, updateCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';

it("streams get none of STAN's limits of count and size, and the package's own channels no age limit", async () => {
  const migration = await MigrationFixture.start('real', { args: ['-mm', '100', '-mb', '30000', '-ma', '24h'] });
  const own = [
    'orders:dead',
    'orders:dead.replay',
    'orders:control',
    'orders:cron-schedules',
    'failed',
    'failed.replay',
  ];
  const publisher = await migration.stanDriver(fresh('publisher'));
  for (const channel of ['paid', ...own]) await publish(publisher, channel, 3);
  await publisher.close();
  await migration.startCopying();
  for (const channel of ['paid', ...own]) await migration.waitUntilCaughtUp(channel);
  await migration.run(openStreams);
  expect(await migration.run(finishMove)).toEqual({ channels: 7, events: 21 });
  for (const channel of ['paid', ...own]) {
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
    const config = { max_msgs: -1, max_bytes: -1, max_age: channel === 'paid' ? 86_400e9 : 0, duplicate_window: 120e9 };
    expect(stream, channel).toMatchObject({ stage: 'finished', config });
  }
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
  await migration.run(async ({ jetstream }) =>
    updateCopiedStream(jetstream, (await findCopiedStream(jetstream, channel))!, { max_msgs: 100 }),
  );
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

const wantsMaxBytes = (more: string) => `
  accounts { shop { jetstream: { max_bytes_required: true, ${more} }, users: [{ user: mover, password: secret }] } }
  no_auth_user: mover`;

it.each([
  ['a channel that fits', 'ticket:created', ['-mm', '100', '-mb', '3000'], 'old'],
  ['a channel without a limit', 'ticket:created', ['-mm', '0', '-mb', '0'], 'new'],
  ['a larger channel', 'ticket:created', ['-mb', '9000000'], 'new'],
  ['dead letters', 'orders:dead', ['-mm', '100', '-mb', '3000'], 'new'],
])(
  'in an account that requires max_bytes, the stream of %s keeps that of the copy',
  async (_, channel, args, discard) => {
    const migration = await MigrationFixture.start('real', { args, natsConfig: wantsMaxBytes('max_file: 8MB') });
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 50);
    await publisher.close();
    await migration.startCopying({ maxBytes: 1_000_000 });
    await migration.waitUntilCaughtUp(channel);
    await migration.run(openStreams);
    await migration.run(finishMove);
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
    expect(stream).toMatchObject({ stage: 'finished', config: { max_msgs: -1, max_bytes: 1_000_000, discard } });
  },
);
