import { ClientStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import type { BrokerEvent } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';

import { parseDeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';
import { upTo } from '../../../support/contract.js';
import { Random } from '../../../support/random.js';
import { runSimulation } from '../ordinary-day/run-simulation.js';
import { VirtualNetwork } from '../ordinary-day/virtual-network.js';
import { elapse } from '../ordinary-day/virtual-time.js';
import { Database } from './database.js';
import { Faults } from './faults.js';
import type { Process } from './faults.js';
import { Instance } from './instance.js';
import type { DayContext } from './instance.js';
import { cronIntervalMs, Rules } from './rules.js';
import type { Work } from './rules.js';

const busyMs = 25_000;
/** A day ends within JetStream's duplicate window of two minutes. */
const maxRecoveryMs = 85_000;
const tickMs = 250;

/** Runs the day of a seed. */
export function simulateBadDay(seed: number, isJetStream: boolean): Promise<Rules> {
  return runSimulation(seed, async (time) => {
    const network = new VirtualNetwork(1, time);
    const heartbeats = { heartbeatIntervalMs: 2_000, heartbeatTimeoutMs: 1_000, maxFailedHeartbeats: 2 };
    const broker = await StanBroker.start({ port: false, ...(isJetStream ? { jetstream: true } : heartbeats) });
    const day = new BadDay(new Random(seed), network, broker, isJetStream);
    await network.run(day.run());
    return day.rules;
  });
}

/** One or two instances of a service, and a publisher. */
class BadDay implements DayContext {
  readonly rules: Rules;
  readonly faults: Faults;
  readonly database: Database;
  private readonly connection;
  private readonly subscription;
  private readonly publisher: Process;
  private readonly client: ClientStan;
  private readonly running = new Set<Instance>();
  private readonly replacements: Promise<unknown>[] = [];
  private instanceCount = 0;
  /** The process whose packet the broker is reading. */
  private sender: Process;

  constructor(
    readonly random: Random,
    private readonly network: VirtualNetwork,
    private readonly broker: StanBroker,
    private readonly isJetStream: boolean,
  ) {
    this.rules = new Rules(isJetStream);
    this.faults = new Faults(random, broker, this.rules, isJetStream);
    this.database = new Database(this.faults, this.rules);
    this.connection = {
      clusterId: broker.clusterId,
      driver: isJetStream ? jetstream() : undefined,
      pingIntervalMs: 1_000,
      publishTimeoutMs: random.pick([3_000, 30_000]),
      reconnect: { initialDelayMs: 100, maxDelayMs: 1_000 },
    };
    this.subscription = {
      ackWaitMs: 4_000,
      maxDeliveries: 3,
      sparesOutages: false,
      ...(random.chance(0.5) && { retry: false as const }),
    };
    const link = network.addHost(broker, { onSent: () => (this.sender = this.publisher) });
    this.sender = this.publisher = { name: 'web', link, isKilled: false };
    const limits = { maxPublishInFlight: random.pick([2, 1_024]) };
    this.client = new ClientStan({ ...this.connection, ...limits, servers: link.url, clientId: 'web' });
  }

  async run(): Promise<void> {
    const { random, rules, faults } = this;
    this.broker.observe((event) => this.observe(event));
    try {
      await this.client.connect();
      for (let count = random.integer(1, 2); count > 0; count -= 1) await this.start();
      // The last tick before a due time precedes it by a few milliseconds.
      await elapse(tickMs * 2 - (Date.now() % tickMs) - 5);
      const ticks = setInterval(() => this.tick(), tickMs);
      faults.begin(busyMs);
      const traffic = upTo(15).map((index) => elapse(random.integer(0, busyMs)).then(() => this.burst(index)));
      await elapse(busyMs);
      await faults.end();
      const endMs = Date.now() + maxRecoveryMs;
      await Promise.all([...traffic, ...this.replacements]);
      // The day ends late in an interval of the job, whose due time is then owed.
      do await elapse(cronIntervalMs - ((Date.now() + 1_000) % cronIntervalMs));
      while (!rules.isSettled() && Date.now() < endMs);
      clearInterval(ticks);
      rules.checkEnd();
    } finally {
      await Promise.all([this.client, ...this.running].map((each) => each.close()));
      await this.broker.close();
    }
  }

  private tick(): void {
    this.rules.checkSchedule([...this.running].some(({ isConnected }) => isConnected));
    if ((Date.now() + tickMs) % cronIntervalMs >= tickMs) return;
    for (const instance of [...this.running]) void this.faults.reach('dueTime', instance);
  }

  private async burst(index: number): Promise<void> {
    const { random } = this;
    const subject = ['inbox', 'version', 'batch', 'plain', 'orders'][index % 5]!;
    const count = random.integer(2, 6);
    const send = async (version: number) => {
      if (subject === 'orders') return [...this.running][version % this.running.size]?.placeOrder();
      const flaw = random.weighted({ none: 14, flaky: 3, bad: 1, invalid: 2 });
      let work: Work = { id: `${subject}-${index}-${version}`, flaw };
      if (subject === 'version') {
        // Only the last version of a key may become a dead letter.
        const isAllowed = flaw === 'flaky' || (flaw === 'invalid' && version === count - 1);
        work = { ...work, key: String(index), version, flaw: isAllowed ? flaw : 'none' };
        await elapse(random.pick([1, 1, 50, 3_000]));
      }
      const copies = random.chance(0.15) ? [work, { ...work, id: `${work.id}-copy`, effect: work.id }] : [work];
      await Promise.all(copies.map((copy) => this.emit(subject, copy)));
    };
    await Promise.all(upTo(count).map(send));
  }

  /** After a rejection the app publishes the work again, as a new event. */
  private async emit(subject: string, work: Work): Promise<void> {
    const { random, rules } = this;
    const { id, effect = id } = work;
    const delayMs = this.isJetStream && subject === 'plain' && random.chance(0.3) ? 3_000 : undefined;
    await this.faults.reach('publish', this.publisher);
    rules.emitting(subject, id, delayMs);
    try {
      const { attempts } = await this.client.emitAsync(subject, work, {
        delayMs,
        id: random.chance(0.5) ? id : undefined,
      });
      rules.confirmed(id, attempts, delayMs !== undefined);
    } catch (error) {
      rules.record(`${id} is rejected: ${String(error)}`);
      await elapse(4_000);
      if (!id.endsWith('+'.repeat(10))) await this.emit(subject, { ...work, id: `${id}+`, effect });
    }
  }

  private observe(event: BrokerEvent): void {
    // The job's publisher also reads its subject, outside of the queue group.
    if (event.type === 'acked' && event.queueGroup !== '') this.rules.acked(event.channel, event.sequence);
    if (event.type !== 'published') return;
    const { channel, sequence, data } = event;
    if (channel === 'shop:dead') {
      const deadLetter = parseDeadLetter(data)!;
      this.rules.deadLettered(deadLetter.subject, deadLetter.sequence, parseWork(deadLetter.payload.data));
      void this.faults.reach('deadLetterReply', this.sender);
    } else if (/^[a-z]+$/.test(channel)) {
      this.rules.stored(channel, sequence, parseWork(Buffer.from(data).toString()), channel !== 'audit');
      void this.faults.reach('publishReply', this.sender);
    }
  }

  private async start(): Promise<void> {
    this.instanceCount += 1;
    const link = this.network.addHost(this.broker, { onSent: () => (this.sender = instance) });
    const instance: Instance = new Instance(`pod-${this.instanceCount}`, link, this, (how, downMs) => {
      if (!this.running.delete(instance)) return;
      instance.isKilled = how === 'kill';
      // A killed instance reaches neither the broker nor the database, so closing it only stops its timers.
      if (instance.isKilled) link.unplug();
      const exit = () => {
        instance.isKilled = true;
        link.unplug();
      };
      this.replacements.push(
        elapse(1)
          .then(() => instance.close())
          .then(exit),
        elapse(downMs).then(() => this.start()),
      );
    });
    await instance.start({ ...this.connection, subscription: this.subscription, drainTimeoutMs: 1_000 });
    this.rules.record(`${instance.name} is up`);
    this.running.add(instance);
  }
}

function parseWork(text: string): Work {
  const work = JSON.parse(text) as Work & { readonly dueAt?: string };
  return { ...work, id: work.dueAt ?? work.id };
}
