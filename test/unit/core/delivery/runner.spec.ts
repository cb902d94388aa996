import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, vi } from 'vitest';

import { UnfinishedHandlerError } from '../../../../lib/core/errors/delivery.js';
import { settled } from '../../../support/fake-clock.js';
import { PipelineHarness } from '../../../support/pipeline-harness.js';

const ackWaitMs = 10_000;

it.each([
  [undefined, 1, 1],
  ['skipped', 1, 0],
  ['left', 0, 0],
] as const)(
  'a run with the outcome %s sends %i acks, and counts as handled %i times',
  async (outcome, acks, handled) => {
    const harness = new PipelineHarness();
    const message = await harness.arrive(1);
    await harness.lastRun().succeed(outcome);
    expect([message.acks, harness.pipeline.counts.handled, harness.pipeline.runningCount()]).toEqual([
      acks,
      handled,
      0,
    ]);
  },
);

it('a run does not see the async context that an earlier one has entered', async () => {
  const storage = new AsyncLocalStorage<number>();
  const harness = new PipelineHarness();
  const seen: unknown[] = [];
  harness.handleAtOnce = (_data, { message }) => {
    seen.push(storage.getStore());
    storage.enterWith(message.sequence);
  };
  for (const sequence of [1, 2]) await harness.arrive(sequence);
  storage.disable();
  expect(seen).toEqual([undefined, undefined]);
});

it('a run that has timed out fails with the timeout, and is not retried in the process', async () => {
  const harness = new PipelineHarness({ timeoutMs: 1_000, retry: { delayMs: 1 } });
  await harness.arrive(1);
  harness.lastRun().delivery.handlerCalled();
  await harness.clock.advance(1_000);
  await harness.lastRun().fail(new Error('aborted'));
  expect(harness.eventsOf('handlerError')).toMatchObject([
    { error: { code: 'STAN_HANDLER_TIMEOUT' }, next: 'redelivery' },
  ]);
});

it('a run whose transaction was rolled back keeps its slot until its handler has ended', async () => {
  const harness = new PipelineHarness();
  await harness.arrive(1);
  const { delivery, fail } = harness.lastRun();
  delivery.handlerCalled();
  await fail(new UnfinishedHandlerError('ticket:created', 1, ackWaitMs));
  expect([harness.pipeline.runningCount(), harness.events]).toEqual([1, []]);
  delivery.handlerReturned();
  await settled();
  expect([harness.pipeline.runningCount(), harness.eventsOf('handlerError').length]).toEqual([0, 1]);
});

describe('after a request of an operator', () => {
  function createHarness() {
    const requested = new Set<number>();
    const find = (_service: string, { sequence }: { sequence: number }) =>
      requested.has(sequence) ? { by: 'ada' } : undefined;
    const setup: object = { deadLetterRequests: { find } };
    const harness = new PipelineHarness({ ackWaitMs, deadLetter: { subject: 'dead' } }, undefined, setup);
    const request = (sequence: number) => {
      requested.add(sequence);
      harness.pipeline.abortRequestedRuns();
    };
    return Object.assign(harness, { request });
  }

  it('the event becomes a dead letter without running', async () => {
    const harness = createHarness();
    harness.request(1);
    const message = await harness.arrive(1);
    expect([harness.runs.length, harness.deadLetters.length, message.acks]).toEqual([0, 1, 1]);
  });

  it.each([
    [0, 'deadLetter', 1],
    [ackWaitMs * 0.9, 'redelivery', 0],
  ])('a run that ends %i ms into its ack wait is followed by a %s', async (ms, next, deadLetterCount) => {
    const harness = createHarness();
    for (const sequence of [2, 1]) await harness.arrive(sequence);
    harness.request(1);
    expect(harness.runs.map(({ delivery }) => delivery.signal.aborted)).toEqual([false, true]);
    await harness.clock.advance(ms);
    await harness.lastRun().fail(new Error('aborted'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next, interruptedBy: 'operator' }]);
    expect(harness.deadLetters).toHaveLength(deadLetterCount);
  });

  it('a run that does not end is given up after three ack waits, and its late result is ignored', async () => {
    const harness = createHarness();
    const message = await harness.arrive(1);
    harness.request(1);
    await harness.clock.advance(ackWaitMs * 3 - 1);
    expect(harness.pipeline.abandonRequestedRuns()).toEqual([]);
    await harness.clock.advance(1);
    expect(harness.pipeline.abandonRequestedRuns()).toMatchObject([{ sequence: 1 }]);
    await harness.lastRun().succeed();
    expect([message.acks, harness.pipeline.runningCount()]).toEqual([0, 0]);
  });
});

it.each([
  ['called if a failed event is left for redelivery', {}, 1],
  ['not called if the event is retried in the process', { retry: { delayMs: 100 } }, 0],
  ['not called if the event becomes a dead letter', { maxDeliveries: 1, deadLetter: { subject: 'dead' } }, 0],
])('onFailureLeft is %s', async (_title, options, count) => {
  const onFailureLeft = vi.fn();
  const harness = new PipelineHarness({ ackWaitMs, ...options }, undefined, { onFailureLeft });
  await harness.arrive(1);
  await harness.lastRun().fail(new Error('no'));
  expect(onFailureLeft).toHaveBeenCalledTimes(count);
});

it('only events that wait for their retry count as delayed', async () => {
  const harness = new PipelineHarness({ ackWaitMs, retry: { delayMs: 100 } });
  for (const sequence of [1, 2, 3]) await harness.arrive(sequence);
  expect(harness.pipeline.delayedCount()).toBe(0);
  await harness.lastRun().fail(new Error('no'));
  expect(harness.pipeline.delayedCount()).toBe(1);
});
