// @module-tag long
import { expect, it } from 'vitest';
import { readChannels } from '../../../lib/migrate/endpoints/channel-state.js';
import { readFirst } from '../../../lib/migrate/endpoints/first-event.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { ServerDatabase } from '../../support/postgres/server-database.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { eventually } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';
import { MemoryMove } from './whole-move/memory-move.js';

const postgres = usePostgres();

it('[STAN-SQL-3] a channel whose events expire after a restart is diverged only if the SQL store has lost it', async () => {
  const database = await ServerDatabase.create(postgres.url);
  cleanUpAfterTest(() => database.drop());
  const move = await MemoryMove.start({ store: 'given', args: [...database.flags, '-max_age', '10s'] });
  const migration = MigrationFixture.between(move.stan, move.nats);
  const readState = async () => (await migration.run(readChannels))[0];
  const sendThree = async () => {
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, 'orders', 3);
    await publisher.close();
  };
  await sendThree();
  await move.succeed('copy', '--once');
  await move.stan.restart();
  const expired = { channel: { msgs: 3 }, stream: { messages: 0 } };
  await eventually(async () => expect(await readState()).toMatchObject(expired), { intervalMs: 500 });
  // The store reads its clock once a second, so it may still send an event whose copy has expired.
  const reader = await migration.stanDriver(fresh('reader'));
  await eventually(async () => (await readFirst(reader, 'orders', { sequence: 3 }, { silenceMs: 500 })) === undefined);
  await reader.close();
  expect(await move.succeed('status')).not.toContain('diverged');
  await move.succeed('copy', '--once');
  expect((await readState())?.stream?.numbering.restarts).toBe(0);

  await move.stan.stop();
  await database.clear();
  await move.stan.restart();
  await sendThree();
  expect(await move.migrate('status')).toEqual({ code: 1, output: expect.stringMatching(/orders .*diverged/) });
  await move.succeed('copy', '--once');
  expect(await readState()).toMatchObject({ stream: { lastSequence: 6 } });
});
