import { describe, expect, it } from 'vitest';

import { FailurePolicy } from '../../../../lib/core/delivery/failure-policy.js';
import type { FailedDelivery } from '../../../../lib/core/delivery/failure-policy.js';
import { NewerEventVersionError } from '../../../../lib/core/errors/delivery.js';
import { EarlyCommitError, TransactionTimeoutError } from '../../../../lib/core/errors/stores-and-tools.js';
import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import type { RetryOptions } from '../../../../lib/index.js';
import { nextTurn } from '../../../support/wait.js';

const classifier = { isFinal: () => false, retryLaterMs: () => undefined };

/** The delays before each retry, until the policy allows no more. */
function retryDelays(retry: RetryOptions, { random = 0, ackWaitLeftMs = 60_000 } = {}): number[] {
  const policy = new FailurePolicy(resolveSubscriptionOptions({ retry }, undefined), classifier, () => random);
  const waits: number[] = [];
  for (let attempts = 1; ; attempts += 1) {
    const failed: FailedDelivery = {
      error: new Error('no'),
      deliveries: 1,
      attempts,
      ackWaitLeftMs,
      mayRetryHere: true,
    };
    const decision = policy.decide(failed);
    if (decision.action !== 'retry') return waits;
    waits.push(decision.afterMs);
  }
}

describe('in-process retry delays', () => {
  it('grow by factor, up to maxDelayMs', () => {
    expect(retryDelays({ attempts: 6, delayMs: 100, factor: 3, maxDelayMs: 1_000, jitter: 0 })).toEqual([
      100, 300, 900, 1_000, 1_000,
    ]);
  });

  it('are reduced by a random fraction up to jitter, even at the maximum', () => {
    const retry = { attempts: 4, delayMs: 100, factor: 10, maxDelayMs: 1_000, jitter: 0.5 };
    expect(retryDelays(retry, { random: 1 })).toEqual([50, 500, 500]);
    expect(retryDelays(retry, { random: 0.5 })).toEqual([75, 750, 750]);
  });

  it('end before the server redelivers the event', () => {
    expect(
      retryDelays({ attempts: 9, delayMs: 100, factor: 10, maxDelayMs: 10_000, jitter: 0 }, { ackWaitLeftMs: 1_000 }),
    ).toEqual([100]);
  });
});

describe('after a failure, the policy', () => {
  const failed: FailedDelivery = {
    error: new Error('no'),
    deliveries: 3,
    attempts: 1,
    ackWaitLeftMs: 1_000,
    mayRetryHere: true,
  };
  const after = (
    options: StanSubscriptionOptions,
    state: Partial<FailedDelivery> = {},
    laterMs: () => number | undefined = () => undefined,
  ) => {
    const asked = { isFinal: () => false, retryLaterMs: laterMs };
    return new FailurePolicy(resolveSubscriptionOptions(options, undefined), asked, () => 0).decide({
      ...failed,
      ...state,
    });
  };

  it('uses the delay that the handler asks for, regardless of retry', () => {
    expect(after({ retry: { attempts: 5, delayMs: 10 } }, {}, () => 700)).toEqual({ action: 'retry', afterMs: 700 });
  });

  it('waits for redelivery if less than a quarter of the ack wait would remain for the run', () => {
    expect(after({}, {}, () => 750)).toEqual({ action: 'retry', afterMs: 750 });
    expect(after({ retry: { delayMs: 751, jitter: 0 } })).toEqual({ action: 'leave' });
    for (const laterMs of [751, 999, 1_001])
      expect(after({}, {}, () => laterMs)).toEqual({ action: 'leave', notBeforeMs: laterMs });
  });

  it('waits for redelivery if no handler may start in this process', () => {
    expect(after({}, { mayRetryHere: false }, () => 10)).toEqual({ action: 'leave', notBeforeMs: 10 });
    expect(after({ retry: { delayMs: 10 } }, { mayRetryHere: false })).toEqual({ action: 'leave' });
  });

  it('always waits for redelivery without retry and maxDeliveries', () => {
    expect(after({}, { deliveries: 1_000_000 })).toEqual({ action: 'leave' });
  });

  it('gives up at maxDeliveries, even if the handler asks to retry later', () => {
    expect(after({ maxDeliveries: 4 })).toEqual({ action: 'leave' });
    expect(after({ maxDeliveries: 3 })).toEqual({ action: 'giveUp' });
    expect(after({ maxDeliveries: 3, deadLetter: { subject: 'dead' } }, {}, () => 10)).toEqual({
      action: 'deadLetter',
    });
  });

  it('does not retry an event with a newer version than this process supports', () => {
    const error = new NewerEventVersionError('ticket:created', 1, 3, 2);
    expect(after({ retry: { delayMs: 10 } }, { error })).toEqual({ action: 'leave' });
  });

  it("decides by the handler's error when the event store wraps it with the transaction's outcome", () => {
    const final = new Error('the card was refused');
    const asked = { isFinal: (error: unknown) => error === final, retryLaterMs: () => undefined };
    const policy = new FailurePolicy(resolveSubscriptionOptions({}, undefined), asked);
    const decide = (error: Error) => policy.decide({ ...failed, error }).action;
    expect(decide(new TransactionTimeoutError('transaction_timeout', '10s', { cause: final }))).toBe('giveUp');
    expect(decide(new EarlyCommitError({ cause: final }))).toBe('giveUp');
    expect(decide(new TransactionTimeoutError('transaction_timeout', '10s'))).toBe('leave');
  });

  it('waits for redelivery if a user callback throws or rejects, without an unhandled error', async () => {
    const unhandled: unknown[] = [];
    const onUnhandled = (reason: unknown) => unhandled.push(reason);
    process.on('unhandledRejection', onUnhandled);
    const rejected = (): never => Promise.reject(new Error('later')) as never;
    const throwing = (): never => {
      // A user callback may also throw a promise.
      // eslint-disable-next-line @typescript-eslint/only-throw-error
      throw rejected();
    };
    for (const retryOn of [rejected, throwing]) expect(after({ retry: { retryOn } })).toEqual({ action: 'leave' });
    expect(after({}, {}, throwing)).toEqual({ action: 'leave' });
    await nextTurn();
    process.off('unhandledRejection', onUnhandled);
    expect(unhandled).toEqual([]);
  });
});
