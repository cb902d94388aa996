import { describe, expect, it } from 'vitest';
import { durableQueue } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { settled } from '../../../support/fake-clock.js';
import { FinalFailure, LaterFailure, makeMessage, JetStreamHarness } from '../../../support/pipeline-harness.js';

const base = { ...durableQueue('orders'), deadLetter: { subject: 'orders:dead' } };
const backoffMs = [60_000, 3_600_000];

/** Delivers an event whose naks are recorded, as on JetStream. */
function createHandler(options: StanSubscriptionOptions) {
  const handler = new JetStreamHarness({ ...base, ...options });
  const naks: number[] = [];
  const deliver = async (redeliveryCount: number) => {
    const retryAfter = (ms: number) => naks.push(ms) > 0;
    handler.pipeline.accept(Object.assign(makeMessage(1, { redeliveryCount }), { retryAfter }));
    await settled();
  };
  return { handler, naks, deliver };
}

describe('a handler with backoffMs', () => {
  it('naks with each delay in turn, then dead-letters even a connection error', async () => {
    const { handler, naks, deliver } = createHandler({ backoffMs });
    for (const redeliveryCount of [0, 1, 2]) {
      await deliver(redeliveryCount);
      await handler.lastRun().fail(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }));
    }
    expect(naks).toEqual(backoffMs);
    expect(handler.eventsOf('handlerError').map(({ retryInMs }) => retryInMs)).toEqual([...backoffMs, undefined]);
    expect(handler.deadLetters).toMatchObject([{ deliveries: 3 }]);
  });

  it('continues the list where another instance has left it', async () => {
    const { handler, naks, deliver } = createHandler({ backoffMs });
    await deliver(1);
    await handler.lastRun().fail(new Error('planned failure'));
    expect(naks).toEqual([3_600_000]);
  });

  it('lets a RetryLaterException set its own delay and use up a step', async () => {
    const { handler, naks, deliver } = createHandler({ backoffMs });
    for (const redeliveryCount of [0, 1, 2]) {
      await deliver(redeliveryCount);
      await handler.lastRun().fail(new LaterFailure(5));
    }
    expect(naks).toEqual([5, 5]);
    expect(handler.deadLetters).toHaveLength(1);
  });

  it('dead-letters a final failure at once', async () => {
    const { handler, naks, deliver } = createHandler({ backoffMs });
    await deliver(0);
    await handler.lastRun().fail(new FinalFailure());
    expect([naks.length, handler.deadLetters.length]).toEqual([0, 1]);
  });

  it('gives a replayed dead letter one delivery', async () => {
    const { handler } = createHandler({ backoffMs });
    handler.pipeline.acceptFrom(makeMessage(1), { kind: 'replayed' });
    expect(handler.lastRun().delivery.isLastAttempt()).toBe(true);
    await handler.lastRun().fail(new LaterFailure(5));
    expect(handler.deadLetters).toHaveLength(1);
  });

  it('postpones a parked event by the same list', async () => {
    const { handler } = createHandler({ backoffMs });
    const delays: unknown[] = [];
    handler.pipeline.acceptFrom(makeMessage(1, { redeliveryCount: 1 }), {
      kind: 'parked',
      postpone: async (_error, _deliveries, deferMs) => void delays.push(deferMs),
      left: () => undefined,
    });
    await handler.lastRun().fail(new Error('planned failure'));
    expect(delays).toEqual([3_600_000]);
  });
});

describe('isLastAttempt()', () => {
  /** Fails every run for up to three deliveries, and returns `isLastAttempt()` for each run. */
  async function failAll(options: StanSubscriptionOptions, runMs = 0) {
    const { handler, deliver } = createHandler(options);
    const lastAttemptFlags: boolean[] = [];
    for (let redeliveryCount = 0; redeliveryCount < 3 && handler.deadLetters.length === 0; redeliveryCount += 1) {
      await deliver(redeliveryCount);
      while (lastAttemptFlags.length < handler.runs.length) {
        await handler.clock.advance(runMs);
        lastAttemptFlags.push(handler.lastRun().delivery.isLastAttempt());
        await handler.lastRun().fail(new Error('planned failure'));
        await handler.clock.advance(500);
      }
    }
    return { lastAttemptFlags, isDeadLetter: handler.deadLetters.length === 1 };
  }

  it.each<[StanSubscriptionOptions, number]>([
    [{ backoffMs }, 3],
    [{ maxDeliveries: 2 }, 2],
    [{ backoffMs, retry: { attempts: 2 } }, 6],
    [{ maxDeliveries: 1, retry: { attempts: 3 } }, 3],
  ])('with %j, is true only in the run before the dead letter', async (options, runCount) => {
    const lastAttemptFlags = Array.from({ length: runCount }, (_, index) => index === runCount - 1);
    expect(await failAll(options)).toEqual({ lastAttemptFlags, isDeadLetter: true });
  });

  it('is true when the ack wait leaves no time for the remaining retries', async () => {
    const options = { maxDeliveries: 1, retry: { attempts: 5 }, ackWaitMs: 10_000 };
    expect(await failAll(options, 6_000)).toEqual({ lastAttemptFlags: [false, true], isDeadLetter: true });
  });

  it.each<[string, StanSubscriptionOptions, (handler: JetStreamHarness) => unknown]>([
    ['a pause', {}, (handler) => handler.pipeline.pause()],
    ['a shutdown', {}, (handler) => handler.pipeline.stop()],
    ['the ack wait', {}, (handler) => handler.clock.advance(30_000)],
    ['retryOn', { retry: { attempts: 3, retryOn: () => false } }, () => undefined],
  ])('gives the event one more delivery when %s cancels the promised retry', async (_title, more, cancel) => {
    const options = { backoffMs, retry: { attempts: 3 }, ...more };
    const first = createHandler(options);
    await first.deliver(2);
    expect(first.handler.lastRun().delivery.isLastAttempt()).toBe(false);
    await cancel(first.handler);
    await first.handler.lastRun().fail(new Error('planned failure'));
    expect(first.handler.eventsOf('handlerError')).toMatchObject([{ next: 'redelivery' }]);

    const second = createHandler(options);
    await second.deliver(3);
    expect(second.handler.lastRun().delivery.isLastAttempt()).toBe(true);
    await second.handler.lastRun().fail(new Error('planned failure'));
    expect(second.handler.deadLetters).toHaveLength(1);
  });

  it('runs the event again when a redelivery during the run uses up maxDeliveries', async () => {
    const { handler, deliver } = createHandler({ maxDeliveries: 2 });
    await deliver(0);
    expect(handler.lastRun().delivery.isLastAttempt()).toBe(false);
    await deliver(1);
    await handler.lastRun().fail(new Error('planned failure'));
    await deliver(2);
    expect(handler.runs).toHaveLength(2);
    expect(handler.lastRun().delivery.isLastAttempt()).toBe(true);
  });

  it('gives a replay one more delivery when a shutdown cancels the promised retry', async () => {
    const outcomes: unknown[] = [];
    for (const redeliveryCount of [0, 1]) {
      const { handler } = createHandler({ backoffMs, retry: { attempts: 3 } });
      const carrier = { message: makeMessage(7, { redeliveryCount }), ackDeadlineMs: Infinity };
      handler.pipeline.acceptFrom(makeMessage(1), { kind: 'replayed', carrier });
      const isLast = handler.lastRun().delivery.isLastAttempt();
      handler.pipeline.stop();
      await handler.lastRun().fail(new Error('planned failure'));
      outcomes.push([isLast, handler.deadLetters.length]);
    }
    expect(outcomes).toEqual([
      [false, 0],
      [true, 1],
    ]);
  });

  it('does not carry its result over to a retry that does not call it', async () => {
    const { handler, deliver } = createHandler({ maxDeliveries: 1, retry: { attempts: 2 } });
    await deliver(0);
    expect(handler.lastRun().delivery.isLastAttempt()).toBe(false);
    await handler.lastRun().fail(new Error('planned failure'));
    await handler.clock.advance(500);
    await handler.lastRun().fail(new Error('planned failure'));
    expect(handler.deadLetters).toHaveLength(1);
  });

  it.each<[string, StanSubscriptionOptions, Error]>([
    ['a final failure', { maxDeliveries: 2 }, new FinalFailure()],
    ['the outage rule', { maxDeliveries: 1, sparesOutages: true }, new Error('planned failure')],
  ])('does not prevent a dead letter by %s', async (_title, options, error) => {
    const { handler, deliver } = createHandler(options);
    await deliver(0);
    expect(handler.lastRun().delivery.isLastAttempt()).toBe(false);
    await handler.lastRun().fail(error);
    expect(handler.deadLetters).toHaveLength(1);
  });

  it.each([[{ maxDeliveries: 1, sparesOutages: true }], [{}]])('is false with %j', async (options) => {
    expect((await failAll(options)).lastAttemptFlags).not.toContain(true);
  });
});
