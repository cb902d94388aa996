import { describe, expect, it, vi } from 'vitest';

import { SubscribeFailedError } from '../../../../lib/core/errors/connection.js';
import { defaultTuning } from '../../../../lib/nest/subscriptions/server-tuning.js';
import { harnessTuning } from '../../../../lib/testing/harness-tuning.js';
import { settled } from '../../../support/fake-clock.js';
import { createSubscription } from '../../../support/subscription-harness.js';

const sparing = { sparesOutages: true, maxDeliveries: 5, deadLetter: { subject: 'dead' } };

describe('the request to the driver', () => {
  it.each([
    [true, 'events can wait for a slot', { concurrency: 2 }, {}],
    [true, 'events can wait for a limit', {}, { setup: { limits: [] } }],
    [false, 'every event starts at once', {}, {}],
    [false, 'the app has set maxInFlight', { concurrency: 2 }, { subscribed: { hasOwnMaxInFlight: true } }],
    [false, 'there is no queue group', { concurrency: 2, queueGroup: false }, {}],
  ])('fetches on demand (%s) if %s', async (isOnDemand, _, options, more) => {
    const { open, deliver, runs } = await createSubscription({ concurrency: 8, maxInFlight: 8, ...options }, more);
    const { pull } = Object.assign(open, { pull: vi.fn() });
    await deliver();
    await runs[0].succeed();
    expect(['demand' in open.request, pull.mock.calls.length > 0]).toEqual([isOnDemand, isOnDemand]);
  });

  it.each([true, false])('follows singleActive: %s', async (singleActive) => {
    const { open } = await createSubscription({ singleActive, concurrency: 1 });
    expect('onPinLost' in open.request).toBe(singleActive);
  });

  it.each([
    ['orders:control', true],
    [undefined, false],
  ])('with the control channel %s, reports a pause of the whole group: %s', async (control, isGroupPaused) => {
    const { subscription, open } = await createSubscription({}, { server: { control } });
    expect(open.request.isGroupPaused()).toBe(false);
    await subscription.setPaused(true);
    expect(open.request.isGroupPaused()).toBe(isGroupPaused);
  });

  it('without a durable, resumes after the last handled event', async () => {
    const { subscription, driver, deliver, runs } = await createSubscription({ queueGroup: false, durableName: false });
    await deliver({ sequence: 7 });
    await runs[0].succeed();
    await subscription.setPaused(true);
    await subscription.setPaused(false);
    expect([driver.subscriptions[1].starts, driver.listenerCount]).toEqual([[{ sequence: 8 }], 0]);
  });

  it.each([
    ['a handler', { agoMs: 2_000 }, {}],
    ['a cron job', 'new', { cron: { expression: '0 2 * * *' } }],
    ['a replay inbox', 'new', { isReplay: true }],
  ])("with startAt: 'new', the durable group of %s starts at %j", async (_, startAt, subscribed) => {
    const { open } = await createSubscription({ startAt: 'new' }, { subscribed });
    expect(open.starts).toEqual([startAt]);
  });

  it.each([
    [{ startAt: 'new' }, 'sessionLost', { agoMs: 2_000 }],
    [{ startAt: 'new', queueGroup: false }, 'sessionLost', { agoMs: 500 }],
    [{ startAt: 'new', queueGroup: false }, 'transportLost', 'new'],
    [{ startAt: 'new', durableName: false }, 'sessionLost', 'new'],
    [{ startAt: 'first' }, 'sessionLost', 'first'],
  ])('with %j, a paused start and %s, starts at %j', async (options, type, startAt) => {
    const { subscription, driver, clock } = await createSubscription(options, { isPaused: true });
    await clock.advance(500);
    driver.emit({ type });
    await subscription.setPaused(false);
    expect(driver.subscriptions[0].starts).toEqual([startAt]);
  });
});

it.each([
  ['a lane', true, { lane: () => 'a' }, {}],
  ['concurrency 1', true, { concurrency: 1 }, {}],
  ['a replay inbox', true, {}, { isReplay: true }],
  ['default options', false, {}, {}],
])('with %s, waiting events are kept until the runs have ended: %s', async (_, isOrdered, options, subscribed) => {
  const { subscription, open, deliver } = await createSubscription(options, { subscribed });
  const { stopReceiving } = Object.assign(open, { stopReceiving: vi.fn() });
  await deliver();
  void subscription.setPaused(true);
  await settled();
  void subscription.stop();
  expect(open.request.isOrdered ?? false).toBe(isOrdered);
  expect(stopReceiving.mock.calls).toEqual(isOrdered ? [[undefined]] : [[], [expect.any(Function)]]);
});

describe.each([
  ['a pause', (subscription) => subscription.setPaused(true)],
  ['a shutdown', (subscription) => Promise.all([subscription.stop(), subscription.closeWhenAcked((close) => close())])],
])('%s', (_, end) => {
  it.each([
    [{ ackMode: 'onArrival' }, true],
    [{ ackMode: 'onDelivery', durableName: false }, true],
    [{ ackMode: 'onDelivery' }, false],
    [{ ackMode: 'afterHandler' }, false],
  ])('with %j closes the subscription while a handler runs: %s', async (options, isClosed) => {
    const { subscription, open, deliver } = await createSubscription(options);
    await deliver();
    const onEnded = vi.fn();
    void end(subscription).then(onEnded);
    await settled();
    expect(open.closed).toBe(isClosed);
    expect(onEnded).not.toHaveBeenCalled();
  });

  it('cancels a resume that has not begun', async () => {
    const { subscription, driver } = await createSubscription({}, { isPaused: true });
    await Promise.all([subscription.setPaused(false), end(subscription)]);
    expect(driver.subscriptions).toEqual([]);
  });

  it('keeps failures from widening the window', async () => {
    const { subscription, driver, deliver, runs } = await createSubscription({ ...sparing, maxInFlight: 2 });
    for (const sequence of [1, 2]) await deliver({ sequence });
    const ended = end(subscription);
    for (const run of runs) await run.fail();
    await ended;
    expect(driver.subscriptions).toHaveLength(1);
  });
});

it.each([
  [{ maxInFlight: 2 }, 1, []],
  [{ maxInFlight: 2 }, 2, [4]],
  [{ maxInFlight: 2 }, 4, [4]],
  [{ maxInFlight: 1 }, 1, []],
  [{ maxInFlight: 2, queueGroup: false }, 2, []],
])('with sparesOutages and %j, %i failures in one ack wait resize the window to %j', async (options, count, sizes) => {
  const { open, deliver, runs } = await createSubscription({ ...sparing, ...options });
  const { resizeWindow } = Object.assign(open, { resizeWindow: vi.fn() });
  for (let index = 0; index < count; index += 1) {
    await deliver();
    await runs[index].fail();
  }
  expect(resizeWindow.mock.calls.flat()).toEqual(sizes);
});

it.each([
  ['onArrival', true],
  ['afterHandler', false],
])('with %s, a shutdown closes the subscription while other closes are pending: %s', async (ackMode, isClosed) => {
  const { subscription, open } = await createSubscription({ ackMode });
  await subscription.stop();
  void subscription.closeWhenAcked(() => new Promise(() => undefined));
  await settled();
  expect(open.closed).toBe(isClosed);
});

describe('a resume', () => {
  const rejection = new SubscribeFailedError('ticket', 'no permission');

  it.each([
    ['has not yet closed', () => undefined],
    ['has closed', settled],
  ])('with onArrival, subscribes during a run if the pause %s the subscription', async (_, wait) => {
    const { subscription, driver, deliver } = await createSubscription({ ackMode: 'onArrival' });
    await deliver();
    void subscription.setPaused(true);
    await wait();
    await subscription.setPaused(false);
    await settled();
    expect(driver.subscriptions.map(({ closed }) => closed)).toEqual([true, false]);
  });

  it('releases the callers that wait for the pause', async () => {
    const { subscription, deliver } = await createSubscription();
    await deliver();
    const onReleased = vi.fn();
    void Promise.all([subscription.setPaused(true), subscription.setPaused(false)]).then(onReleased);
    await settled();
    expect(onReleased).toHaveBeenCalled();
  });

  it('rejects if the server does, also after a pause that has waited for a handler', async () => {
    const { subscription, driver, deliver, runs } = await createSubscription();
    await deliver();
    await Promise.all([subscription.setPaused(true), runs[0].succeed()]);
    driver.subscribeErrors.push(rejection);
    await expect(subscription.setPaused(false)).rejects.toBe(rejection);
  });

  it('subscribes once if two callers retry it', async () => {
    const { subscription, driver } = await createSubscription();
    driver.subscribeErrors.push(rejection);
    void subscription.setPaused(true);
    await expect(subscription.setPaused(false)).rejects.toBe(rejection);
    await Promise.all([subscription.setPaused(false), subscription.setPaused(false)]);
    expect(driver.subscriptions.map(({ closed }) => closed)).toEqual([true, false]);
  });

  it('counts as receiving only once it has subscribed', async () => {
    const { subscription } = await createSubscription({}, { isPaused: true });
    const resumed = subscription.setPaused(false);
    expect(subscription.isReceiving).toBe(false);
    await resumed;
    expect(subscription.isReceiving).toBe(true);
  });
});

it.each([
  ['here', ({ subscription }) => void subscription.setPaused(true)],
  ['on the server', ({ open }) => void Object.assign(open, { isPausedOnServer: true })],
])('a subscription that is paused %s is pausing until its runs have ended', async (_, pause) => {
  const { subscription, open, deliver, runs } = await createSubscription();
  await deliver();
  pause({ subscription, open });
  expect([subscription.state, subscription.isReceiving]).toEqual(['pausing', false]);
  await runs[0].succeed();
  expect(subscription.state).toBe('paused');
});

it.each([
  ['starts if the server replies to a ping', true, defaultTuning, 0],
  ['waits if the server does not reply to a ping', false, defaultTuning, 1],
  ['needs no ping in the test harness', false, harnessTuning, 0],
])('with onDelivery, a queued event %s', async (_, hasReplied, tuning, waiting) => {
  const options = { ackMode: 'onDelivery', concurrency: 1 } as const;
  const { subscription, open, deliver, runs, clock } = await createSubscription(options, { tuning });
  Object.assign(open, { ping: async () => hasReplied });
  for (const sequence of [1, 2]) await deliver({ sequence });
  await clock.advance(100);
  await runs[0].succeed();
  expect(subscription.load()).toMatchObject({ waiting });
});

it.each([
  ['may delay acks by default', defaultTuning, true],
  ['delays no ack in the test harness', harnessTuning, false],
])('the driver %s', async (_, tuning, mayDelay) => {
  const { open } = await createSubscription({ concurrency: 1 }, { tuning });
  expect('mayDelayAck' in open.request).toBe(mayDelay);
});

it.each([
  ['a queue group has no client id', {}, {}, { clientId: undefined, running: 1 }],
  ['a handler outside of a group has the client id', { queueGroup: false }, {}, { clientId: 'orders-0' }],
  ['a replay inbox counts no runs', {}, { isReplay: true }, { running: 0 }],
])('the load of %s', async (_, options, subscribed, load) => {
  const { subscription, deliver } = await createSubscription(options, { subscribed });
  await deliver();
  expect(subscription.load()).toMatchObject(load);
});
