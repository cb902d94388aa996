// @module-tag long
import { expect, it } from 'vitest';
import type { Driver } from '../../../lib/core/driver/driver.js';
import { lookUpDurable } from '../../../lib/migrate/positions/stan-durable.js';
import { writeStanPosition } from '../../../lib/migrate/positions/stan-position.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { latch } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';

it('advancing a durable acks its only pending event, although the first redelivery does not arrive in time', async () => {
  const migration = await MigrationFixture.start('real');
  const driver = await migration.stanDriver('nestjs-stan-migrate-billing');
  cleanUpAfterTest(() => driver.close());
  await publish(driver, 'orders', 1);
  const group = { durableName: 'billing', queueGroup: 'billing' };
  const delivered = latch();
  const subscription = await driver.subscribe(
    {
      ...group,
      subject: 'orders',
      startAt: 'first',
      resumeAt: () => 'first',
      manualAck: true,
      maxInFlight: 1,
      ackWaitMs: 30_000,
    },
    () => delivered.open(),
  );
  await delivered.promise;
  await subscription.close();

  let attempts = 0;
  const slowDriver: Pick<Driver, 'on' | 'subscribe'> = {
    on: (listener) => driver.on(listener),
    subscribe: (request, onEvent) => driver.subscribe(request, (attempts += 1) === 1 ? () => undefined : onEvent),
  };
  await migration.run(async ({ stan: { monitoring } }) => {
    const lookUp = () => lookUpDurable(monitoring, { ...group, channel: 'orders', clientId: undefined });
    const access = { monitoring, driver: slowDriver as Driver };
    await writeStanPosition(access, await lookUp(), { lastSent: 1, unacked: [] }, () => undefined);
    expect(await lookUp()).toMatchObject({ lastSent: 1, pendingCount: 0 });
  });
});
