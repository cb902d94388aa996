// @module-tag long
import { expect, it } from 'vitest';
import { JetStreamApiError } from '../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { fresh } from '../../support/fresh.js';
import { seededRandom } from '../nemesis/random.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

it('a service receives exactly its unhandled events if JetStream is killed right after its migration', async () => {
  const migration = await MigrationFixture.start('real');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await migration.startCopying();
  for (const seed of [1, 2, 4]) {
    const [channel, name] = [fresh('ticket:created'), fresh('orders')];
    await publish(publisher, channel, 200);
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
    await service.runMidway('stan', seededRandom(seed));
    await migration.waitUntilCaughtUp(channel);
    await migration.run(async (endpoints) => {
      const { api } = endpoints.jetstream;
      const putConsumer = api.putConsumer.bind(api);
      api.putConsumer = async (stream, config, action) => {
        const found = await putConsumer(stream, config, action);
        if (config.metadata?.['nestjs-stan.stage'] === 'ready') await migration.nats.kill();
        return found;
      };
      await moveService(endpoints, { name }, () => undefined);
    });
    await migration.nats.start();
    await service.runToEnd('jetstream', 1, 200);
    expect(service.repeated).toEqual([]);
  }
}, 200_000);

it('a step fails like a timeout if the JetStream connection is lost midway', async () => {
  const migration = await MigrationFixture.start('embedded');
  const step = migration.run(async ({ jetstream }) => {
    await migration.nats.kill();
    await jetstream.connection.flush();
  });
  await expect(step).rejects.toMatchObject({ constructor: JetStreamApiError, isTransient: true });
});
