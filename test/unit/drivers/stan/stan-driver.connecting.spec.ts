import { beforeEach, describe, expect, it } from 'vitest';

import {
  ClientReplacedError,
  ConnectFailedError,
  ConnectTimeoutError,
  DuplicateClientIdError,
  NotConnectedError,
  StanClosedError,
} from '../../../../lib/core/errors/connection.js';
import { useEventLoopTime } from '../../../support/event-loop-time.js';
import { freePort } from '../../../support/free-port.js';
import { startTcpProxy } from '../../../support/tcp-proxy.js';
import { eventually } from '../../../support/wait.js';
import { DriverHarness, connectDriver, startBroker } from './driver-harness.js';

beforeEach(useEventLoopTime);

describe('the first connection', () => {
  it('is made once, however often connect() is called', async () => {
    const broker = await startBroker();
    const harness = new DriverHarness(broker.port);
    expect(harness.driver.isReady()).toBe(false);
    expect(harness.driver.native()).toBeUndefined();
    expect(harness.driver.maxDataBytes('a', 0)).toBeUndefined();
    const connecting = harness.driver.connect();
    expect(harness.driver.connect()).toBe(connecting);
    await connecting;
    expect(harness.driver.isReady()).toBe(true);
    expect(harness.driver.native()).toMatchObject({ clusterID: 'test-cluster', clientID: 'orders' });
    expect(harness.driver.maxDataBytes('a', 0)).toBeGreaterThan(1_000_000);
    expect(harness.types).toEqual(['connecting', 'connected']);
  });

  it('waits for a broker that is not up yet, and numbers its attempts', async () => {
    const port = await freePort();
    const harness = new DriverHarness(port, { connectTimeoutMs: 300 });
    const connecting = harness.driver.connect();
    const failed = await harness.happened('connectAttemptFailed');
    expect(failed).toMatchObject({ attempt: 1, retryInMs: 20 });
    expect(failed.error).toBeInstanceOf(ConnectFailedError);
    expect(failed.error.retryable).toBe(true);
    await harness.happenedTimes('connectAttemptFailed', 2);
    await startBroker({ port });
    await connecting;
    const attempts = harness.events.flatMap((event) => (event.type === 'connectAttemptFailed' ? [event.attempt] : []));
    expect(attempts).toEqual(attempts.map((_, index) => index + 1));
    expect(harness.types.at(-1)).toBe('connected');
  });

  it('is abandoned after firstConnectTimeoutMs, and all later calls fail', async () => {
    const harness = new DriverHarness(await freePort(), { reconnect: { firstConnectTimeoutMs: 60 } });
    await expect(harness.driver.connect()).rejects.toBeInstanceOf(ConnectFailedError);
    expect(harness.types.slice(-2)).toEqual(['gaveUp', 'disconnected']);
    await expect(harness.subscribe()).rejects.toBeInstanceOf(ConnectFailedError);
    const attempt = harness.publish('a');
    expect(attempt.outcome).toBe('open');
    await eventually(() => expect(attempt).toMatchObject({ outcome: 'not-sent', timesReported: 1, guid: '' }));
    expect(attempt.error?.cause).toBeInstanceOf(NotConnectedError);
    expect(attempt.error?.cause.message).toContain('publish');
  });

  it('is tried one last time at the deadline, however long the delay would be', async () => {
    const harness = new DriverHarness(await freePort(), {
      reconnect: { firstConnectTimeoutMs: 500, initialDelayMs: 60_000, maxDelayMs: 60_000 },
    });
    await expect(harness.driver.connect()).rejects.toBeInstanceOf(ConnectFailedError);
    expect(harness.types).toEqual(['connecting', 'connectAttemptFailed', 'gaveUp', 'disconnected']);
  });

  it('waits before it retries', async () => {
    const harness = new DriverHarness(await freePort(), {
      reconnect: { firstConnectTimeoutMs: 600_000, initialDelayMs: 60_000, maxDelayMs: 60_000 },
    });
    const connecting = harness.driver.connect().catch((error: unknown) => error);
    await harness.happened('connectAttemptFailed');
    // Wait for as long as another driver takes to connect and fail.
    await connectDriver({ clientId: 'another' });
    await expect(
      new DriverHarness(await freePort(), { reconnect: { firstConnectTimeoutMs: 60 } }).driver.connect(),
    ).rejects.toBeInstanceOf(ConnectFailedError);
    expect(harness.types).toEqual(['connecting', 'connectAttemptFailed']);
    await harness.driver.close();
    expect(((await connecting) as StanClosedError).message).toContain('connect');
  });

  it('identifies NATS Streaming, whose sessions may survive a lost transport', async () => {
    const { harness } = await connectDriver();
    expect(harness.driver.describe()).toEqual({
      broker: 'NATS Streaming',
      afterTransportLost: 'reconnecting to resume the session',
    });
  });

  it('fails immediately on a permanent error', async () => {
    const broker = await startBroker({ auth: { token: 'secret' } });
    const harness = new DriverHarness(broker.port);
    await expect(harness.driver.connect()).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED', retryable: false });
    expect(harness.types).toEqual(['connecting', 'gaveUp', 'disconnected']);
  });

  it("fails immediately if the vendor's client rejects an option", async () => {
    const harness = new DriverHarness(await freePort(), { connection: { tokenHandler: 'secret' } });
    await expect(harness.driver.connect()).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED', retryable: false });
  });

  it('times out and is retried if NATS responds but STAN does not', async () => {
    const broker = await startBroker();
    const silence = broker.faults.drop('connectResponse', { times: 1 });
    const harness = new DriverHarness(broker.port, { connectTimeoutMs: 300 });
    await harness.driver.connect();
    expect(silence.hits).toBe(1);
    const { error } = await harness.happened('connectAttemptFailed');
    expect(error).toBeInstanceOf(ConnectTimeoutError);
    expect(error.message).toContain('test-cluster');
    expect(harness.events.filter(({ type }) => type === 'connectAttemptFailed')).toHaveLength(1);
  });

  it('uses a different server for each attempt', async () => {
    const broker = await startBroker();
    const dead = await startTcpProxy(() => broker.port);
    dead.refuse();
    const harness = new DriverHarness(broker.port, { servers: [dead.url, broker.url] });
    await harness.driver.connect();
    expect([harness.driver.isReady(), dead.acceptedCount]).toEqual([true, 1]);
  });
});

describe('a client id that is in use', () => {
  it('is retried until it is free', async () => {
    const { broker, harness: first } = await connectDriver();
    const second = new DriverHarness(broker.port);
    const connecting = second.driver.connect();
    const { error } = await second.happened('connectAttemptFailed');
    expect(error).toBeInstanceOf(DuplicateClientIdError);
    expect(error.message).toContain('of this process');
    await first.driver.close();
    await connecting;
    expect(second.driver.isReady()).toBe(true);
  });

  it('is reported as taken by another process after a dropped client is rejected three times', async () => {
    const { broker, harness } = await connectDriver();
    broker.faults.forgetClient('orders');
    const other = new DriverHarness(broker.port);
    await other.driver.connect();
    await eventually(() => expect(harness.publish('a').outcome).toBe('open'));
    const { error } = await harness.happened('gaveUp');
    expect(error).toBeInstanceOf(ClientReplacedError);
    expect(error.cause).toBeInstanceOf(DuplicateClientIdError);
    expect(harness.types.filter((type) => type === 'connectAttemptFailed')).toHaveLength(2);
    expect(harness.types.at(-1)).toBe('disconnected');
    expect(other.driver.isReady()).toBe(true);
  });
});

describe('close', () => {
  it('before connect prevents connecting', async () => {
    const broker = await startBroker();
    const harness = new DriverHarness(broker.port);
    await harness.driver.close();
    await expect(harness.driver.connect()).rejects.toBeInstanceOf(StanClosedError);
    await expect(harness.driver.connect()).rejects.toThrow('connect');
    expect(harness.types).toEqual(['closed']);
  });

  it('between the first attempts stops them', async () => {
    const harness = new DriverHarness(await freePort());
    const connecting = harness.driver.connect();
    await harness.happened('connectAttemptFailed');
    const closing = harness.driver.close();
    await expect(connecting).rejects.toBeInstanceOf(StanClosedError);
    await closing;
    expect(harness.types.at(-1)).toBe('closed');
    expect(harness.types).not.toContain('gaveUp');
  });

  it('during an attempt aborts it, and frees the client id immediately', async () => {
    const broker = await startBroker();
    broker.faults.freeze();
    const harness = new DriverHarness(broker.port, { connectTimeoutMs: 60_000 });
    const connecting = harness.driver.connect();
    const closing = harness.driver.close();
    await expect(connecting).rejects.toBeInstanceOf(StanClosedError);
    await expect(connecting).rejects.toThrow('connect');
    await closing;
    broker.faults.unfreeze();
    const next = new DriverHarness(broker.port);
    await next.driver.connect();
    expect(next.driver.isReady()).toBe(true);
  });

  it('is idempotent, frees the client id, and rejects later calls', async () => {
    const { broker, harness } = await connectDriver();
    const closing = harness.driver.close();
    expect(harness.driver.close()).toBe(closing);
    await closing;
    expect(harness.types).toEqual(['connecting', 'connected', 'closed']);
    expect(harness.driver.isReady()).toBe(false);
    await expect(harness.subscribe()).rejects.toBeInstanceOf(StanClosedError);
    await expect(harness.subscribe()).rejects.toThrow('subscribe');
    const attempt = harness.publish('late');
    await eventually(() => expect(attempt).toMatchObject({ outcome: 'not-sent', guid: '' }));
    expect(attempt.error?.cause).toBeInstanceOf(StanClosedError);
    expect(attempt.error?.cause.message).toContain('publish');
    const next = new DriverHarness(broker.port);
    await next.driver.connect();
    expect(next.types).toEqual(['connecting', 'connected']);
  });

  it('reports pending publishes as possibly stored, in order, and each once', async () => {
    const { broker, harness } = await connectDriver();
    broker.faults.drop('publishAck');
    const attempts = ['a', 'b', 'c'].map((name) => harness.publish(name));
    await harness.driver.close();
    expect(attempts.map(({ outcome }) => outcome)).toEqual(['unknown', 'unknown', 'unknown']);
    expect(harness.reported.map(({ name }) => name)).toEqual(['a', 'b', 'c']);
    for (const { error, timesReported } of attempts) {
      expect(error?.cause).toBeInstanceOf(StanClosedError);
      expect(error?.cause.message).toContain('publish');
      expect(timesReported).toBe(1);
    }
  });

  it('reports a close request that gets no reply, and finishes within the connect timeout', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 300 });
    broker.faults.drop('closeResponse');
    await harness.driver.close();
    const { error } = await harness.happened('warning');
    expect(error).toMatchObject({ code: 'STAN_CLOSE_TIMEOUT' });
    expect(error.message).toContain('the session');
    expect(error.message).toContain('300 ms');
    expect(harness.types.at(-1)).toBe('closed');
  });

  it('does not wait for a close reply while there is no transport', async () => {
    const { broker, harness } = await connectDriver({ connectTimeoutMs: 60_000 });
    await broker.stop();
    await harness.happened('transportLost');
    await harness.driver.close();
    const { error } = await harness.happened('warning');
    expect(error).toMatchObject({ code: 'STAN_CLOSE_TIMEOUT' });
    expect(error.message).toContain('the session');
  });
});
