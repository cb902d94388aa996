// Shows with only the vendor client that a cluster loses events: rules STAN-FO-5, -6 and -9, by which the nemesis
// excuses a loss. Elections are not deterministic, so each test retries until it gets the one it needs.
import type { Message, Subscription } from 'node-nats-streaming';
import { describe, expect, it } from 'vitest';
import { fresh } from '../support/fresh.js';
import type { SubscriptionStats } from '../support/monitoring.js';
import { createStanMonitor } from '../support/monitoring.js';
import type { RawClient } from '../support/raw-client.js';
import { connectRawClient } from '../support/raw-client.js';
import type { RealServer } from '../support/real-server.js';
import { findRealServer } from '../support/real-server.js';
import type { Topology } from '../support/topologies.js';
import { startTopology } from '../support/topologies.js';
import { eventually, quietFor } from '../support/wait.js';

const attempts = 20;
const ackWaitMs = 2_000;
/** The leader replicates deliveries and acks every second. */
const replicationMs = 1_000;
/** A new leader redelivers all pending events as part of its promotion, so this many prolong it. */
const heldCount = 10_000;

/** The result of one attempt; `undefined` if the election did not go as the test needs. */
interface Outcome {
  /** The unacked event. */
  readonly unacked: number;
  /** How often it was redelivered after the leader change. */
  readonly cameAgain: number;
  readonly stored: number;
  /** The subscription's state on the new leader. */
  readonly next: Pick<SubscriptionStats, 'last_sent' | 'pending_count'>;
}

describe.skipIf(findRealServer() === undefined)('a real STAN cluster', () => {
  it('never redelivers an event to a durable if the leader briefly lost leadership after sending it', async () => {
    const outcome = await untilOneFits(forgetsOfDurable);
    expect(outcome).toEqual({ unacked: 3, cameAgain: 0, stored: 20, next: { last_sent: 20, pending_count: 0 } });
  });

  it('never redelivers an event to a queue group if the leader dies just after sending later ones to another member', async () => {
    const outcome = await untilOneFits(forgetsOfGroup);
    expect(outcome).toEqual({ unacked: 1, cameAgain: 0, stored: 151, next: { last_sent: 151, pending_count: 0 } });
  });

  it('drops the pending events of a group member that leaves while a new leader is being promoted', async () => {
    const outcome = await untilOneFits(forgetsLeavingMember);
    const next = { last_sent: heldCount, pending_count: 0 };
    expect(outcome).toEqual({ unacked: 1, cameAgain: 0, stored: heldCount, next });
  });
});

async function untilOneFits(run: (topology: Topology) => Promise<Outcome | undefined>): Promise<Outcome | undefined> {
  for (let attempt = 1; attempt <= attempts; attempt += 1) {
    const topology = await startTopology('cluster');
    // A publish without an ack: the election was not over.
    const outcome = await run(topology).catch((error: unknown) => void process.stderr.write(`${String(error)}\n`));
    for (const node of topology.nodes) await node.kill();
    if (outcome?.cameAgain === 0) return outcome;
  }
  return undefined;
}

/**
 * The leader sends event 3 and loses its quorum within a second. Once re-elected, it resends 3 from memory without
 * replicating that, since the delivery is not new. Then it sends later events.
 */
async function forgetsOfDurable(topology: Topology): Promise<Outcome | undefined> {
  const leader = await topology.leader();
  const others = topology.nodes.filter((node) => node !== leader);
  const [raw, subject] = [await connect(topology, leader), fresh('orders')];
  const events = new Events(raw, subject, 2);
  for (const sequence of [1, 2, 3]) events.hold(sequence);
  await events.ready;
  for (const text of ['1', '2', '3']) await raw.publish(subject, text);
  // Events 1 and 2 fill the window, and that state is replicated.
  await events.came(2);
  await quietFor(2 * replicationMs);

  for (const node of others) await node.freeze();
  // Its lease ends after a second.
  await quietFor(800);
  events.release(1);
  await events.came(3);
  await quietFor(6_000);
  for (const node of others) node.thaw();
  await quietFor(3_000);
  if ((await topology.leader()) !== leader) return undefined;

  events.release(2);
  for (let event = 4; event <= 20; event += 1) await raw.publish(subject, String(event));
  await events.came(20);
  await quietFor(2 * replicationMs);
  await leader.freeze();
  const next = await topology.leader();
  leader.thaw();
  return outcomeOf(next, subject, events, 3);
}

/** Deliveries are replicated per member: here 100 entries at once for one member, and none yet for the other. */
async function forgetsOfGroup(topology: Topology): Promise<Outcome | undefined> {
  const leader = await topology.leader();
  const staying = topology.nodes.find((node) => node !== leader);
  const [one, other] = [await connect(topology, staying), await connect(topology, staying)];
  const subject = fresh('orders');
  const first = new Events(one, subject, 1, 'workers');
  first.hold(1);
  await first.ready;
  await one.publish(subject, '1');
  await first.came(1);
  const later = new Events(other, subject, 200, 'workers');
  for (let event = 2; event <= 151; event += 1) later.hold(event);
  await later.ready;
  await Promise.all(Array.from({ length: 150 }, (_, index) => other.publish(subject, String(index + 2))));
  await later.came(151);
  await leader.kill();
  const next = await topology.leader();
  return outcomeOf(next, subject, first, 1, later);
}

/** All deliveries are replicated here. The member leaves as soon as the new leader's first redelivery arrives. */
async function forgetsLeavingMember(topology: Topology): Promise<Outcome | undefined> {
  const leader = await topology.leader();
  const follower = topology.nodes.find((node) => node !== leader);
  const [one, other] = [await connect(topology, follower), await connect(topology, follower)];
  const subject = fresh('orders');
  const leaving = new Events(one, subject, heldCount, 'workers', 10_000);
  for (let event = 1; event <= heldCount; event += 1) leaving.hold(event);
  await leaving.ready;
  await Promise.all(Array.from({ length: heldCount }, (_, index) => one.publish(subject, String(index + 1))));
  await leaving.came(heldCount);
  const staying = new Events(other, subject, heldCount, 'workers');
  await staying.ready;
  await quietFor(2 * replicationMs);

  // Without a quorum until the ack wait is over, so that the promotion has all events to redeliver.
  const third = topology.nodes.find((node) => node !== leader && node !== follower);
  await leader.kill();
  await third?.freeze();
  await quietFor(10_000);
  leaving.subscription.once('message', () => leaving.subscription.close());
  third?.thaw();
  const next = await topology.leader();
  const outcome = await outcomeOf(next, subject, staying, 1);
  return { ...outcome, cameAgain: staying.countOf(1) };
}

function connect(topology: Topology, entrance: RealServer | undefined): Promise<RawClient> {
  return connectRawClient({ url: entrance?.url ?? '', clusterId: topology.clusterId });
}

async function outcomeOf(
  next: RealServer,
  subject: string,
  events: Events,
  unacked: number,
  ...others: readonly Events[]
): Promise<Outcome> {
  const facts = createStanMonitor(() => next.monitoringUrl);
  const before = events.countOf(unacked);
  for (const each of [events, ...others]) each.releaseAll();
  await eventually(async () => expect(await facts.pendingCount(subject)).toBe(0), { timeoutMs: 30_000 });
  await quietFor(3 * ackWaitMs);
  const subscriptions = await facts.subscriptions(subject);
  return {
    unacked,
    cameAgain: [events, ...others].reduce((sum, each) => sum + each.countOf(unacked), 0) - before,
    stored: await facts.storedCount(subject),
    next: {
      last_sent: Math.max(...subscriptions.map(({ last_sent }) => last_sent)),
      pending_count: subscriptions.reduce((sum, { pending_count }) => sum + pending_count, 0),
    },
  };
}

/** A durable on the vendor client that acks every event except the held ones. */
class Events {
  readonly ready: Promise<void>;
  readonly subscription: Subscription;
  private readonly held = new Map<number, Message | undefined>();
  private readonly seen: number[] = [];

  constructor(raw: RawClient, subject: string, maxInFlight: number, group?: string, waitMs = ackWaitMs) {
    const options = raw.stan
      .subscriptionOptions()
      .setDurableName('durable')
      .setDeliverAllAvailable()
      .setManualAckMode(true)
      .setAckWait(waitMs)
      .setMaxInFlight(maxInFlight);
    const subscription =
      group === undefined ? raw.stan.subscribe(subject, options) : raw.stan.subscribe(subject, group, options);
    this.subscription = subscription;
    subscription.on('message', (message: Message) => this.take(message));
    this.ready = new Promise((resolve) => subscription.on('ready', () => resolve()));
  }

  hold(sequence: number): void {
    this.held.set(sequence, undefined);
  }

  release(sequence: number): void {
    this.held.get(sequence)?.ack();
    this.held.delete(sequence);
  }

  /** Acks everything from now on. A held event is acked only when it is redelivered. */
  releaseAll(): void {
    this.held.clear();
  }

  countOf(sequence: number): number {
    return this.seen.filter((one) => one === sequence).length;
  }

  async came(sequence: number): Promise<void> {
    await eventually(() => expect(this.seen).toContain(sequence), { timeoutMs: 20_000, intervalMs: 5 });
  }

  private take(message: Message): void {
    const sequence = message.getSequence();
    this.seen.push(sequence);
    if (this.held.has(sequence)) this.held.set(sequence, message);
    else message.ack();
  }
}
