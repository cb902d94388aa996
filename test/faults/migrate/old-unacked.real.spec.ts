// @module-tag long
import { expect, it } from 'vitest';
import { moveService } from '../../../lib/migrate/positions/move-service.js';
import { fresh } from '../../support/fresh.js';
import { MigrationFixture, publish } from './fixture.js';

it('a service keeps unacked events that are thousands of events behind the last one', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [channel, name, count] = [fresh('ticket:created'), fresh('orders'), 10_000];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, count);
  const request = { subject: channel, durableName: name, queueGroup: name, ackWaitMs: 30_000, maxInFlight: 64 };
  const subscribed = { ...request, startAt: 'first' as const, manualAck: true, resumeAt: () => 'first' as const };
  const old = await migration.stanDriver(fresh('member'));
  await new Promise<void>((resolve) => {
    void old.subscribe(subscribed, (event) => {
      if (event.sequence % 2_000 !== 0) event.ack();
      if (event.sequence === count) resolve();
    });
  });
  await old.close();
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  const moved = await migration.run((endpoints) => moveService(endpoints, { name }, () => undefined));
  expect(moved).toMatchObject([{ lastSent: count, unacked: 5, dropped: 0 }]);
  const next = await migration.jetStreamDriver(fresh('member'));
  const seen: number[] = [];
  await next.subscribe(subscribed, (event) => {
    seen.push(event.sequence);
    event.ack();
  });
  await expect.poll(() => seen).toEqual([2_000, 4_000, 6_000, 8_000, 10_000]);
  await Promise.all([next.close(), publisher.close()]);
});
