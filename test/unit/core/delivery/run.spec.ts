import { describe, expect, it } from 'vitest';

import { Run } from '../../../../lib/core/delivery/run.js';
import { delivered } from '../../../../lib/core/delivery/sources.js';
import { TrackedEvent } from '../../../../lib/core/delivery/tracked-event.js';
import { DrainTimeoutError } from '../../../../lib/core/errors/connection.js';
import { HandlerTimeoutError, UnfinishedHandlerError } from '../../../../lib/core/errors/delivery.js';
import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { makeMessage } from '../../../support/pipeline-harness.js';

const timeoutMs = 1_000;
const inbox = { id: 'header' } as const;
const shutdown = new DrainTimeoutError(1, 1, 0);
const cancelled = new UnfinishedHandlerError('ticket:created', 1, 0, undefined, 'operator');

/** A run whose handler has been called. */
function startRun(options: StanSubscriptionOptions = {}) {
  const clock = new FakeClock();
  const message = makeMessage(1);
  const reports: string[] = [];
  const owner = { ackWaitMs: 30_000, onAcked: () => undefined, onRenewed: () => undefined };
  const event = new TrackedEvent(message, delivered, 0, owner);
  const run = new Run(event, undefined, {
    options: resolveSubscriptionOptions(options, undefined),
    clock,
    reportLateReturn: () => void reports.push('lateReturn'),
    reportEndedByInterceptor: () => void reports.push('interceptor'),
    predictLastAttempt: () => false,
    releaseLimits: () => undefined,
  });
  run.handlerCalled();
  return { run, event, clock, message, reports };
}

describe('timeoutMs', () => {
  it('aborts the signal when it is over, and a repeated call of the handler gets no new time', async () => {
    const { run, clock } = startRun({ timeoutMs });
    await clock.advance(timeoutMs - 1);
    run.handlerThrew(new Error('conflict'));
    run.handlerCalled();
    expect(run.signal.aborted).toBe(false);
    await clock.advance(1);
    expect([run.abortedBy, run.signal.reason]).toEqual(['timeout', expect.any(HandlerTimeoutError)]);
  });

  it('ends when the handler returns', () => {
    const { run, clock } = startRun({ timeoutMs });
    run.handlerReturned();
    expect([clock.pendingCount(), run.isHandlerRunning]).toEqual([0, false]);
  });

  it('replaces the error that the handler throws afterwards', async () => {
    const { run, clock } = startRun({ timeoutMs });
    const error = new Error('aborted');
    await clock.advance(timeoutMs);
    expect([run.handlerThrew(error), run.replacedErrors]).toEqual([run.signal.reason, [error]]);
  });
});

describe('a handler that returns after an abort', () => {
  it.each([
    ['operator', {}, true, 'fails', []],
    ['operator', {}, false, 'succeeds', ['lateReturn']],
    ['operator', { inbox }, false, 'fails', []],
    ['shutdown', {}, true, 'fails', []],
    ['shutdown', { inbox }, false, 'succeeds', []],
    ['shutdown', { timeoutMs }, true, 'fails', []],
  ] as const)('by %s, with %o and isSignalRead %s, %s', (cause, options, isSignalRead, outcome, expected) => {
    const { run, reports } = startRun(options);
    const reason = cause === 'shutdown' ? shutdown : cancelled;
    run.isSignalRead = isSignalRead;
    run.abort(cause, reason);
    if (outcome === 'fails') expect(() => run.handlerReturned()).toThrow(reason);
    else run.handlerReturned();
    expect(reports).toEqual(expected);
  });

  it('succeeds if it has acked', async () => {
    const { run, clock, message } = startRun({ timeoutMs });
    run.isSignalRead = true;
    await clock.advance(timeoutMs);
    run.handlerAcked();
    run.handlerReturned();
    expect(message.acks).toBe(1);
  });

  it('cannot ack once it is abandoned, or in a transaction', () => {
    const [abandoned, inTransaction] = [startRun(), startRun({ inbox })];
    abandoned.run.abandon();
    for (const { run } of [abandoned, inTransaction]) {
      run.abort('operator', cancelled);
      run.handlerAcked();
    }
    expect([abandoned.message.acks, inTransaction.message.acks]).toEqual([0, 0]);
  });
});

it('the signal keeps the first reason, while the latest cause decides and a shutdown is final', () => {
  const { run } = startRun();
  run.abort('operator', cancelled);
  expect([run.isLastAttempt(), run.canBeAbandoned()]).toEqual([true, true]);
  run.abort('shutdown', shutdown);
  run.abort('operator', cancelled);
  expect([run.signal.reason, run.abortReason, run.abortedBy]).toEqual([cancelled, cancelled, 'shutdown']);
  expect([run.isLastAttempt(), run.canBeAbandoned()]).toEqual([false, false]);
});

describe('when an interceptor fails a run whose method is running', () => {
  const error = new Error('too slow');

  it('the signal aborts and that is reported, but the run may be retried', () => {
    const { run, reports } = startRun();
    run.interceptorFailed(error);
    run.interceptorFailed(error);
    expect([run.signal.reason.cause, run.abortedBy, reports]).toEqual([error, undefined, ['interceptor']]);
  });

  it('the errors of aborted calls are not recorded, unlike other errors of the method', () => {
    const { run } = startRun();
    const own = new Error('sold out');
    run.interceptorFailed(error);
    for (const thrown of [run.signal.reason, new Error('aborted', { cause: run.signal.reason }), own])
      run.failedWith(thrown);
    expect(run.replacedErrors).toEqual([own]);
  });

  it('its timeout still reaches the transaction', async () => {
    const { run, clock } = startRun({ timeoutMs, inbox });
    const reasons: unknown[] = [];
    run.onAbort = (reason) => void reasons.push(reason);
    run.interceptorFailed(error);
    await clock.advance(timeoutMs);
    expect([...reasons, run.abortReason]).toEqual([expect.any(HandlerTimeoutError), expect.any(HandlerTimeoutError)]);
  });

  it('a repeated call that has read the aborted signal cannot succeed', () => {
    const { run } = startRun();
    run.interceptorFailed(error);
    run.handlerCalled();
    run.isSignalRead = true;
    expect(() => run.handlerReturned()).toThrow(error);
  });

  it.each(['manual', 'onDelivery'] as const)('the method may finish in the ack mode %s', (ackMode) => {
    const { run } = startRun({ ackMode });
    run.interceptorFailed(error);
    expect(run.signal.aborted).toBe(false);
  });
});

it('a run shows the redeliveries of its event only until it ends', () => {
  const { run, event } = startRun();
  event.renew(makeMessage(1, { redeliveryCount: 1 }), 0);
  run.end();
  event.renew(makeMessage(1, { redeliveryCount: 2 }), 0);
  expect(run.message.redeliveryCount).toBe(1);
});
