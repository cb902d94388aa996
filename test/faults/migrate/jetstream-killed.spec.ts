import { expect, it } from 'vitest';
import { JetStreamApiError } from '../../../lib/drivers/jetstream/jetstream-api.js';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { fresh } from '../../support/fresh.js';
import { seededRandom } from '../nemesis/random.js';
import { MigrationScene, publish } from './scene.js';
import { TrackedService } from './tracked-service.js';

it('a service receives exactly its unhandled events if JetStream is killed right after its migration', async () => {
  const scene = await MigrationScene.start('real');
  const publisher = await scene.stanDriver(fresh('publisher'));
  await scene.startCopying();
  for (const seed of [1, 2, 4]) {
    const [channel, name] = [fresh('ticket:created'), fresh('orders')];
    await publish(publisher, channel, 200);
    const service = new TrackedService(scene, { channel, durableName: name, queueGroup: name });
    await service.runMidway('stan', seededRandom(seed));
    await scene.untilLevel(channel);
    await scene.run(async (sides) => {
      const { api } = sides.jetstream;
      const putConsumer = api.putConsumer.bind(api);
      api.putConsumer = async (stream, config, action) => {
        const found = await putConsumer(stream, config, action);
        if (config.metadata?.['nestjs-stan.stage'] === 'ready') await scene.nats.kill();
        return found;
      };
      await moveService(sides, { name }, () => undefined);
    });
    await scene.nats.start();
    await service.runToEnd('jetstream', 1, 200);
    expect(service.repeated).toEqual([]);
  }
}, 200_000);

it('a step fails like a timeout if the JetStream connection is lost midway', async () => {
  const scene = await MigrationScene.start('embedded');
  const step = scene.run(async ({ jetstream }) => {
    await scene.nats.kill();
    await jetstream.connection.flush();
  });
  await expect(step).rejects.toMatchObject({ constructor: JetStreamApiError, isTransient: true });
});
