// @module-tag slow
import { connect as dial } from 'node:net';

import { beforeEach, describe, expect, it, vi } from 'vitest';

import {
  CloseTimeoutError,
  NotConnectedError,
  StanClosedError,
  SubscribeFailedError,
  SubscribeTimeoutError,
} from '../../../../lib/core/errors/connection.js';
import { useEventLoopTime } from '../../../support/event-loop-time.js';
import { freePort } from '../../../support/free-port.js';
import { eventually, latch } from '../../../support/wait.js';
import { DriverHarness, connectDriver, startBroker, payloadTexts } from './driver-harness.js';

beforeEach(useEventLoopTime);

describe('a subscription', () => {
  it('is ready once the server confirms it, and receives stored and new events', async () => {
    const { harness } = await connectDriver();
    harness.publish('before');
    const subscribed = await harness.subscribe();
    harness.publish('after');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['before', 'after']));
    expect(subscribed.messages[0]).toMatchObject({ subject: 'ticket:created', sequence: 1, redelivered: false });
  });

  it('with a durable name takes a single request on the embedded broker', async () => {
    const { broker, harness } = await connectDriver();
    const responses = broker.faults.delay('subscribeResponse', 1, { times: 2 });
    await harness.subscribe({ durableName: 'd' });
    expect(responses.hits).toBe(1);
  });

  it('requires connect() to have been called', async () => {
    const broker = await startBroker();
    const harness = new DriverHarness(broker.port, { reconnect: { firstConnectTimeoutMs: 100 } });
    await expect(harness.subscribe()).rejects.toBeInstanceOf(NotConnectedError);
    await expect(harness.subscribe()).rejects.toThrow('subscribe');
  });

  it('waits for the session that is being opened', async () => {
    const broker = await startBroker();
    const harness = new DriverHarness(broker.port);
    const connecting = harness.driver.connect();
    const subscribed = await harness.subscribe();
    await connecting;
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
  });

  it('starts at its configured position', async () => {
    const { harness } = await connectDriver();
    const stored = ['a', 'b', 'c'].map((name) => harness.publish(name));
    await eventually(() => expect(stored.map(({ outcome }) => outcome)).toEqual(['stored', 'stored', 'stored']));
    const [last, second, none] = [
      await harness.subscribe({ startAt: 'lastReceived' }),
      await harness.subscribe({ startAt: { sequence: 2 } }),
      await harness.subscribe({ startAt: 'new' }),
    ];
    harness.publish('d');
    await eventually(() => expect(payloadTexts(none)).toEqual(['d']));
    await eventually(() => expect(payloadTexts(last)).toEqual(['c', 'd']));
    await eventually(() => expect(payloadTexts(second)).toEqual(['b', 'c', 'd']));
  });

  it('acks only what its owner acks, and the rest is redelivered', async () => {
    const { broker, harness } = await connectDriver();
    const subscribed = await harness.subscribe({ ackWaitMs: 1_000 });
    harness.publish('acked');
    harness.publish('forgotten');
    await eventually(() => expect(subscribed.messages).toHaveLength(2));
    expect(subscribed.messages[0]!.ack()).toBe(true);
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['acked', 'forgotten', 'forgotten']));
    expect(subscribed.messages[2]).toMatchObject({ sequence: 2, redelivered: true, redeliveryCount: 1 });
    expect(broker.port).toBeGreaterThan(0);
  });

  it('acks on arrival unless acks are manual', async () => {
    const { broker, harness } = await connectDriver();
    const acks = broker.faults.duplicate('ack');
    const subscribed = await harness.subscribe({ manualAck: false });
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
    await eventually(() => expect(acks.hits).toBe(1));
    const manual = await harness.subscribe({ manualAck: true });
    await eventually(() => expect(payloadTexts(manual)).toEqual(['a']));
    await subscribed.subscription.close();
    expect(acks.hits).toBe(1);
  });
});

describe('a subscription in a later session', () => {
  it('is recreated at the position its owner chooses, knowing whether the server has changed', async () => {
    const { broker, harness } = await connectDriver();
    const asked: boolean[] = [];
    const subscribed = await harness.subscribe({
      startAt: 'new',
      resumeAt: (serverChanged) => {
        asked.push(serverChanged);
        return { sequence: 2 };
      },
    });
    const stored = ['a', 'b', 'c'].map((name) => harness.publish(name));
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a', 'b', 'c']));
    expect(stored[2]!.outcome).toBe('stored');
    expect(asked).toEqual([]);
    broker.faults.forgetClient('orders');
    harness.publish('makes it known');
    await harness.statusIs('connected');
    await harness.happened('sessionRestored');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a', 'b', 'c', 'b', 'c']));
    expect(asked).toEqual([true]);
    // The old session's messages can no longer be acked, those of the new one can.
    expect(subscribed.messages[1]!.ack()).toBe(false);
    expect(subscribed.messages[3]!.ack()).toBe(true);
  });

  it('delays the connected status until all are restored, and is retried if it fails', async () => {
    const { broker, harness } = await connectDriver();
    const [one, two] = [await harness.subscribe({ subject: 'one' }), await harness.subscribe({ subject: 'two' })];
    broker.faults.forgetClient('orders');
    const held = broker.faults.delay('subscribeResponse', 100, { times: 1 });
    harness.publish('makes it known');
    await harness.happened('sessionRestored');
    await harness.statusIs('connected');
    expect(held.hits).toBe(1);
    harness.publish('1', 'one');
    harness.publish('2', 'two');
    await eventually(() => expect([payloadTexts(one), payloadTexts(two)]).toEqual([['1'], ['2']]));
  });

  it('is not recreated if it was closed meanwhile', async () => {
    const { broker, harness } = await connectDriver();
    const { subscription, messages } = await harness.subscribe();
    await broker.stop();
    await harness.happened('transportLost');
    await subscription.close();
    await broker.restart({ state: 'lose' });
    await harness.happened('sessionRestored');
    await harness.statusIs('connected');
    const after = harness.publish('after');
    await eventually(() => expect(after.outcome).toBe('stored'));
    const witness = await harness.subscribe();
    await eventually(() => expect(payloadTexts(witness)).toEqual(['after']));
    expect(messages).toEqual([]);
  });

  it('continues after a cut transport, and can ack earlier events', async () => {
    const { broker, harness } = await connectDriver();
    const subscribed = await harness.subscribe();
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
    broker.faults.cutConnections();
    await harness.happened('transportRestored');
    expect(subscribed.messages[0]!.ack()).toBe(true);
    harness.publish('b');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a', 'b']));
  });
});

describe('a subscribe request', () => {
  it('without a reply ends the session, since the server may have executed it', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 300 });
    broker.faults.drop('subscribeResponse', { times: 1 });
    const subscribed = await harness.subscribe();
    const { error } = await harness.happened('sessionLost');
    expect(error).toBeInstanceOf(SubscribeTimeoutError);
    expect(error.message).toContain('300 ms');
    expect(await harness.happened('subscribeAttemptFailed')).toMatchObject({
      subject: 'ticket:created',
      attempt: 1,
      retryInMs: 20,
    });
    await harness.statusIs('connected');
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
  });

  it('by a client that the server has forgotten is repeated in the next session', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 60_000 });
    broker.faults.forgetClient('orders');
    const subscribed = await harness.subscribe();
    expect((await harness.happened('sessionLost')).error.message).toContain('the server no longer knows this client');
    expect((await harness.happened('subscribeAttemptFailed')).error).toMatchObject({ code: 'STAN_SESSION_LOST' });
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: true });
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
  });

  it('for a durable that is in use waits until it is free', async () => {
    const { harness } = await connectDriver();
    const first = await harness.subscribe({ durableName: 'd' });
    const waiting = harness.subscribe({ durableName: 'd' });
    const { error } = await harness.happened('subscribeAttemptFailed');
    expect(error).toBeInstanceOf(SubscribeFailedError);
    expect(error).toMatchObject({ retryable: true });
    expect(error.message).toContain('duplicate durable registration');
    await harness.happenedTimes('subscribeAttemptFailed', 3);
    const attempts = harness.events.flatMap((event) =>
      event.type === 'subscribeAttemptFailed' ? [event.attempt] : [],
    );
    expect(attempts.slice(0, 3)).toEqual([1, 2, 3]);
    await first.subscription.close();
    const second = await waiting;
    harness.publish('a');
    await eventually(() => expect(payloadTexts(second)).toEqual(['a']));
    expect(first.messages).toEqual([]);
  });

  it('stays a reported problem while it is rejected, regardless of other requests for its subject', async () => {
    const { harness } = await connectDriver({ reconnect: { initialDelayMs: 60_000, maxDelayMs: 60_000 } });
    await harness.subscribe({ durableName: 'd' });
    harness.subscribe({ durableName: 'd' }).catch(() => undefined);
    await harness.happened('subscribeAttemptFailed');
    await harness.subscribe({ durableName: 'other' });
    expect(harness.driver.problems()).toMatchObject([
      { kind: 'stream', cause: expect.stringContaining('duplicate durable registration') },
    ]);
  });

  it('fails after firstConnectTimeoutMs if it cannot be granted', async () => {
    const { harness } = await connectDriver({ reconnect: { firstConnectTimeoutMs: 100 } });
    await harness.subscribe({ durableName: 'd' });
    await expect(harness.subscribe({ durableName: 'd' })).rejects.toBeInstanceOf(SubscribeFailedError);
  });

  it('fails immediately if the server rejects it permanently', async () => {
    const broker = await startBroker({ limits: { maxSubscriptions: 1 } });
    const harness = new DriverHarness(broker.port);
    await harness.driver.connect();
    await harness.subscribe();
    await expect(harness.subscribe()).rejects.toMatchObject({ code: 'STAN_SUBSCRIBE_FAILED', retryable: false });
    expect(harness.driver.isReady()).toBe(true);
  });

  it('fails when the driver is closed', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 10_000 });
    const asked = latch();
    broker.faults.drop('subscribeResponse', { where: () => (asked.open(), true) });
    const subscribing = harness.subscribe();
    await asked.wait();
    const refused = subscribing.catch((error: unknown) => error);
    await harness.driver.close();
    expect(await refused).toBeInstanceOf(StanClosedError);
    expect(((await refused) as StanClosedError).message).toContain('subscribe');
  });

  it('fails when the driver is closed before its first session', async () => {
    const harness = new DriverHarness(await freePort());
    const connecting = harness.driver.connect().catch((error: unknown) => error);
    const subscribing = harness.subscribe().catch((error: unknown) => error);
    await harness.happened('connectAttemptFailed');
    await harness.driver.close();
    expect(await connecting).toBeInstanceOf(StanClosedError);
    expect(await subscribing).toBeInstanceOf(StanClosedError);
    expect(((await subscribing) as StanClosedError).message).toContain('subscribe');
    expect(harness.types.at(-1)).toBe('closed');
  });

  it('fails when the driver is closed while it waits for a retry', async () => {
    const { harness } = await connectDriver({ reconnect: { initialDelayMs: 60_000, maxDelayMs: 60_000 } });
    await harness.subscribe({ durableName: 'd' });
    const waiting = harness.subscribe({ durableName: 'd' }).catch((error: unknown) => error);
    await harness.happened('subscribeAttemptFailed');
    await harness.driver.close();
    expect(await waiting).toBeInstanceOf(StanClosedError);
    expect(((await waiting) as StanClosedError).message).toContain('subscribe');
  });
});

describe('closing a subscription', () => {
  it('removes it from the server, keeps a durable, and is idempotent', async () => {
    const { harness } = await connectDriver();
    const durable = await harness.subscribe({ durableName: 'd', queueGroup: 'g' });
    harness.publish('a');
    await eventually(() => expect(payloadTexts(durable)).toEqual(['a']));
    expect(durable.messages[0]!.ack()).toBe(true);
    const closing = durable.subscription.close();
    expect(durable.subscription.close()).toBe(closing);
    await closing;
    expect(durable.messages[0]!.ack()).toBe(false);
    const later = harness.publish('b');
    await eventually(() => expect(later.outcome).toBe('stored'));
    expect(payloadTexts(durable)).toEqual(['a']);
    const resumed = await harness.subscribe({ durableName: 'd', queueGroup: 'g' });
    await eventually(() => expect(payloadTexts(resumed)).toEqual(['b']));
    expect(harness.types).toEqual(['connecting', 'connected']);
  });

  it('leaves nothing on the server if a resubscribe was still unconfirmed', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 5_000 });
    const group = { queueGroup: 'g', durableName: 'd' };
    const { subscription, messages } = await harness.subscribe(group);
    const confirmation = broker.faults.delay('subscribeResponse', 200, { times: 1 });
    broker.faults.forgetClient('orders');
    harness.publish('makes it known');
    await eventually(() => expect(confirmation.hits).toBe(1));
    await subscription.close();
    const other = await harness.subscribe(group);
    for (let index = 0; index < 10; index += 1) harness.publish(String(index));
    await eventually(() => expect(other.messages).toHaveLength(10));
    expect(messages).toEqual([]);
    expect(harness.types).not.toContain('warning');
  });

  it('stops the attempts to resubscribe', async () => {
    const broker = await startBroker({ limits: { maxSubscriptions: 1 } });
    const [harness, other] = [new DriverHarness(broker.port), new DriverHarness(broker.port, { clientId: 'other' })];
    await Promise.all([harness.driver.connect(), other.driver.connect()]);
    const { subscription, messages } = await harness.subscribe();
    broker.faults.forgetClient('orders');
    const inTheWay = await other.subscribe();
    harness.publish('makes it known');
    await harness.happened('subscribeAttemptFailed');
    await subscription.close();
    await inTheWay.subscription.close();
    await harness.statusIs('connected');
    const after = await other.subscribe();
    const published = other.publish('a');
    await eventually(() => expect([published.outcome, payloadTexts(after)]).toEqual(['stored', ['a']]));
    expect(messages).toEqual([]);
  });

  it('reports a request that gets no reply, and still completes', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 300 });
    const { subscription } = await harness.subscribe();
    // Closing also has a limit in real time, which the client's own timeout must beat to become the cause.
    vi.useRealTimers();
    broker.faults.drop('unsubscribeResponse');
    await subscription.close();
    const { error } = await harness.happened('warning');
    expect(error).toBeInstanceOf(CloseTimeoutError);
    expect(error.message).toContain('the subscription to "ticket:created"');
    expect(error.message).toContain('300 ms');
    expect(error.cause).toBeInstanceOf(Error);
    expect(harness.driver.isReady()).toBe(true);
  });

  it('neither contacts nor waits for an unreachable server', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 60_000 });
    const { subscription } = await harness.subscribe();
    await broker.stop();
    await harness.happened('transportLost');
    await subscription.close();
    expect(harness.types).not.toContain('warning');
  });

  it('happens for all subscriptions concurrently when the driver closes', async () => {
    const { broker, harness } = await connectDriver();
    for (const subject of ['one', 'two', 'three', 'four']) await harness.subscribe({ subject });
    // The first response is held until the second request arrives, so a driver that waits for it times out and warns.
    const goodbyes = broker.faults.reorder('unsubscribeResponse');
    await harness.driver.close();
    expect(goodbyes.hits).toBe(4);
    expect(harness.types).toEqual(['connecting', 'connected', 'closed']);
  });
});

describe('a message that cannot be decoded', () => {
  it('is reported, and has no other effect', async () => {
    const { broker, harness } = await connectDriver();
    const subscribed = await harness.subscribe();
    const inbox = Object.keys((harness.driver.native() as { subMap: Record<string, unknown> }).subMap)[0]!;
    const socket = dial(broker.port, '127.0.0.1');
    socket.write(`CONNECT {"verbose":false}\r\nPUB ${inbox} 3\r\n\xff\xff\xff\r\nPING\r\n`, 'latin1');
    const { error } = await harness.happened('warning');
    socket.destroy();
    expect(error).toMatchObject({ code: 'STAN_MALFORMED_MESSAGE' });
    expect(error.message).toContain('"ticket:created"');
    harness.publish('a');
    await eventually(() => expect(payloadTexts(subscribed)).toEqual(['a']));
  });
});
