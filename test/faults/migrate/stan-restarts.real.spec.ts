import { expect, it } from 'vitest';
import { openStreams } from '../../../lib/migrate/open-streams.js';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { readChannels } from '../../../lib/migrate/endpoints/channel-state.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { fresh } from '../../support/fresh.js';
import { startRealServer } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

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
