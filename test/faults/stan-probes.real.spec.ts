// The temporary subscriptions with which the driver flushes a durable [STAN-DUR-5] and recognizes a channel.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { durableQueue, StanMonitoring } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { MonitoredChannels } from '../../lib/stan-monitoring/monitored-channels.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startRealServer } from '../support/real-server.js';
import type { RealServer } from '../support/real-server.js';
import { startStanApp } from '../support/stan-app.js';
import { eventually, latch } from '../support/wait.js';
import { DriverHarness, payloadTexts } from '../unit/drivers/stan/driver-harness.js';

const subject = 'ticket:created';
const durable = { queueGroup: 'orders', durableName: 'orders' };

async function connect({ port, clusterId }: RealServer, options = {}) {
  const harness = new DriverHarness(port, {
    clusterId,
    clientId: fresh('orders'),
    connectTimeoutMs: 2_000,
    ...options,
  });
  await harness.driver.connect();
  return harness;
}

async function publish(server: RealServer, text: string) {
  const publisher = await connect(server);
  const attempt = publisher.publish(text);
  await eventually(() => expect(attempt.outcome).toBe('stored'));
  await publisher.driver.close();
}

async function listInboxes({ monitoringUrl: url }: RealServer) {
  const channel = await new StanMonitoring({ url }).channelz(subject, { subscriptions: true });
  return channel?.subscriptions?.map(({ inbox }) => inbox);
}

describe.each([
  ['below max_subs', []],
  ['at max_subs', ['-msu', '1']],
])('a resumed durable %s', (_, args) => {
  it('still receives events if the server is killed after delivering a backlog', async () => {
    const server = await startRealServer({ args });
    const harness = await connect(server);
    await (await harness.subscribe(durable)).subscription.close();
    await publish(server, 'backlog');
    const resumed = await harness.subscribe(durable);
    await eventually(() => expect(payloadTexts(resumed)).toEqual(['backlog']));
    await server.restart();
    await harness.happened('transportRestored');
    await publish(server, 'next');
    await eventually(() => expect(payloadTexts(resumed)).toContain('next'));
  });

  it('is not reopened under a running handler when the server restarts', async () => {
    const server = await startRealServer({ args });
    const previous = await connect(server);
    await previous.subscribe(durable);
    await publish(server, '1');
    await previous.driver.close();
    const [started, job] = [[] as number[], latch()];
    const app = await startStanApp({
      broker: server,
      controllers: [listenerFor(subject, durableQueue('orders'), (id: number) => (started.push(id), job.wait()))],
    });
    cleanUpAfterTest(() => job.open());
    await eventually(() => expect(started).toEqual([1]));
    const inboxes = await listInboxes(server);
    expect(inboxes).toHaveLength(1);
    const restored = new Promise((resolve) => app.server.on('transportRestored', resolve));
    await server.stop();
    await server.start();
    await restored;
    await publish(server, '2');
    await eventually(() => expect(started).toEqual([1, 2]));
    expect(await listInboxes(server)).toEqual(inboxes);
  });
});

it('many resumed durables receive events if the server is killed before their flushes have ended', async () => {
  const server = await startRealServer();
  const harness = await connect(server);
  const subjects = Array.from({ length: 20 }, (_, index) => `ticket:${index}`);
  const subscribeAll = () => Promise.all(subjects.map((subject) => harness.subscribe({ ...durable, subject })));
  await Promise.all((await subscribeAll()).map(({ subscription }) => subscription.close()));
  const resumed = await subscribeAll();
  await server.restart();
  await harness.happened('transportRestored');
  const publisher = await connect(server);
  for (const subject of subjects) publisher.publish('next', subject);
  await eventually(() => expect(resumed.filter(({ messages }) => messages.length === 0)).toHaveLength(0));
});

describe('the last slot of max_subs', () => {
  it('goes to a starting instance if it is taken only for a moment', async () => {
    const server = await startRealServer({ args: ['-msu', '1'] });
    const { subscription } = await (await connect(server)).subscribe();
    const harness = await connect(server, { reconnect: { initialDelayMs: 250, maxDelayMs: 5_000 } });
    harness.driver.on(({ type }) => void (type === 'subscribeAttemptFailed' && subscription.close()));
    await harness.subscribe(durable);
    expect(await listInboxes(server)).toHaveLength(1);
  });

  it('fails the start if it stays taken', async () => {
    const harness = await connect(await startRealServer({ args: ['-msu', '1'] }));
    await harness.subscribe();
    await expect(harness.subscribe(durable)).rejects.toMatchObject({ code: 'STAN_SUBSCRIBE_FAILED', retryable: false });
    expect(harness.types.filter((type) => type === 'subscribeAttemptFailed')).toHaveLength(3);
  });
});

it('a probe that the user may not close is no problem, and is left out of reports', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-probe-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const limited = '{ user: app, password: app, permissions: { publish: { deny: "_STAN.subclose.>" } } }';
  writeFileSync(join(folder, 'conf'), `authorization { users: [{ user: stan, password: stan }, ${limited}] }`);
  const server = await startRealServer({ args: ['-c', join(folder, 'conf'), '--user', 'stan', '--pass', 'stan'] });
  const harness = await connect(server, { servers: `nats://app:app@127.0.0.1:${server.port}` });
  await harness.subscribe(durable);
  expect(harness.driver.problems()).toEqual([]);
  expect(await listInboxes(server)).toHaveLength(2);
  const channels = new MonitoredChannels(new StanMonitoring({ url: server.monitoringUrl }));
  expect((await channels.channel(subject))?.subscriptions).toMatchObject([durable]);
  await harness.driver.close(100);
});

it("the read of a channel's last event is left out of reports", async () => {
  const server = await startRealServer();
  const harness = await connect(server);
  await harness.driver.ensureChannel(subject);
  const reading = harness.driver.readLast(subject, 60_000);
  await eventually(async () => (await listInboxes(server)).length === 1);
  const channels = new MonitoredChannels(new StanMonitoring({ url: server.monitoringUrl }));
  const { subscriptions } = await channels.channel(subject);
  harness.publish('last');
  await reading;
  expect(subscriptions).toEqual([]);
});
