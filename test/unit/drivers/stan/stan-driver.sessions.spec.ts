// @module-tag slow
import { connect } from 'node:net';
import { describe, expect, it } from 'vitest';

import { NotConnectedError, SessionLostError } from '../../../../lib/core/errors/connection.js';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { eventually, nextTurn } from '../../../support/wait.js';
import { connectDriver } from './driver-harness.js';
import type { Attempt } from './driver-harness.js';

/** These tests wait for probes and connection attempts to time out. */
const shortProbes = { pingIntervalMs: 60_000, maxPingsOut: 2, connectTimeoutMs: 300 };

describe('a publish attempt', () => {
  it('is acked asynchronously, with the guid that it was sent with', async () => {
    const { broker, harness } = await connectDriver();
    const tap = connect(broker.port, '127.0.0.1');
    cleanUpAfterTest(() => tap.destroy());
    let wire = '';
    tap
      .setEncoding('latin1')
      .on('data', (text) => (wire += text))
      .write('SUB _STAN.pub.> 1\r\nPING\r\n');
    await eventually(() => wire.includes('PONG'));
    const [a, b] = [harness.publish('a'), harness.publish('b')];
    expect([a.outcome, b.outcome]).toEqual(['open', 'open']);
    await eventually(() => expect([a.outcome, b.outcome]).toEqual(['stored', 'stored']));
    await eventually(() => {
      const sent = wire.split('MSG _STAN.pub.').slice(1);
      expect(sent.map((message) => [a, b].filter(({ guid }) => message.includes(guid)))).toEqual([[a], [b]]);
    });
    const { messages } = await harness.subscribe();
    await eventually(() => expect(messages.map(({ data }) => data.toString())).toEqual(['a', 'b']));
  });

  it.each([
    ['disk full', 'refused', false],
    ['node is not the leader', 'unknown', true],
    ['leadership lost while committing log', 'unknown', true],
  ] as const)('is rejected with "%s": %s', async (reason, outcome, retryable) => {
    const { broker, harness } = await connectDriver();
    broker.faults.refuseToStore(reason);
    const attempt = harness.publish('a');
    await eventually(() => expect(attempt.outcome).toBe(outcome));
    expect(attempt.error?.cause).toBeInstanceOf(PublishRefusedError);
    expect(attempt.error?.cause).toMatchObject({ reason, retryable, mayBeStored: outcome === 'unknown' });
    expect(harness.driver.isReady()).toBe(true);
  });

  it('by a client that the server has forgotten is possibly stored, and ends the session [STAN-FO-8]', async () => {
    const { broker, harness } = await connectDriver();
    const begunAt = performance.now();
    broker.faults.forgetClient('orders');
    const attempt = harness.publish('a');
    await eventually(() => expect(attempt.outcome).toBe('unknown'));
    expect(attempt.error?.cause).toBeInstanceOf(SessionLostError);
    await harness.statusIs('connected');
    const restored = await harness.happened('sessionRestored');
    expect(restored).toMatchObject({ attempts: 1, serverChanged: true });
    expect(restored.downMs).toBeGreaterThanOrEqual(0);
    expect(restored.downMs).toBeLessThanOrEqual(Math.ceil(performance.now() - begunAt));
    expect(harness.types.slice(2)).toEqual(['sessionLost', 'reconnecting', 'sessionRestored', 'connected']);
    const again = harness.publish('b');
    await eventually(() => expect(again.outcome).toBe('stored'));
  });
});

describe('after a lost transport, the driver', () => {
  it('reconnects in the same session, and sends no publishes in the meantime', async () => {
    const { broker, harness } = await connectDriver();
    const native = harness.driver.native();
    const meanwhile: Attempt[] = [];
    harness.driver.on(({ type }) => {
      if (type !== 'transportLost') return;
      expect(harness.driver.isReady()).toBe(false);
      meanwhile.push(harness.publish('meanwhile'));
    });
    broker.faults.cutConnections();
    await harness.happened('transportRestored');
    await harness.statusIs('connected');
    expect(meanwhile).toMatchObject([{ outcome: 'not-sent', guid: '', timesReported: 1 }]);
    expect(meanwhile[0]?.error?.cause).toBeInstanceOf(NotConnectedError);
    expect(meanwhile[0]?.error?.cause.message).toContain('publish');
    expect(harness.types.slice(2)).toEqual(['transportLost', 'reconnecting', 'transportRestored', 'connected']);
    expect(harness.driver.native()).toBe(native);
    const after = harness.publish('after');
    await eventually(() => expect(after.outcome).toBe('stored'));
  });

  it('loses the session immediately if the server has forgotten the client', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 60_000 });
    broker.faults.forgetClient('orders');
    broker.faults.cutConnections();
    const { error } = await harness.happened('sessionLost');
    expect(error.message).toContain('the server no longer knows this client');
    await harness.statusIs('connected');
    expect(harness.types.slice(2)).toEqual([
      'transportLost',
      'reconnecting',
      'sessionLost',
      'sessionRestored',
      'connected',
    ]);
  });

  it('probes again if the reply is lost, and keeps the session', async () => {
    const { broker, harness } = await connectDriver(shortProbes);
    const lost = broker.faults.drop('pingResponse', { times: 1 });
    broker.faults.cutConnections();
    await harness.happened('transportRestored');
    expect(lost.hits).toBe(1);
    expect(harness.types).not.toContain('sessionLost');
  });

  it('ends the session after maxPingsOut probes without a reply', async () => {
    const { broker, harness } = await connectDriver(shortProbes);
    const lost = broker.faults.drop('pingResponse');
    broker.faults.cutConnections();
    const { error } = await harness.happened('sessionLost');
    expect(error.message).toContain('pings timed out after the reconnect');
    expect(lost.hits).toBe(2);
  });

  it('keeps publishes pending that may still be acked, and releases them at the next loss', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 60_000 });
    broker.faults.drop('publishAck');
    const attempt = harness.publish('a');
    broker.faults.cutConnections();
    await harness.happenedTimes('transportRestored', 1);
    expect(attempt.outcome).toBe('open');
    broker.faults.cutConnections();
    await harness.happenedTimes('transportRestored', 2);
    expect(attempt).toMatchObject({ outcome: 'unknown', timesReported: 1 });
    expect(attempt.error?.cause).toBeInstanceOf(SessionLostError);
    expect(attempt.error?.cause.message).toContain('no ack arrived before the second reconnect');
  });
});

describe('a restarted broker', () => {
  it('counts as another server if a new process kept its state, and the session continues', async () => {
    const { broker, harness } = await connectDriver();
    await broker.restart({ state: 'keep' });
    await harness.happened('transportRestored');
    expect(harness.types).not.toContain('sessionLost');
    broker.faults.forgetClient('orders');
    harness.publish('a');
    // The client was silently forgotten, so the server may have been reset again.
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('without its state ends the session, and is reported as another server', async () => {
    const { broker, harness } = await connectDriver();
    await broker.restart({ state: 'lose' });
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('counts as the same server if only the session had to be reopened', async () => {
    const { broker, harness } = await connectDriver(shortProbes);
    const silent = broker.faults.drop('pingResponse');
    broker.faults.cutConnections();
    await harness.happened('sessionLost');
    silent.remove();
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: false });
  });

  it('counts as the same server if it was only unresponsive for a while', async () => {
    const { broker, harness } = await connectDriver(shortProbes);
    const silent = broker.faults.drop('pingResponse');
    harness.driver.on(({ type }) => {
      if (type === 'sessionLost') broker.faults.freeze();
    });
    broker.faults.cutConnections();
    await harness.happened('connectAttemptFailed');
    silent.remove();
    broker.faults.unfreeze();
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: false });
  });

  it('is not reported as given up if the driver is closed meanwhile', async () => {
    const { broker, harness } = await connectDriver();
    broker.faults.drop('connectResponse');
    broker.faults.forgetClient('orders');
    harness.publish('a');
    await harness.happened('sessionLost');
    await harness.driver.close();
    await nextTurn();
    expect(harness.types).not.toContain('gaveUp');
    expect(harness.types.at(-1)).toBe('closed');
  });

  it('may be another server if NATS was up while STAN was down', async () => {
    const { broker, harness } = await connectDriver(shortProbes);
    const silent = broker.faults.drop('pingResponse');
    broker.faults.drop('connectResponse', { times: 1 });
    broker.faults.cutConnections();
    await harness.happened('sessionLost');
    silent.remove();
    expect(await harness.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('is given up on after giveUpAfterMs', async () => {
    const { broker, harness } = await connectDriver({
      reconnect: { giveUpAfterMs: 100 },
      connectTimeoutMs: 300,
      pingIntervalMs: 1_000,
      maxPingsOut: 2,
    });
    broker.faults.drop('connectResponse');
    broker.faults.forgetClient('orders');
    const attempt = harness.publish('a');
    const { error } = await harness.happened('gaveUp');
    expect(error).toMatchObject({ code: 'STAN_CONNECT_TIMEOUT' });
    expect(harness.types.at(-1)).toBe('disconnected');
    expect(attempt.timesReported).toBe(1);
    expect(harness.driver.isReady()).toBe(false);
  });
});

describe('pings', () => {
  it('without a reply mark the server as unresponsive, and suspend publishing until it replies', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 1_000, maxPingsOut: 100 });
    const lost = broker.faults.drop('pingResponse');
    harness.driver.checkServer();
    await harness.happened('serverSilent');
    expect(harness.driver.isReady()).toBe(false);
    const meanwhile = harness.publish('meanwhile');
    await eventually(() => expect(meanwhile.outcome).toBe('not-sent'));
    lost.remove();
    const { silentMs } = await harness.happened('serverAnswered');
    expect(silentMs).toBeGreaterThan(0);
    await harness.statusIs('connected');
    expect(harness.types.slice(2)).toEqual(['serverSilent', 'reconnecting', 'serverAnswered', 'connected']);
    expect(harness.driver.isReady()).toBe(true);
  });

  it('detect that the server has forgotten the client', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 60_000 });
    broker.faults.forgetClient('orders');
    harness.driver.checkServer();
    expect((await harness.happened('sessionLost')).error.message).toContain('no longer knows this client');
    await harness.statusIs('connected');
  });

  it('stop when the session ends', async () => {
    const { broker, harness } = await connectDriver({ pingIntervalMs: 60_000 });
    await harness.driver.close();
    const after = broker.faults.drop('pingResponse');
    harness.driver.checkServer();
    const other = await connectDriver();
    other.harness.driver.checkServer();
    expect(after.hits).toBe(0);
  });
});
