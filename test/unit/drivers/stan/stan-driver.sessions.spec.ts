import { describe, expect, it } from 'vitest';

import { NotConnectedError, SessionLostError } from '../../../../lib/core/errors/connection.js';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import { eventually, nextTurn } from '../../../support/wait.js';
import { connectedScene } from './driver-scene.js';
import type { Attempt } from './driver-scene.js';

describe('a publish attempt', () => {
  it('is acked asynchronously, with the guid that it was sent with', async () => {
    const { scene } = await connectedScene();
    const [a, b] = [scene.publish('a'), scene.publish('b')];
    expect([a.outcome, b.outcome]).toEqual(['open', 'open']);
    await eventually(() => expect([a.outcome, b.outcome]).toEqual(['stored', 'stored']));
    expect(a.guid).not.toBe('');
    expect(a.guid).not.toBe(b.guid);
    const { messages } = await scene.subscribe();
    await eventually(() => expect(messages.map(({ data }) => data.toString())).toEqual(['a', 'b']));
  });

  it.each([
    ['disk full', 'refused', false],
    ['node is not the leader', 'unknown', true],
    ['leadership lost while committing log', 'unknown', true],
  ] as const)('is rejected with "%s": %s', async (reason, outcome, retryable) => {
    const { broker, scene } = await connectedScene();
    broker.faults.refuseToStore(reason);
    const attempt = scene.publish('a');
    await eventually(() => expect(attempt.outcome).toBe(outcome));
    expect(attempt.error?.cause).toBeInstanceOf(PublishRefusedError);
    expect(attempt.error?.cause).toMatchObject({ reason, retryable, mayBeStored: outcome === 'unknown' });
    expect(scene.driver.isReady()).toBe(true);
  });

  it('by a client that the server has forgotten is possibly stored, and ends the session [STAN-FO-8]', async () => {
    const { broker, scene } = await connectedScene();
    const begunAt = performance.now();
    broker.faults.forgetClient('orders');
    const attempt = scene.publish('a');
    await eventually(() => expect(attempt.outcome).toBe('unknown'));
    expect(attempt.error?.cause).toBeInstanceOf(SessionLostError);
    await scene.statusIs('connected');
    const restored = await scene.happened('sessionRestored');
    expect(restored).toMatchObject({ attempts: 1, serverChanged: true });
    expect(restored.downMs).toBeGreaterThanOrEqual(0);
    expect(restored.downMs).toBeLessThanOrEqual(Math.ceil(performance.now() - begunAt));
    expect(scene.types.slice(2)).toEqual(['sessionLost', 'reconnecting', 'sessionRestored', 'connected']);
    const again = scene.publish('b');
    await eventually(() => expect(again.outcome).toBe('stored'));
  });
});

describe('after a lost transport, the driver', () => {
  it('reconnects in the same session, and sends no publishes in the meantime', async () => {
    const { broker, scene } = await connectedScene();
    const native = scene.driver.native();
    const meanwhile: Attempt[] = [];
    scene.driver.on(({ type }) => {
      if (type !== 'transportLost') return;
      expect(scene.driver.isReady()).toBe(false);
      meanwhile.push(scene.publish('meanwhile'));
    });
    broker.faults.cutConnections();
    await scene.happened('transportRestored');
    await scene.statusIs('connected');
    expect(meanwhile).toMatchObject([{ outcome: 'not-sent', guid: '', timesTold: 1 }]);
    expect(meanwhile[0]?.error?.cause).toBeInstanceOf(NotConnectedError);
    expect(meanwhile[0]?.error?.cause.message).toContain('publish');
    expect(scene.types.slice(2)).toEqual(['transportLost', 'reconnecting', 'transportRestored', 'connected']);
    expect(scene.driver.native()).toBe(native);
    const after = scene.publish('after');
    await eventually(() => expect(after.outcome).toBe('stored'));
  });

  it('loses the session immediately if the server has forgotten the client', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000 });
    broker.faults.forgetClient('orders');
    broker.faults.cutConnections();
    const { error } = await scene.happened('sessionLost');
    expect(error.message).toContain('the server no longer knows this client');
    await scene.statusIs('connected');
    expect(scene.types.slice(2)).toEqual([
      'transportLost',
      'reconnecting',
      'sessionLost',
      'sessionRestored',
      'connected',
    ]);
  });

  it('probes again if the reply is lost, and keeps the session', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000, maxPingsOut: 2 });
    const lost = broker.faults.drop('pingResponse', { times: 1 });
    broker.faults.cutConnections();
    await scene.happened('transportRestored');
    expect(lost.hits).toBe(1);
    expect(scene.types).not.toContain('sessionLost');
  });

  it('ends the session after maxPingsOut probes without a reply', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000, maxPingsOut: 2 });
    const lost = broker.faults.drop('pingResponse');
    broker.faults.cutConnections();
    const { error } = await scene.happened('sessionLost');
    expect(error.message).toContain('pings timed out after the reconnect');
    expect(lost.hits).toBe(2);
  });

  it('keeps publishes pending that may still be acked, and releases them at the next loss', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000 });
    broker.faults.drop('publishAck');
    const attempt = scene.publish('a');
    broker.faults.cutConnections();
    await scene.happenedTimes('transportRestored', 1);
    expect(attempt.outcome).toBe('open');
    broker.faults.cutConnections();
    await scene.happenedTimes('transportRestored', 2);
    expect(attempt).toMatchObject({ outcome: 'unknown', timesTold: 1 });
    expect(attempt.error?.cause).toBeInstanceOf(SessionLostError);
    expect(attempt.error?.cause.message).toContain('no ack arrived before the second reconnect');
  });
});

describe('a restarted broker', () => {
  it('counts as another server if a new process kept its state, and the session continues', async () => {
    const { broker, scene } = await connectedScene();
    await broker.restart({ state: 'keep' });
    await scene.happened('transportRestored');
    expect(scene.types).not.toContain('sessionLost');
    broker.faults.forgetClient('orders');
    scene.publish('a');
    // The client was silently forgotten, so the server may have been reset again.
    expect(await scene.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('without its state ends the session, and is reported as another server', async () => {
    const { broker, scene } = await connectedScene();
    await broker.restart({ state: 'lose' });
    expect(await scene.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('counts as the same server if only the session had to be reopened', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000, maxPingsOut: 2 });
    const silent = broker.faults.drop('pingResponse');
    broker.faults.cutConnections();
    await scene.happened('sessionLost');
    silent.remove();
    expect(await scene.happened('sessionRestored')).toMatchObject({ serverChanged: false });
  });

  it('counts as the same server if it was only unresponsive for a while', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000, maxPingsOut: 2 });
    const silent = broker.faults.drop('pingResponse');
    scene.driver.on(({ type }) => {
      if (type === 'sessionLost') broker.faults.freeze();
    });
    broker.faults.cutConnections();
    await scene.happened('connectAttemptFailed');
    silent.remove();
    broker.faults.unfreeze();
    expect(await scene.happened('sessionRestored')).toMatchObject({ serverChanged: false });
  });

  it('is not reported as given up if the driver is closed meanwhile', async () => {
    const { broker, scene } = await connectedScene();
    broker.faults.drop('connectResponse');
    broker.faults.forgetClient('orders');
    scene.publish('a');
    await scene.happened('sessionLost');
    await scene.driver.close();
    await nextTurn();
    expect(scene.types).not.toContain('gaveUp');
    expect(scene.types.at(-1)).toBe('closed');
  });

  it('may be another server if NATS was up while STAN was down', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000, maxPingsOut: 2 });
    const silent = broker.faults.drop('pingResponse');
    broker.faults.drop('connectResponse', { times: 1 });
    broker.faults.cutConnections();
    await scene.happened('sessionLost');
    silent.remove();
    expect(await scene.happened('sessionRestored')).toMatchObject({ serverChanged: true });
  });

  it('is given up on after giveUpAfterMs', async () => {
    const { broker, scene } = await connectedScene({
      reconnect: { giveUpAfterMs: 100 },
      pingIntervalMs: 1_000,
      maxPingsOut: 2,
    });
    broker.faults.drop('connectResponse');
    broker.faults.forgetClient('orders');
    const attempt = scene.publish('a');
    const { error } = await scene.happened('gaveUp');
    expect(error).toMatchObject({ code: 'STAN_CONNECT_TIMEOUT' });
    expect(scene.types.at(-1)).toBe('disconnected');
    expect(attempt.timesTold).toBe(1);
    expect(scene.driver.isReady()).toBe(false);
  });
});

describe('pings', () => {
  it('without a reply mark the server as unresponsive, and suspend publishing until it replies', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 1_000, maxPingsOut: 100 });
    const lost = broker.faults.drop('pingResponse');
    scene.driver.checkServer();
    await scene.happened('serverSilent');
    expect(scene.driver.isReady()).toBe(false);
    const meanwhile = scene.publish('meanwhile');
    await eventually(() => expect(meanwhile.outcome).toBe('not-sent'));
    lost.remove();
    const { silentMs } = await scene.happened('serverAnswered');
    expect(silentMs).toBeGreaterThan(0);
    await scene.statusIs('connected');
    expect(scene.types.slice(2)).toEqual(['serverSilent', 'reconnecting', 'serverAnswered', 'connected']);
    expect(scene.driver.isReady()).toBe(true);
  });

  it('detect that the server has forgotten the client', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000 });
    broker.faults.forgetClient('orders');
    scene.driver.checkServer();
    expect((await scene.happened('sessionLost')).error.message).toContain('no longer knows this client');
    await scene.statusIs('connected');
  });

  it('stop when the session ends', async () => {
    const { broker, scene } = await connectedScene({ pingIntervalMs: 60_000 });
    await scene.driver.close();
    const after = broker.faults.drop('pingResponse');
    scene.driver.checkServer();
    const other = await connectedScene();
    other.scene.driver.checkServer();
    expect(after.hits).toBe(0);
  });
});
