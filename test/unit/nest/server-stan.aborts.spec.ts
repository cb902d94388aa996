import { once } from 'node:events';
import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { HandlerTimeoutError, NonRetriableException, RetryLaterException, StanBatch } from '../../../lib/index.js';
import type { StanContext, StanSubscriptionOptions } from '../../../lib/index.js';
import { settled } from '../../support/fake-clock.js';
import { ackWaitMs, startService, useFakeTimeAndLog } from '../../support/fake-service.js';
import { latch } from '../../support/wait.js';

const { lines, errors } = useFakeTimeAndLog();
const timeoutMs = 600_000;
const deadLetter = { subject: 'dead' };

const hang = () => new Promise(() => undefined);
const returnOnAbort = ({ signal }: StanContext) => once(signal, 'abort');
const throwOnAbort = (error: unknown) => async (context: StanContext) => {
  await returnOnAbort(context);
  throw error;
};
const abortedFetch = new DOMException('This operation was aborted', 'AbortError');

/** Starts a service on STAN, and delivers event 1 to it. */
async function startJob(handle: (context: StanContext) => unknown, options: StanSubscriptionOptions = {}) {
  const contexts: StanContext[] = [];
  const run = (_id: number, context: StanContext) => (contexts.push(context), handle(context));
  const service = await startService(run, { timeoutMs, deadLetter, ...options });
  const failures: unknown[] = [];
  const deadLetters: unknown[] = [];
  service.server.on('handlerError', (event) => void failures.push(event));
  service.server.on('deadLettered', (event) => void deadLetters.push(event));
  await service.deliver([1]);
  const pass = async (ms: number) => {
    await vi.advanceTimersByTimeAsync(ms);
    await settled();
  };
  /** Resolves once the drain has timed out. */
  const drain = async () => {
    void service.server.serverLifecycle.subscriptions?.drain();
    await pass(1);
  };
  const isAcked = () => service.messages.get(1)?.acks === 1;
  const countRunning = () => service.server.load()[0]?.running;
  return { ...service, contexts, failures, deadLetters, pass, drain, isAcked, countRunning };
}

describe('timeoutMs', () => {
  it.each([0, -1, 1.5, 'soon', true, Infinity])('is rejected if it is %s', async (value) => {
    await expect(startJob(hang, { timeoutMs: value as number })).rejects.toThrow('option "subscription.timeoutMs"');
  });

  it('is rounded up and added to the ack wait on STAN', async () => {
    const { driver } = await startJob(() => undefined, { timeoutMs: 1_200 });
    expect(driver.subscriptionOf('ticket').request.ackWaitMs).toBe(ackWaitMs + 2_000);
  });

  it('extends the ack wait of a running event as soon as a lost connection is restored', async () => {
    const extend = vi.fn(async () => true);
    const handle = (_id: number, context: StanContext) => (
      Object.assign(context.getArgByIndex(0).message, { extend }),
      hang()
    );
    const { driver, deliver } = await startService(handle, { timeoutMs }, { canExtendAckWait: true });
    await deliver([1]);
    driver.loseTransport();
    driver.restoreTransport();
    expect(extend).toHaveBeenCalledOnce();
  });

  it('neither aborts nor warns about a run that ends in time', async () => {
    const released = latch();
    const job = await startJob(() => released.promise);
    await job.pass(timeoutMs - 1);
    expect(job.server.problems()).toEqual([]);
    released.open();
    await job.pass(timeoutMs);
    expect([job.isAcked(), job.contexts[0]?.signal.aborted]).toEqual([true, false]);
    expect(lines).not.toContainEqual(expect.stringContaining('ack wait'));
  });

  it.each([
    ['throws another error', throwOnAbort(abortedFetch)],
    ['returns', returnOnAbort],
  ])('fails the run with a HandlerTimeoutError and without a retry if the handler %s', async (_title, handle) => {
    const job = await startJob(handle, { retry: { delayMs: 0 }, timeoutMs: 1 });
    await job.pass(1);
    expect(job.failures).toMatchObject([{ error: job.contexts[0]?.signal.reason, next: 'redelivery', deliveries: 1 }]);
    expect([job.contexts[0]?.signal.reason, job.isAcked()]).toEqual([expect.any(HandlerTimeoutError), false]);
  });

  it.each([
    [new NonRetriableException('too large'), { next: 'deadLetter' }],
    [new RetryLaterException(1, 'busy', { countsAsAttempt: false }), { next: 'redelivery' }],
  ])('keeps the effect of a %o that follows it', async (error, expected) => {
    const job = await startJob(throwOnAbort(error), { maxDeliveries: error instanceof RetryLaterException ? 1 : 5 });
    await job.pass(timeoutMs);
    expect(job.failures).toMatchObject([{ error: { code: 'STAN_HANDLER_TIMEOUT' }, ...expected }]);
  });

  it.each([
    [false, 1],
    [() => true, 0],
  ] as const)('is no outage unless isOutage says so (%s)', async (isOutage, deadLetterCount) => {
    const job = await startJob(throwOnAbort(abortedFetch), { sparesOutages: true, maxDeliveries: 1, isOutage });
    await job.pass(timeoutMs);
    expect(job.deadLetters).toHaveLength(deadLetterCount);
  });

  it('makes the run the last attempt although retries were left, and lets the handler ack it', async () => {
    const compensate = async (context: StanContext) => {
      await returnOnAbort(context);
      if (context.isLastAttempt()) context.ack();
    };
    const job = await startJob(compensate, { retry: { delayMs: 0 }, maxDeliveries: 1, timeoutMs: 1 });
    await job.pass(1);
    expect([job.isAcked(), job.failures]).toEqual([true, []]);
  });

  it('acks a late handler that has never read the signal, with a warning', async () => {
    const released = latch();
    const job = await startJob(() => released.promise);
    await job.pass(timeoutMs);
    released.open();
    await settled();
    expect(job.isAcked()).toBe(true);
    expect(lines).toContainEqual(expect.stringContaining('counts as handled, although it has exceeded timeoutMs'));
  });

  it.each([
    [1_000, 2],
    [ackWaitMs + 1_000, 1],
  ])('on STAN retries a run that fails after %i ms only if a whole timeout still fits', async (afterMs, runCount) => {
    const failLater = () => new Promise((_resolve, reject) => setTimeout(reject, afterMs, new Error('no')));
    const job = await startJob(failLater, { retry: { attempts: 2 } });
    await job.pass(afterMs + 500);
    expect(job.contexts).toHaveLength(runCount);
  });

  it('on STAN does not start a retry that has waited too long for a slot', async () => {
    const released = latch();
    const handle = (context: StanContext) =>
      context.getSequence() === 1 ? Promise.reject(new Error('no')) : released.promise;
    const job = await startJob(handle, { retry: {}, concurrency: 1 });
    await job.deliver([2]);
    await job.pass(ackWaitMs + 1_000);
    released.open();
    await settled();
    expect(job.contexts.map((context) => context.getSequence())).toEqual([1, 2]);
  });

  it.each([
    [timeoutMs, timeoutMs + ackWaitMs],
    [1_000, ackWaitMs * 3],
  ])('of %i ms makes a handler that does not end a stall after %i ms', async (limitMs, stallMs) => {
    const { server, deliver } = await startService(hang, { timeoutMs: limitMs }, { allowsLongRuns: true });
    await deliver([1]);
    vi.advanceTimersByTime(stallMs - 1);
    expect(server.problems()).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(server.problems()).toEqual([expect.stringMatching(/has not returned.*pass context.signal to its calls/)]);
  });

  it('lets the write of a batch take as long, without a stall', async () => {
    const released = latch();
    const batch = new StanBatch(() => released.promise);
    const job = await startJob((context) => batch.add(1, context), { timeoutMs: ackWaitMs * 4 });
    await job.pass(0);
    await job.pass(ackWaitMs * 4);
    expect(job.server.problems()).toEqual([]);
    released.open();
    await job.pass(0);
    expect(job.isAcked()).toBe(true);
  });

  it('ends when a handler in manual mode returns', async () => {
    const job = await startJob(() => undefined, { ackMode: 'manual' });
    await job.pass(timeoutMs);
    expect(job.contexts[0]?.signal.aborted).toBe(false);
  });
});

describe('context.signal', () => {
  it.each([
    ['while the handler runs', 0],
    ['if it is first read after the abort', timeoutMs],
  ])('takes 30 listeners without a warning of a leak %s', async (_, waitMs) => {
    const job = await startJob(hang);
    await job.pass(waitMs);
    const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    onTestFinished(() => emitWarning.mockRestore());
    for (let call = 0; call < 30; call += 1) job.contexts[0]!.signal.addEventListener('abort', () => undefined);
    expect(emitWarning).not.toHaveBeenCalled();
  });
});

describe('the abort of a shutdown', () => {
  it.each([
    ['throws', throwOnAbort(new NonRetriableException('aborted'))],
    ['returns', returnOnAbort],
  ])('leaves the event for redelivery with a warning if a handler with timeoutMs %s', async (_title, handle) => {
    const job = await startJob(handle, { maxDeliveries: 1 });
    await job.drain();
    expect([job.isAcked(), job.contexts[0]?.isLastAttempt(), job.deadLetters, errors]).toEqual([false, false, [], []]);
    expect(job.failures).toMatchObject([{ next: 'redelivery', interruptedBy: 'shutdown' }]);
    expect(lines).toContainEqual(expect.stringContaining('was aborted by the shutdown (left for redelivery)'));
  });

  it('takes precedence over an earlier timeout', async () => {
    const released = latch();
    const job = await startJob(({ signal }) => released.promise.then(() => signal.throwIfAborted()), {
      maxDeliveries: 1,
    });
    await job.pass(timeoutMs);
    expect(job.contexts[0]?.isLastAttempt()).toBe(true);
    await job.drain();
    expect(job.contexts[0]?.isLastAttempt()).toBe(false);
    released.open();
    await settled();
    expect([job.failures, job.deadLetters]).toMatchObject([[{ interruptedBy: 'shutdown' }], []]);
  });

  it('leaves the event for redelivery if a handler without timeoutMs has read the signal and returns', async () => {
    const job = await startJob(returnOnAbort, { timeoutMs: false });
    await job.drain();
    expect([job.isAcked(), job.failures]).toMatchObject([false, [{ next: 'redelivery', interruptedBy: 'shutdown' }]]);
  });

  it('does not fail a handler that has acked before it', async () => {
    const job = await startJob((context) => (context.ack(), returnOnAbort(context)), { ackMode: 'manual' });
    await job.drain();
    expect([job.isAcked(), job.failures]).toEqual([true, []]);
  });

  it('cancels the timeout of a handler that does not end, which would keep the process alive', async () => {
    const job = await startJob(hang);
    void job.server.close();
    await job.pass(1_000);
    expect(vi.getTimerCount()).toBe(0);
  });
});

describe.each([timeoutMs, false] as const)('dead-letters add with timeoutMs: %s', (limit) => {
  it.each([
    ['throws', throwOnAbort(new RetryLaterException(1))],
    ['returns', returnOnAbort],
  ])('aborts the run at once, and writes the dead letter when its handler %s', async (_title, handle) => {
    const job = await startJob(handle, { timeoutMs: limit, retry: {} });
    await job.deliver([2]);
    job.requestDeadLetter(1);
    expect(job.contexts.map(({ signal }) => signal.reason?.code)).toEqual(['STAN_UNFINISHED_HANDLER', undefined]);
    expect(job.contexts[0]?.isLastAttempt()).toBe(true);
    await job.pass(0);
    expect(job.deadLetters).toMatchObject([{ deliveries: 1, error: { message: 'requested by ada' } }]);
    expect([job.isAcked(), job.countRunning(), errors]).toEqual([true, 1, []]);
  });

  it('lets a handler that has never read the signal succeed, with a warning', async () => {
    const released = latch();
    const job = await startJob(() => released.promise, { timeoutMs: limit });
    job.requestDeadLetter(1);
    await job.pass(ackWaitMs / 2);
    released.open();
    await settled();
    expect([job.isAcked(), job.deadLetters]).toEqual([true, []]);
    expect(lines).toContainEqual(expect.stringContaining('although an operator has dead-lettered it'));
  });
});

describe('dead-letters add', () => {
  it('leaves the dead letter to the next delivery if the ack wait is over', async () => {
    const job = await startJob(returnOnAbort, { timeoutMs: false });
    await job.pass(ackWaitMs);
    job.requestDeadLetter(1);
    await job.pass(0);
    expect([job.failures, job.deadLetters]).toMatchObject([[{ interruptedBy: 'operator', next: 'redelivery' }], []]);
    await job.deliver([1], 1);
    await job.pass(0);
    expect([job.deadLetters.length, job.contexts.length]).toEqual([1, 1]);
  });

  it('gives a long job three ack waits to end, and then dead-letters it without waiting for a redelivery', async () => {
    const job = await startJob(hang);
    await job.pass(ackWaitMs * 5);
    job.requestDeadLetter(1);
    await job.pass(ackWaitMs * 3 - 1);
    expect(job.countRunning()).toBe(1);
    await job.pass(5_000);
    expect([job.countRunning(), job.deadLetters.length, job.isAcked()]).toEqual([0, 1, true]);
  });
});
