import {
  BurstyRateLimiter,
  RateLimiterMemory,
  RateLimiterUnion,
  RLWrapperBlackAndWhite,
  RLWrapperTimeouts,
} from 'rate-limiter-flexible';
import { describe, expect, it } from 'vitest';
import { Quota } from '../../../../lib/core/limits/quota.js';
import { durableQueue } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { describeProblem, ProblemRegistry } from '../../../../lib/core/reports/problems.js';
import { PipelineHarness } from '../../../support/pipeline-harness.js';

/** A handler whose limiter allows one run a second. */
function createLimitedHandler(options: StanSubscriptionOptions = {}) {
  const problems = new ProblemRegistry();
  const warnings: string[] = [];
  let windowEndMs = 0;
  const limiter = {
    keys: [] as string[],
    fault: undefined as (() => Promise<unknown>) | undefined,
    consume(key: string): Promise<unknown> {
      this.keys.push(key);
      if (this.fault !== undefined) return this.fault();
      const msBeforeNext = windowEndMs - handler.clock.nowMs();
      // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- as rate-limiter-flexible does
      if (msBeforeNext > 0) return Promise.reject({ msBeforeNext });
      windowEndMs = handler.clock.nowMs() + 1_000;
      return Promise.resolve();
    },
  };
  let quota!: Quota;
  const log = { log: () => undefined, warn: (text: string) => void warnings.push(text) };
  const handler: PipelineHarness = new PipelineHarness(
    options,
    (clock) => (quota = new Quota({ name: 'provider', limiter, clock, problems, log })),
  );
  const started = (of = handler) => of.runs.map(({ sequence }) => sequence);
  return { handler, limiter, quota, problems, warnings, started };
}

/** A window, and the largest jitter. */
const stepMs = 1_050;

describe('a handler with rateLimit', () => {
  it('waits for the longest refusal of a RateLimiterUnion, and reports a part of it that fails', async () => {
    const { handler, limiter, problems } = createLimitedHandler();
    const parts = [10, 50].map((duration) => new RateLimiterMemory({ keyPrefix: `${duration}s`, points: 0, duration }));
    const union = new RateLimiterUnion(...parts);
    const refusal: unknown = await union.consume('provider').catch((rejection: unknown) => rejection);
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- as rate-limiter-flexible does
    const reject = (value: unknown) => () => Promise.reject(value);
    limiter.fault = reject(refusal);
    await handler.arrive(1);
    await handler.clock.advance(20_000);
    expect([limiter.keys.length, problems.list().map(describeProblem)]).toEqual([1, []]);
    limiter.fault = reject({ ...(refusal as object), day: new Error('Redis is down') });
    await handler.clock.advance(35_000);
    expect(problems.list().map(describeProblem)).toEqual([expect.stringContaining('Redis is down')]);
  });

  it.each([
    ['a string', 'Redis is down'],
    ['an error whose properties are objects', Object.assign(new Error('Redis is down'), { command: { name: 'eval' } })],
  ])('reports the failure of a limiter that rejects with %s', async (_title, rejection: unknown) => {
    const { handler, limiter, problems } = createLimitedHandler();
    limiter.fault = async () => {
      throw rejection;
    };
    await handler.arrive(1);
    await handler.clock.advance(35_000);
    expect(problems.list().map(describeProblem)).toEqual([expect.stringContaining('Redis is down')]);
  });

  const allow = (points: number) => new RateLimiterMemory({ points, duration: 3_600 });

  it.each([
    ['BurstyRateLimiter', () => new BurstyRateLimiter(allow(1), allow(2))],
    ['RLWrapperBlackAndWhite', () => new RLWrapperBlackAndWhite({ limiter: allow(3) })],
    ['RLWrapperTimeouts', () => new RLWrapperTimeouts({ limiter: allow(3), timeoutMs: 60_000 })],
  ])('uses up the points of a %s, and then waits without a problem', async (_name, create) => {
    const { handler, limiter, problems, started } = createLimitedHandler();
    const wrapper = create();
    limiter.fault = () => wrapper.consume('provider');
    for (let sequence = 1; sequence <= 5; sequence += 1) await handler.arrive(sequence);
    await handler.clock.advance(20_000);
    expect([started(), limiter.keys.length, problems.list().map(describeProblem)]).toEqual([[1, 2, 3], 4, []]);
  });

  it('starts one event per point in order, with two requests each however long the backlog is', async () => {
    const { handler, limiter, started } = createLimitedHandler();
    for (let sequence = 1; sequence <= 20; sequence += 1) await handler.arrive(sequence);
    expect(started()).toEqual([1]);
    await handler.clock.advance(2 * stepMs);
    expect(started()).toEqual([1, 2, 3]);
    expect(limiter.keys).toEqual(Array<string>(6).fill('provider'));
  });

  it('takes a point for a retry', async () => {
    const { handler, started } = createLimitedHandler({ retry: { delayMs: 0 } });
    await handler.arrive(1);
    await handler.lastRun().fail(new Error('planned failure'));
    await handler.clock.advance(900);
    expect(started()).toEqual([1]);
    await handler.clock.advance(200);
    expect(started()).toEqual([1, 1]);
  });

  it('takes no point while all slots are busy', async () => {
    const { handler, limiter, started } = createLimitedHandler({ concurrency: 1 });
    await handler.arrive(1);
    await handler.arrive(2);
    await handler.clock.advance(5_000);
    expect(limiter.keys).toHaveLength(1);
    await handler.lastRun().succeed();
    expect(started()).toEqual([1, 2]);
  });

  it('keeps the order of a lane', async () => {
    const { handler, started } = createLimitedHandler({ lane: ({ key }: { key: string }) => key });
    for (const [index, key] of ['a', 'a', 'b'].entries()) await handler.arrive(index + 1, { data: `{"key":"${key}"}` });
    await handler.clock.advance(3 * stepMs);
    expect(started()).toEqual([1, 3]);
    await handler.runs[0]!.succeed();
    expect(started()).toEqual([1, 3, 2]);
  });

  it('shares the points in turn with another handler', async () => {
    const { handler, quota, started } = createLimitedHandler();
    const other = new PipelineHarness({}, () => quota);
    for (const sequence of [1, 2, 3, 4, 5]) await handler.arrive(sequence);
    for (const sequence of [1, 2, 3, 4, 5]) await other.arrive(sequence);
    await handler.clock.advance(4 * stepMs);
    expect([started(), started(other)]).toEqual([
      [1, 2, 3],
      [1, 2],
    ]);
  });

  it('does not count a redelivery during the wait as a failed delivery', async () => {
    const { handler } = createLimitedHandler({ maxDeliveries: 2, deadLetter: { subject: 'dead' } });
    await handler.arrive(1);
    await handler.arrive(2);
    await handler.arrive(2, { redeliveryCount: 1 });
    await handler.clock.advance(stepMs);
    await handler.lastRun().fail(new Error('planned failure'));
    expect(handler.eventsOf('handlerError')).toMatchObject([{ sequence: 2, deliveries: 1, next: 'redelivery' }]);
  });

  it('spends no point on an event whose ack wait has expired', async () => {
    const { handler, started } = createLimitedHandler({ ackWaitMs: 1_000 });
    await handler.arrive(1);
    await handler.arrive(2);
    await handler.clock.advance(900);
    await handler.arrive(3);
    await handler.clock.advance(200);
    expect(started()).toEqual([1, 3]);
  });

  it.each([
    ['rejects', () => Promise.reject(new Error('connection refused')), 'connection refused'],
    ['throws', () => JSON.parse('') as never, 'JSON'],
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- as rate-limiter-flexible does
    ['has a window that never ends', () => Promise.reject({ msBeforeNext: -1 }), 'never resets'],
    ['does not respond', () => new Promise(() => undefined), 'no response within 5000 ms'],
  ])('keeps events waiting and reports a problem while the limiter %s', async (_title, fault, reason) => {
    const { handler, limiter, problems, warnings, started } = createLimitedHandler();
    limiter.fault = fault;
    await handler.arrive(1);
    await handler.clock.advance(20_000);
    expect(started()).toEqual([]);
    expect(problems.list().map(describeProblem)).toEqual([
      expect.stringMatching(`the rate limiter "provider" fails: .*${reason}`),
    ]);
    expect(limiter.keys.length).toBeLessThanOrEqual(21);
    limiter.fault = undefined;
    await handler.clock.advance(6_000);
    expect(started()).toEqual([1]);
    expect(problems.list().map(describeProblem)).toEqual([]);
    expect(warnings).toHaveLength(1);
  });

  it.each(['pause', 'stop'] as const)('does not wait for the limiter after %s()', async (method) => {
    const { handler, limiter, problems, started } = createLimitedHandler();
    limiter.fault = () => Promise.reject(new Error('connection refused'));
    await handler.arrive(1);
    handler.pipeline[method]();
    await handler.pipeline.whenIdle();
    limiter.fault = undefined;
    await handler.clock.advance(10_000);
    expect(started()).toEqual([]);
    expect(limiter.keys).toHaveLength(1);
    expect(problems.list().map(describeProblem)).toEqual([]);
  });
});

describe('a handler with perKey.perSecond', () => {
  it('spends no points on events whose ack wait expired while they waited', async () => {
    const { handler: limited, limiter, quota, started } = createLimitedHandler();
    const handler = new PipelineHarness({ ...durableQueue('sms'), perKey: { key: () => 'acme', perSecond: 1 } });
    handler.keyRate = quota;
    for (let sequence = 1; sequence <= 20; sequence += 1) await handler.arrive(sequence);
    await handler.clock.advance(31_000);
    await handler.arrive(21);
    await limited.clock.advance(stepMs);
    expect(started(handler)).toEqual([1, 21]);
    expect(handler.eventsOf('deliverySkipped')).toHaveLength(19);
    expect(limiter.keys.length).toBeLessThanOrEqual(3);
  });
});
