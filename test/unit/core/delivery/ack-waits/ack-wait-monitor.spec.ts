import { expect, it } from 'vitest';

import { JetStreamHarness, PipelineHarness } from '../../../../support/pipeline-harness.js';

it('a redelivery early in the ack wait, as after a restart of the server, is no warning', async () => {
  const harness = new PipelineHarness({ timeoutMs: 1_800_000 });
  await harness.arrive(1);
  await harness.clock.advance(50_000);
  await harness.arrive(1, { redeliveryCount: 1 });
  await harness.lastRun().succeed();
  expect(harness.eventsOf('ackWaitNear')).toEqual([]);
});

it.each([
  ['no cause without timeoutMs', () => new JetStreamHarness({ ackWaitMs: 30_000 }), undefined],
  ['lost in-progress acks', () => new JetStreamHarness({ ackWaitMs: 30_000, timeoutMs: 60_000 }), 'noContact'],
  ['a run beyond timeoutMs', () => new PipelineHarness({ ackWaitMs: 10_000, timeoutMs: 20_000 }), 'fixedAckWait'],
])('a redelivery at the end of the ack wait is a warning that names %s', async (_title, createHarness, cause) => {
  const harness = createHarness();
  await harness.arrive(1);
  await harness.clock.advance(30_100);
  await harness.arrive(1, { redeliveryCount: 1 });
  expect(harness.eventsOf('ackWaitNear').map((event) => [event.tookMs, event.cause])).toEqual([[30_100, cause]]);
});
