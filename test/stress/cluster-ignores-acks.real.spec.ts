// STAN-FO-10 on a real cluster. The subscription has to arrive during a promotion, so the case is set up until it does.
import { describe, expect, it } from 'vitest';
import { fresh } from '../support/fresh.js';
import { createStanMonitor } from '../support/monitoring.js';
import type { RawClient } from '../support/raw-client.js';
import { connectRawClient } from '../support/raw-client.js';
import { findRealServer } from '../support/real-server.js';
import type { Topology } from '../support/topologies.js';
import { startTopology } from '../support/topologies.js';
import { eventually, quietFor } from '../support/wait.js';
import { DriverHarness } from '../unit/drivers/stan/driver-harness.js';

const attempts = 6;
/** A new leader redelivers all pending events as part of its promotion, so these holders prolong it. */
const holderCount = 20;
const heldCount = 15_000;
const batchSize = 500;
const heldAckWaitMs = 10_000;

describe.skipIf(findRealServer() === undefined)('a real cluster (needs npm run server:install)', () => {
  it('ignores the acks of a subscription that is made during a promotion, until its session is replaced', async () => {
    for (let attempt = 1; attempt <= attempts; attempt += 1) {
      const topology = await startTopology('cluster');
      const subject = fresh('orders');
      const { harness, messages } = await subscribeDuringPromotion(topology, subject);
      const leader = await topology.leader();
      const facts = createStanMonitor(() => leader.monitoringUrl);
      await eventually(
        async () => expect(await facts.subscriptions(subject)).toMatchObject([{ last_sent: 3, pending_count: 0 }]),
        { timeoutMs: 30_000 },
      );
      const lost = harness.events.find((event) => event.type === 'sessionLost');
      await harness.driver.close();
      for (const node of topology.nodes) await node.kill();
      if (messages.length === 3) continue;
      expect(lost?.error.message).toContain(`the server ignores the acks for "${subject}"`);
      return;
    }
    expect.unreachable(`no subscription arrived during a promotion in ${attempts} attempts`);
  });
});

async function subscribeDuringPromotion(topology: Topology, subject: string) {
  const { clusterId } = topology;
  const leader = await topology.leader();
  const [follower, third] = topology.nodes.filter((node) => node !== leader);
  const raw = await connectRawClient({ url: follower!.url, clusterId });
  for (const text of ['1', '2', '3']) await raw.publish(subject, text);

  const held = fresh('held');
  // In batches, since the raw client gives up on a publish that has waited for 30 s.
  for (let sent = 0; sent < heldCount; sent += batchSize)
    await Promise.all(Array.from({ length: batchSize }, () => raw.publish(held, 'held')));
  // The oldest subscription gets the first redelivery, which shows that the promotion has begun.
  const sentinel = await holdEvents(raw, held, 1);
  // This connection ends with the leader, so its redeliveries delay neither this process nor Raft's messages.
  const holder = await connectRawClient({ url: leader.url, clusterId });
  for (let count = 0; count < holderCount; count += 1) await holdEvents(holder, held, heldCount);
  const harness = new DriverHarness(follower!.port, { clusterId, connectTimeoutMs: 10_000, pingIntervalMs: 60_000 });
  await harness.driver.connect();
  // Deliveries are replicated every second.
  await quietFor(2_000);

  // Without a quorum until the ack wait is over, so that the promotion has all events to redeliver.
  await leader.kill();
  await third!.freeze();
  await quietFor(heldAckWaitMs);
  const redelivered = new Promise((resolve) => sentinel.once('message', resolve));
  third!.thaw();
  await redelivered;
  const request = { subject, durableName: 'durable', ackWaitMs: 1_000, maxInFlight: 1, manualAck: false };
  const { messages } = await harness.subscribe(request);
  return { harness, messages };
}

/** Subscribes, and waits until `count` events have arrived. They are never acked. */
async function holdEvents({ stan }: RawClient, subject: string, count: number) {
  const options = stan.subscriptionOptions().setDeliverAllAvailable().setManualAckMode(true);
  const subscription = stan.subscribe(subject, options.setAckWait(heldAckWaitMs).setMaxInFlight(count));
  let receivedCount = 0;
  subscription.on('message', () => (receivedCount += 1));
  await eventually(() => receivedCount >= count, { what: 'the held events', timeoutMs: 60_000 });
  return subscription;
}
