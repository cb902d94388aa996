// @module-tag long
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { startJetStreamCluster } from '../../support/jetstream-topologies.js';
import { startRealServer } from '../../support/real-server.js';
import { closeTopology } from '../../support/topologies.js';
import { latch } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';
import { MemoryMove } from './whole-move/memory-move.js';

// In a cluster, the ack floor is 0 before the first ack on every version of nats-server.
it('a service that moves back keeps its first event on JetStream if that was deferred', async () => {
  const cluster = await startJetStreamCluster(fresh('none'));
  cleanUpAfterTest(() => closeTopology(cluster));
  const move = new MemoryMove(await startRealServer({ store: 'memory' }), await cluster.leader());
  const migration = MigrationFixture.between(move.stan, move.nats);
  const names = { durableName: 'billing', queueGroup: 'billing' };
  const service = new TrackedService(migration, { channel: 'orders', ...names });
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, 'orders', 10);
  await service.runToEnd('stan', 1, 10);
  await publish(publisher, 'orders', 1);
  await publisher.close();
  await move.succeed('copy', '--once');
  await move.succeed('service', 'billing');

  const driver = await migration.jetStreamDriver(fresh('member'));
  const deferred = latch();
  const limits = { maxInFlight: 1, ackWaitMs: 30_000, manualAck: true };
  await driver.subscribe(
    { subject: 'orders', ...names, ...limits, startAt: 'first', resumeAt: () => 'first' },
    (message) => {
      message.retryAfter?.(600_000);
      deferred.open();
    },
  );
  await deferred.promise;
  await driver.close();

  await move.succeed('back', 'billing');
  await service.runToEnd('stan', 1, 11);
  expect(service.repeated).toEqual([]);
});
