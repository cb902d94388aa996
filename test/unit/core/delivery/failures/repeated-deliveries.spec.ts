import { expect, it } from 'vitest';

import { PipelineHarness } from '../../../../support/pipeline-harness.js';

function createHarness(options: object, canExtendAckWait = false) {
  const suspects: number[] = [];
  const harness = new PipelineHarness(options, undefined, {
    canExtendAckWait,
    onRepeatedDelivery: ({ sequence }, crash) => {
      if (crash !== 'unlikely') suspects.push(sequence);
    },
  });
  return Object.assign(harness, { suspects });
}

const queues = [{}, { concurrency: 2 }, { lane: () => undefined }];

it.each(queues)(
  'an event is suspected from its fifth delivery although a new one came first, with %o',
  async (options) => {
    const harness = createHarness(options);
    await harness.arrive(9);
    await harness.lastRun().succeed();
    await harness.clock.advance(5_000);
    await harness.arrive(1, { redeliveryCount: 3 });
    await harness.arrive(2, { redeliveryCount: 4 });
    expect(harness.suspects).toEqual([2]);
  },
);

it.each([
  [{}, [1]],
  [{ concurrency: 2 }, []],
])('the first event is suspected from its third delivery unless events can queue: %o', async (options, suspects) => {
  const harness = createHarness(options);
  await harness.arrive(1, { redeliveryCount: 2 });
  expect(harness.suspects).toEqual(suspects);
});

it.each([
  ['is no longer suspected a second after the ack of such an event', 1_000, true, []],
  ['is still suspected right after that ack, which a crash would lose', 999, true, [2]],
  ['is still suspected after such an event has failed', 1_000, false, [2]],
])('a backlog that was delivered many times %s', async (_title, ms, succeeds, suspects) => {
  const harness = createHarness({ concurrency: 1 });
  await harness.arrive(1, { redeliveryCount: 3 });
  await (succeeds ? harness.lastRun().succeed() : harness.lastRun().fail(new Error('no')));
  await harness.clock.advance(ms);
  await harness.arrive(2, { redeliveryCount: 9 });
  expect(harness.suspects).toEqual(suspects);
});

it('on JetStream, where doctor finds a crash loop, a backlog from a stopped instance is not suspected', async () => {
  const harness = createHarness({ concurrency: 2 }, true);
  await harness.arrive(1, { redeliveryCount: 9 });
  expect([harness.lastRun().sequence, harness.suspects]).toEqual([1, []]);
});

it('deliveries during which the event has waited here are no sign of a crash', async () => {
  const harness = createHarness({ concurrency: 1 });
  await harness.arrive(1);
  for (let redeliveryCount = 0; redeliveryCount <= 5; redeliveryCount += 1)
    await harness.arrive(2, { redeliveryCount });
  await harness.lastRun().succeed();
  expect([harness.lastRun().sequence, harness.suspects]).toEqual([2, []]);
});

it('at most maxInFlight events are reported', async () => {
  const harness = createHarness({ maxInFlight: 2 });
  for (const sequence of [1, 2, 3]) {
    await harness.arrive(sequence, { redeliveryCount: 9 });
    await harness.lastRun().succeed();
  }
  expect(harness.suspects).toEqual([1, 2]);
});
