import { Logger } from '@nestjs/common';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';

import { parseDeadLetterRequests } from '../../../../lib/core/dead-letters/dead-letter-requests.js';
import { encodePauses } from '../../../../lib/core/instances/pauses.js';
import { SubscribeFailedError } from '../../../../lib/core/errors/connection.js';
import { ServerStan } from '../../../../lib/index.js';
import type { StanContext } from '../../../../lib/index.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';

const subject = 'ticket:created';
const control = 'orders:control';
const lines: string[] = [];
const record = (line: unknown) => void lines.push(String(line));

beforeEach(() => {
  lines.length = 0;
  Logger.overrideLogger({ log: () => undefined, warn: record, error: record });
});
afterEach(() => Logger.overrideLogger(false));

describe('a subject that is resumed through the control channel', () => {
  it('stays paused, and reports why, while the server rejects the subscription', async () => {
    const { server, pause, driver } = await started();
    await pause(subject);
    driver.subscribeErrors.push(new SubscribeFailedError(subject, 'no permission'));
    await pause();
    expect(server.subscriptions()).toMatchObject([{ subject, state: 'paused', pause: undefined }]);
    expect(server.problems()).toEqual([
      expect.stringMatching(
        /^"ticket:created" is not handled after a pause: .*no permission.*; try again with nestjs-stan resume ticket:created --service orders$/,
      ),
    ]);
    expect(lines).toEqual([expect.stringMatching(/^resuming after a pause failed: .*no permission/)]);

    await pause();
    expect(server.subscriptions()).toMatchObject([{ state: 'running' }]);
    expect(server.problems()).toEqual([]);
    await server.close();
  });

  it('resumes by itself once the server accepts the subscription again', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const { server, pause, driver } = await started();
    await pause(subject);
    const rejection = new SubscribeFailedError(subject, 'no permission');
    driver.subscribeErrors.push(rejection, rejection);
    await pause();
    await vi.advanceTimersByTimeAsync(30_000);
    expect(server.subscriptions()).toMatchObject([{ state: 'paused' }]);
    await vi.advanceTimersByTimeAsync(30_000);
    expect([server.subscriptions()[0]?.state, server.problems()]).toEqual(['running', []]);
    await server.close();
  });

  it('is not resubscribed by a server that is stopping', async () => {
    let finish = (): void => undefined;
    const { server, pause, driver } = await started(() => new Promise((resolve) => (finish = resolve)));
    driver.subscriptionOf(subject).deliver();
    await settled();
    await pause(subject);
    await pause();
    const closed = server.close();
    await pause(subject);
    await pause();
    finish();
    await closed;
    await settled();
    expect(driver.subscriptions.map(({ request }) => request.subject)).toEqual([control, subject]);
    expect(lines).toEqual([]);
  });
});

it('reports a start that waits for the stored pauses, and does not overwrite them when it stops waiting', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const driver = new FakeDriver({ acksAtOnce: true });
  driver.hasEvents = true;
  const server = new ServerStan(
    { clusterId: 'test', clientId: 'orders-0', control, subscription: { durableName: false } },
    () => driver,
  );
  server.addHandler(subject, () => Promise.resolve(), true);
  const listening = server.listen((error) => expect(error).toBeUndefined());
  await settled();
  await vi.advanceTimersByTimeAsync(10_000);
  const text = 'the start is waiting for the server to deliver or store the pauses on "orders:control"';
  expect([server.problems(), lines]).toEqual([[text], [text]]);
  await vi.advanceTimersByTimeAsync(20_000);
  await listening;
  expect([driver.calls.publish, server.problems()]).toEqual([0, []]);
  await server.close();
});

it('restores the dead-letter requests before it subscribes, if STAN delivers them after the wait for an empty channel', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const driver = new FakeDriver({ acksAtOnce: true });
  const server = new ServerStan(
    { clusterId: 'test', clientId: 'orders-0', control, subscription: { durableName: false } },
    () => driver,
  );
  server.addHandler(subject, () => Promise.resolve(), true);
  const listening = server.listen((error) => expect(error).toBeUndefined());
  await settled();
  await vi.advanceTimersByTimeAsync(1_000);
  await settled();
  expect(driver.subscriptions).toHaveLength(1);
  const request = { service: 'orders', subject, sequence: 1, timestampNs: 1, by: 'ann', at: new Date().toISOString() };
  const { data, headerText } = driver.attempts[0]!;
  driver.subscriptionOf(control).deliver({ data: encodePauses([], [request]) });
  driver.subscriptionOf(control).deliver({ data, headerText });
  await listening;
  expect(driver.attempts.map((attempt) => parseDeadLetterRequests(attempt.data))).toEqual([[], [request]]);
  await server.close();
});

describe('a pause of a handler that has returned without its manual ack', () => {
  async function pauseBeforeAck() {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const contexts: StanContext[] = [];
    const { server, pause, driver } = await started(async (_data, context) => void contexts.push(context), {
      ackMode: 'manual',
    });
    onTestFinished(() => server.close());
    const subscription = driver.subscriptionOf(subject);
    subscription.deliver();
    await settled();
    await pause(subject);
    return { subscription, ack: () => contexts[0]?.ack() };
  }

  it('closes the subscription as soon as the ack is sent', async () => {
    const { subscription, ack } = await pauseBeforeAck();
    await vi.advanceTimersByTimeAsync(200);
    expect(subscription.closed).toBe(false);
    ack();
    await settled();
    expect(subscription.closed).toBe(true);
  });

  it('closes the subscription after a second if no ack follows', async () => {
    const { subscription } = await pauseBeforeAck();
    await vi.advanceTimersByTimeAsync(1_000);
    expect(subscription.closed).toBe(true);
  });
});

async function started(
  handler: (data: unknown, context: StanContext) => Promise<void> = () => Promise.resolve(),
  options?: object,
) {
  const driver = new FakeDriver({ acksAtOnce: true });
  const server = new ServerStan(
    { clusterId: 'test', clientId: 'orders-0', control, subscription: { durableName: false } },
    () => driver,
  );
  server.addHandler(subject, handler, true, options);
  const listening = server.listen((error) => expect(error).toBeUndefined());
  await settled();
  const pause = async (...subjects: readonly string[]) => {
    const paused = subjects.map((name) => ({ subject: name, by: 'ann', at: new Date().toISOString() }));
    driver.subscriptionOf(control).deliver({ data: encodePauses(paused).toString() });
    await settled();
  };
  await pause();
  await listening;
  return { server, driver, pause };
}
