// STAN-FO-11 on a real cluster, and what it means for a migration. An event has to be sent while the close is being
// replicated, so the service stops again and again until that happens.
import { describe, expect, it } from 'vitest';
import { copyChannels } from '../../lib/migrate/copy/copy-channels.js';
import { openStreams } from '../../lib/migrate/open-streams.js';
import { moveService } from '../../lib/migrate/positions/move-service.js';
import { MigrationFixture, publish } from '../faults/migrate/fixture.js';
import { TrackedService } from '../faults/migrate/tracked-service.js';
import { fresh } from '../support/fresh.js';
import { createStanMonitor } from '../support/monitoring.js';
import type { RealServer } from '../support/real-server.js';
import { findRealServer } from '../support/real-server.js';
import { eventually, quietFor } from '../support/wait.js';

const attempts = 100;
/** Long enough for the followers to apply the close. */
const replicationMs = 500;

const ignore = () => undefined;
const copyOnce = {
  once: true,
  replicas: 1,
  signal: new AbortController().signal,
  onProgress: ignore,
  onWarning: ignore,
};

describe.skipIf(findRealServer() === undefined)('a migration from a real STAN cluster', () => {
  it('asks to move a service again if a new leader has an older position, and loses and repeats nothing', async () => {
    const migration = await MigrationFixture.start('cluster');
    const { topology } = migration.stan;
    if (topology === undefined) throw new Error('there is no cluster');
    const leader = await topology.leader();
    const followers = topology.nodes.filter((node) => node !== leader);
    const [channel, name, clientId] = [fresh('orders'), fresh('billing'), fresh('billing')];
    const publisher = await migration.stanDriver(fresh('publisher'));
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup: undefined, clientId });
    const lastSentOn = async (node: RealServer) =>
      (await createStanMonitor(() => node.monitoringUrl).subscriptions(channel))[0]?.last_sent ?? 0;
    const trailsLeader = async () =>
      Math.max(...(await Promise.all(followers.map(lastSentOn)))) < (await lastSentOn(leader));

    let publishedCount = 0;
    for (let attempt = 1; attempt <= attempts && !(await trailsLeader()); attempt += 1) {
      const stopped = new AbortController();
      const running = service.runToEnd('stan', 1, publishedCount + 1).finally(() => stopped.abort());
      for (; !stopped.signal.aborted; publishedCount += 1) await publish(publisher, channel, 1);
      await running;
      await quietFor(replicationMs);
    }
    expect(await trailsLeader()).toBe(true);

    const move = () => migration.run((endpoints) => moveService(endpoints, { clientId }, ignore));
    await publish(publisher, channel, 10);
    await publisher.close();
    await migration.run((endpoints) => copyChannels(endpoints, copyOnce));
    await move();
    await service.runToEnd('jetstream', 1, publishedCount + 10);

    await leader.kill();
    await topology.leader();
    await leader.start();
    await eventually(
      () =>
        expect(migration.run(openStreams)).rejects.toMatchObject({
          problem: 'too-early',
          next: { command: expect.stringMatching(/^migrate service/) },
        }),
      { timeoutMs: 30_000 },
    );

    await publish(await migration.stanDriver(fresh('publisher')), channel, 10);
    await migration.startCopying();
    await move();
    await migration.run(openStreams);
    await service.runToEnd('jetstream', 1, publishedCount + 20);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });
});
