import { beforeAll, describe, expect, it } from 'vitest';
import { moveService } from '../../lib/migrate/positions/move-service.js';
import { MigrationFixture, publish } from '../faults/migrate/fixture.js';
import { seededRandom } from '../faults/nemesis/random.js';
import { TrackedService } from '../faults/migrate/tracked-service.js';
import { fresh } from '../support/fresh.js';
import { goReader } from './toolchains.js';

const isAvailable = await goReader.isAvailable();
if (!isAvailable && process.env['CI'] === 'true') throw new Error('go is missing in CI');

describe.skipIf(!isAvailable)(`a service in Go${isAvailable ? '' : ' (skipped: Go is not installed)'}`, () => {
  beforeAll(() => goReader.prepare(), 500_000);

  it.each(['a group', 'a durable of one client'])(
    'resumes from its STAN position after the migration: %s',
    async (kind) => {
      const migration = await MigrationFixture.start('real');
      await migration.startCopying();
      const [channel, name] = [fresh('ticket:created'), fresh('orders')];
      const clientId = fresh('orders');
      const owner = kind === 'a group' ? { queueGroup: name } : { queueGroup: undefined, clientId };
      await publish(await migration.stanDriver(fresh('publisher')), channel, 30);
      const service = new TrackedService(migration, { channel, durableName: name, ...owner });
      await service.runMidway('stan', seededRandom(3));
      await migration.waitUntilCaughtUp(channel);
      const [moved] = await migration.run((endpoints) => moveService(endpoints, { name }, () => undefined));
      const { stream = '', consumer = '', unacked = 0 } = moved ?? {};
      const left = Array.from({ length: 30 }, (_, index) => index + 1).filter(
        (sequence) => !service.isHandled(sequence),
      );
      const seen = await goReader.read(migration.nats.url, stream, consumer, left.length);
      expect(seen).toEqual({
        sequences: left,
        payloads: left.map((sequence) => String(sequence - 1)),
        redelivered: left.map((_, index) => index < unacked),
      });
      expect(unacked).toBeGreaterThan(0);
    },
    120_000,
  );
});
