import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, vi } from 'vitest';

import { UnfinishedHandlerError } from '../../../../lib/core/errors/delivery.js';
import { settled } from '../../../support/fake-clock.js';
import { makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';
import { latch } from '../../../support/wait.js';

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

it('a payload with a field named headers does not set the headers of its run', async () => {
  const harness = new PipelineHarness();
  await harness.arrive(1, { data: '{"headers":{}}' });
  expect(harness.lastRun().delivery.headers).toBeUndefined();
});

it('the duration of a run includes its decoding', async () => {
  const [harness, decoded] = [new PipelineHarness(), latch()];
  harness.decode = () => decoded.promise;
  await harness.arrive(1);
  await harness.clock.advance(20_000);
  decoded.open();
  await settled();
  expect(harness.pipeline.listLongRuns(1)).toMatchObject([{ forMs: 20_000 }]);
});

it.each([
  ['added', false],
  ['removed', true],
])('a success is not emitted if the listener was %s during the run', async (_title, hasListeners) => {
  const harness = Object.assign(new PipelineHarness(), { hasListeners });
  await harness.arrive(1);
  harness.hasListeners = !hasListeners;
  await harness.lastRun().succeed();
  expect(harness.events).toEqual([]);
});

it.each([
  [999, false],
  [1_000, true],
])('two failures after %i of 1000 ms count as repeated timeouts: %s', async (ms, keepsTimingOut) => {
  const harness = new PipelineHarness({ timeoutMs: 1_000 });
  for (const redeliveryCount of [0, 1]) {
    await harness.arrive(1, { redeliveryCount });
    harness.lastRun().delivery.handlerCalled();
    await harness.clock.advance(ms);
    await harness.lastRun().fail(new Error('no'));
  }
  expect(harness.lastRun().delivery.event.keepsTimingOut).toBe(keepsTimingOut);
});

describe('a parked event', () => {
  async function startParked(options = {}) {
    const harness = new PipelineHarness({ ackWaitMs: 3_000, ...options });
    const postpone = vi.fn(async () => undefined);
    harness.pipeline.acceptFrom(makeMessage(1), { kind: 'parked', postpone });
    await settled();
    return { harness, postpone, ...harness.lastRun() };
  }

  it('is not retried in the process', async () => {
    const { harness, fail } = await startParked({ retry: { delayMs: 1 } });
    await fail(new Error('no'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'parked' }]);
  });

  it('is postponed repeatedly while its handler outlives the rollback, until a shutdown', async () => {
    const { harness, postpone, delivery, fail } = await startParked();
    const error = new UnfinishedHandlerError('ticket:created', 1, 3_000);
    delivery.handlerCalled();
    await fail(error);
    await harness.clock.advance(1_000);
    expect(postpone).toHaveBeenCalledTimes(2);
    harness.pipeline.abortRuns(error);
    await harness.clock.advance(3_000);
    expect(postpone).toHaveBeenCalledTimes(2);
  });
});

describe('after a request of an operator', () => {
  function createHarness(options: object = { deadLetter: { subject: 'dead' } }) {
    const requested = new Set<number>();
    const find = (_service: string, { sequence }: { sequence: number }) =>
      requested.has(sequence) ? { by: 'ada' } : undefined;
    const setup: object = { deadLetterRequests: { find } };
    const harness = new PipelineHarness({ ackWaitMs, ...options }, undefined, setup);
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

  it('the event still runs if its handler has no deadLetter', async () => {
    const harness = createHarness({});
    harness.request(1);
    await harness.arrive(1);
    expect(harness.runs).toHaveLength(1);
  });

  it('a run that has already acked is not aborted', async () => {
    const harness = createHarness();
    await harness.arrive(1);
    harness.lastRun().delivery.ack();
    harness.request(1);
    expect(harness.lastRun().delivery.signal.aborted).toBe(false);
  });

  it('a run that acks after the abort is not given up', async () => {
    const harness = createHarness();
    await harness.arrive(1);
    harness.request(1);
    harness.lastRun().delivery.ack();
    await harness.clock.advance(ackWaitMs * 3);
    expect(harness.pipeline.abandonRequestedRuns()).toEqual([]);
  });

  it('a run that acks after the abort and then fails leaves no dead letter', async () => {
    const harness = createHarness();
    await harness.arrive(1);
    harness.request(1);
    harness.lastRun().delivery.ack();
    await harness.lastRun().fail(new Error('aborted'));
    expect(harness.deadLetters).toEqual([]);
  });

  it('an event that is being decoded does not reach its handler', async () => {
    const [harness, decoded] = [createHarness(), latch()];
    harness.decode = () => decoded.promise;
    await harness.arrive(1);
    harness.request(1);
    decoded.open();
    await settled();
    expect([harness.runs.length, harness.deadLetters.length]).toEqual([0, 1]);
  });

  it.each([
    ['becomes a dead letter', { deadLetter: { subject: 'dead' } }, [0, 1]],
    ['runs if its handler has no deadLetter', {}, [1, 0]],
  ])('an event whose retry record holds the request %s', async (_title, options, counts) => {
    const load = (event) => Promise.resolve().then(() => event.setStoredRetry({ record: { deadLetterBy: 'ada' } }));
    const harness = new PipelineHarness(options, undefined, { retryRecords: { load, remove: () => undefined } });
    await harness.arrive(1);
    expect([harness.runs.length, harness.deadLetters.length]).toEqual(counts);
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
  ['not called if the event is given up', { maxDeliveries: 1 }, 0],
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

it('after a run that took no time, a queued event of a group still starts only within its ack wait', async () => {
  const harness = new PipelineHarness({ ackWaitMs, queueGroup: 'orders', concurrency: 1 });
  harness.handleAtOnce = () => undefined;
  await harness.arrive(1);
  harness.handleAtOnce = undefined;
  for (const sequence of [2, 3, 4]) await harness.arrive(sequence);
  await harness.lastRun().succeed();
  await harness.clock.advance(ackWaitMs - 1);
  await harness.lastRun().succeed();
  expect(harness.runs.map(({ sequence }) => sequence)).toEqual([2, 3]);
});

it.each([
  ['delivered', false, 1],
  ['delivered', true, 0],
  ['replayed', false, 0],
])('with manual acks, a %s event (acked: %s) has %i unacked runs', async (kind, isAcked, count) => {
  const harness = new PipelineHarness({ ackMode: 'manual' });
  harness.pipeline.acceptFrom(makeMessage(1), { kind });
  const { delivery, succeed } = harness.lastRun();
  if (isAcked) delivery.ack();
  await succeed();
  expect(delivery.event.unackedRuns).toBe(count);
});
