// @module-tag long
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { startRealServer } from '../../support/real-server.js';
import { testIo } from '../../support/test-io.js';
import { seededRandom } from '../nemesis/random.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

async function migrate(migration: MigrationFixture, monitoring: string, ...args: string[]) {
  const io = testIo();
  const endpointFlags = ['--servers', migration.stanUrl, '--monitoring', monitoring, '--to', migration.natsUrl];
  const code = await runMigrate([...args, '--cluster', migration.stan.clusterId, ...endpointFlags], io);
  return { code, output: io.out() + io.err() };
}

describe('migrating from a Raft cluster', () => {
  it('queries the leader, and never relies on a follower or a partitioned server', async () => {
    const migration = await MigrationFixture.start('cluster');
    const { topology, monitoringUrl: all = '' } = migration.stan;
    const leader = await topology?.leader();
    const follower = topology?.nodes.find((node) => node !== leader);
    if (topology === undefined || follower === undefined) throw new Error('there is no follower');
    const [channel, name] = [fresh('ticket:created'), fresh('orders')];
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 100);
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
    await service.runMidway('stan', seededRandom(5));
    await migration.startCopying();
    await migration.waitUntilCaughtUp(channel);
    expect(await migrate(migration, follower.monitoringUrl, 'service', name)).toMatchObject({
      code: 1,
      output: expect.stringContaining('does not lead its cluster'),
    });
    topology.partition?.(follower);
    expect(await migrate(migration, follower.monitoringUrl, 'status')).toMatchObject({
      code: 1,
      output: expect.stringContaining('cut off'),
    });
    expect(await migrate(migration, all, 'service', name)).toMatchObject({ code: 0 });
    await service.runToEnd('jetstream', 1, 100);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });
});

it('the channels of all partitioned servers are migrated, and none is silently skipped', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'migrate-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const partOf = (channel: string) => {
    const file = join(folder, `${channel}.conf`);
    writeFileSync(file, `streaming { partitioning: true, store_limits { channels { "${channel}": {} } } }`);
    return ['-c', file];
  };
  const [clusterId, channels] = [fresh('cluster'), ['orders', 'mail']];
  const first = await startRealServer({ clusterId, args: partOf('orders') });
  const second = await startRealServer({ clusterId, args: [...partOf('mail'), '-ns', first.url] });
  const nats = await startRealServer({ kind: 'jetstream' });
  const migration = MigrationFixture.between(first, nats);
  const publisher = await migration.stanDriver(fresh('publisher'));
  for (const channel of channels) await publish(publisher, channel, 3);
  expect(await migrate(migration, first.monitoringUrl, 'plan')).toMatchObject({
    code: 1,
    output: expect.stringContaining('partitioning'),
  });
  const both = `${first.monitoringUrl},${second.monitoringUrl}`;
  expect(await migrate(migration, both, 'copy', '--once')).toMatchObject({ code: 0 });
  expect((await migrate(migration, both, 'verify')).output).toMatch(/mail: 3 events equal[^]*orders: 3 events equal/);
  await publisher.close();
});
