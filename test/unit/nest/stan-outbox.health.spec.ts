// @module-tag slow
import { Module } from '@nestjs/common';
import { StanHealthIndicator, StanModule, StanOutbox } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';

it('with outboxRelay: false, health reports an event that no instance publishes', async () => {
  const store = new MemoryEventStore();
  @Module({ imports: [StanModule.forRoot({ service: 'orders', store, outbox: true, outboxRelay: false })] })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 });
  cleanUpAfterTest(() => harness.close());
  const outbox = harness.get(StanOutbox);
  await store.transaction((tx) => outbox.add(tx, 'orders', 1));
  await harness.advance('61s');

  await eventually(() => outbox.problems().length > 0, { timeoutMs: 20_000 });
  expect(outbox.problems()).toEqual([expect.stringMatching(/1 event waiting.*outboxRelay: false/)]);
  expect(await harness.get(StanHealthIndicator).check('stan')).toMatchObject({ stan: { status: 'degraded' } });
}, 60_000);
