import { describe, expect, it } from 'vitest';

import { EventStoreError } from '../../../../lib/core/errors/stores-and-tools.js';
import { FinalFailure, JetStreamHarness, LaterFailure } from '../../../support/pipeline-harness.js';

const group = { queueGroup: 'orders', durableName: 'orders', ackWaitMs: 10_000 };
const limited = { ...group, maxDeliveries: 2, deadLetter: { subject: 'dead' } };

class UncountedFailure extends LaterFailure {}

const classifier = {
  isFinal: (error: unknown) => error instanceof FinalFailure,
  retryLaterMs: (error: unknown) => (error instanceof LaterFailure ? error.delayMs : undefined),
  isUncounted: (error: unknown) => error instanceof UncountedFailure,
};

const failures = {
  error: new Error('no'),
  final: new FinalFailure('no'),
  deferred: new LaterFailure(9_000),
  uncounted: new UncountedFailure(9_000),
  outage: new EventStoreError('begin'),
};

/** Fails one delivery of the same event with each error, an ack wait apart. */
async function failWith(kinds: readonly (keyof typeof failures)[], setup: object = {}) {
  const harness = new JetStreamHarness(limited, undefined, { classifier, ...setup });
  for (const [redeliveryCount, kind] of kinds.entries()) {
    await harness.arrive(1, { redeliveryCount });
    await harness.lastRun().fail(failures[kind]);
    await harness.clock.advance(group.ackWaitMs);
  }
  return harness;
}

describe('the deliveries of an event', () => {
  it.each([
    [['error', 'error'], ['1 redelivery', '2 deadLetter'], 2],
    [['final'], ['1 deadLetter'], 1],
    [['deferred', 'error'], ['1 redelivery', '2 deadLetter'], 1],
    [['uncounted', 'uncounted', 'error'], ['1 redelivery', '1 redelivery', '1 redelivery'], 1],
    [['outage', 'outage', 'error'], ['1 redelivery', '2 redelivery', '1 redelivery'], 3],
    [['error', 'outage', 'error'], ['1 redelivery', '2 redelivery', '2 deadLetter'], 3],
  ] as const)('that fails with %j are reported as %j', async (kinds, expected, failed) => {
    const harness = await failWith(kinds);
    expect(harness.eventsOf('handlerError').map(({ deliveries, next }) => `${deliveries} ${next}`)).toEqual(expected);
    expect(harness.pipeline.counts).toEqual({ handled: 0, failed });
  });

  it('are reported with their limit only if they count', async () => {
    const harness = await failWith(['error', 'uncounted', 'outage']);
    expect(harness.eventsOf('handlerError').map(({ maxDeliveries }) => maxDeliveries)).toEqual([
      2,
      undefined,
      undefined,
    ]);
  });
});

describe('a retry record', () => {
  it.each([
    ['error', [{ failures: 1, retryInMs: 10_000 }]],
    ['deferred', [{ failures: 1, retryInMs: 9_000 }]],
    ['uncounted', [{ failures: 0, retryInMs: 9_000 }]],
    ['outage', []],
    ['final', []],
  ] as const)('after the failure "%s" is %j', async (kind, expected) => {
    const saved: unknown[] = [];
    const save = async (_event: unknown, failure: unknown) => void saved.push(failure);
    await failWith([kind], {
      retryRecords: { load: () => undefined, remove: () => undefined, countFailures: () => 0, save },
    });
    expect(saved).toMatchObject(expected);
  });
});

it('a failure after an ack is reported as lost', async () => {
  const harness = new JetStreamHarness(limited);
  await harness.arrive(1);
  harness.lastRun().delivery.ack();
  await harness.lastRun().fail(failures.final);
  expect([harness.eventsOf('handlerError'), harness.deadLetters]).toMatchObject([[{ next: 'lost' }], []]);
});

it('an event stays unacked if its dead letter cannot be stored', async () => {
  const harness = new JetStreamHarness(limited);
  harness.deadLetterFailure = new Error('full');
  const message = await harness.arrive(1);
  await harness.lastRun().fail(failures.final);
  expect([message.acks, harness.events.map(({ type }) => type)]).toEqual([0, ['handlerError', 'deadLetterFailed']]);
});

it('final failures of other events do not make a poison event look like an outage', async () => {
  const harness = new JetStreamHarness({ ...limited, maxDeliveries: 1, sparesOutages: true }, undefined, {
    classifier,
  });
  for (const [index, error] of [failures.final, failures.final, failures.error].entries()) {
    await harness.arrive(index + 1);
    await harness.lastRun().fail(error);
  }
  expect(harness.eventsOf('handlerError').map(({ next }) => next)).toEqual(['deadLetter', 'deadLetter', 'deadLetter']);
});
