import { onTestFinished, vi } from 'vitest';

import { resolveSubscriptionOptions } from '../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../lib/core/options/subscription.js';
import { reserveTimeout } from '../../lib/core/options/timeout.js';
import { HandlerSubscription } from '../../lib/nest/subscriptions/handler-subscription.js';
import { defaultTuning } from '../../lib/nest/subscriptions/server-tuning.js';
import { FakeClock, settled } from './fake-clock.js';
import { FakeDriver } from './fake-driver.js';
import type { FakeDelivery } from './fake-driver.js';
import { LaterFailure } from './pipeline-harness.js';

export const ackWaitMs = 10_000;

/** A `HandlerSubscription` in a durable group on a fake driver, with a handler whose runs the test completes. */
export async function createSubscription(
  given: StanSubscriptionOptions = {},
  {
    subscribed = {},
    setup = {},
    server = {},
    isNewService = false,
    clock = new FakeClock(),
    tuning = defaultTuning,
    isPaused = false,
  } = {},
) {
  const driver = new FakeDriver();
  await driver.connect();
  const defaults = { queueGroup: 'orders', durableName: 'orders', ackWaitMs };
  const options = reserveTimeout(resolveSubscriptionOptions({ ...defaults, ...given }, undefined));
  const runs: { succeed(): Promise<void>; fail(error?: Error): Promise<void> }[] = [];
  const handle = () =>
    new Promise<void>((resolve, reject) => {
      runs.push({
        succeed: () => {
          resolve();
          return settled();
        },
        fail: (error = new Error('no')) => {
          reject(error);
          return settled();
        },
      });
    });
  const lines: string[] = [];
  const record = (line: string) => void lines.push(line);
  const events = { log: { log: record, warn: record }, lagSource: { readRetention: vi.fn() } };
  const subscription = new HandlerSubscription(
    { subject: 'ticket', name: 'Tickets.created', service: 'orders', options, hasOwnMaxInFlight: false, ...subscribed },
    {
      options,
      clock,
      handle,
      handlerName: 'Tickets.created',
      service: 'orders',
      decode: ({ sequence }) => sequence,
      classifier: {
        isFinal: () => false,
        retryLaterMs: (error) => (error instanceof LaterFailure ? error.delayMs : undefined),
        throttles: (error) => error instanceof LaterFailure && error.throttle,
      },
      emit: () => undefined,
      hasListeners: () => false,
      getTraceId: () => undefined,
      ...setup,
    },
    {
      driver,
      clock,
      tuning,
      events,
      options: { connection: { clientId: 'orders-0' }, drainTimeoutMs: 1, ...server },
      getAppAgeMs: () => 2_000,
      isNewService: () => isNewService,
    },
  );
  onTestFinished(async () => {
    void subscription.stop();
    for (const run of runs) await run.succeed();
    subscription.close();
  });
  await subscription.setPaused(isPaused);
  const deliver = async (delivery?: FakeDelivery) => {
    driver.subscriptions.find(({ closed }) => !closed)!.deliver(delivery);
    await settled();
  };
  const { monitor } = subscription;
  return { subscription, monitor, driver, open: driver.subscriptions[0], clock, runs, lines, events, deliver };
}
