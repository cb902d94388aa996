// @module-tag long
import { expect, it } from 'vitest';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { runCli } from '../../../lib/cli/run-cli.js';
import { fresh } from '../../support/fresh.js';
import { testIo } from '../../support/test-io.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';
import { seededRandom } from '../nemesis/random.js';

const ignore = () => undefined;

it('JetStream commands find a channel that is still being copied, and its service', async () => {
  const migration = await MigrationFixture.start('real');
  await migration.startCopying();
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  await publish(await migration.stanDriver(fresh('publisher')), channel, 20);
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  await service.runMidway('stan', seededRandom(1));
  await migration.waitUntilCaughtUp(channel);
  await migration.run((endpoints) => moveService(endpoints, { name }, ignore));

  const run = async (...argv: string[]) => {
    const io = testIo({ env: { NATS_URL: migration.natsUrl, NATS_DRIVER: 'jetstream', NATS_CLUSTER_ID: 'any' } });
    const exitCode = await runCli(argv, io);
    return { exitCode, out: io.out(), err: io.err() };
  };
  expect(JSON.parse((await run('channels', '--json')).out)).toEqual([expect.objectContaining({ subject: channel })]);
  const peeked = await run('peek', channel, '--last', '2', '--json');
  expect(peeked).toMatchObject({ exitCode: 0, err: '' });
  expect(JSON.parse(peeked.out)).toMatchObject([{ data: 18 }, { data: 19 }]);
  expect(await run('find', channel, '--sequence', '20')).toMatchObject({ exitCode: 0 });
  expect(await run('pause', channel, '--service', name)).toMatchObject({ exitCode: 0, err: '' });
  expect((await run('paused')).out).toContain(channel);
  expect(await run('resume', channel, '--service', name)).toMatchObject({ exitCode: 0, err: '' });
  await service.runToEnd('jetstream', 1, 20);
  expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
});
