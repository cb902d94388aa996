import { NestFactory } from '@nestjs/core';
import { ClientStan, RetryLaterException, ServerStan } from 'nestjs-stan';
import type { StanContext, StanLag } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';

import { Random } from '../../../support/random.js';
import { listenerFor } from '../../../support/contract.js';
import { collectingLogger, moduleOf } from '../../../support/stan-app.js';
import { ackWaitMs, getAckWaitOptionMs, getServerAckWaitMs, planDay } from './plan.js';
import type { Episode, Plan } from './plan.js';
import { Database, PooledStore } from './pooled-store.js';
import type { Instance } from './records.js';
import { serveMonitoring } from './retention.js';
import { Rules } from './rules.js';
import { runSimulation } from './run-simulation.js';
import { VirtualNetwork } from './virtual-network.js';
import type { Link } from './virtual-network.js';
import { elapse } from './virtual-time.js';

const subject = 'work';

/** The length of a day in ack waits of the server. The slowest plan needs about half of this. */
const maxAckWaits = 300;

/** The defaults, scaled to the ack wait. */
const connection = { pingIntervalMs: 1_000, reconnect: { initialDelayMs: 50, maxDelayMs: 1_000 } };

/** Runs the day of a seed, and returns the first violation of each rule. */
export function simulateDay(seed: number, isJetStream: boolean, plan = planDay(new Random(seed), isJetStream)) {
  return runSimulation(seed, async (time) => {
    const network = new VirtualNetwork(plan.latencyMs, time);
    const rules = new Rules(plan, isJetStream);
    // The heartbeats are those that the STAN page recommends, scaled to the ack wait.
    const heartbeats = { heartbeatIntervalMs: 1_000, heartbeatTimeoutMs: 1_000, maxFailedHeartbeats: 2 };
    const limits = { channels: { [subject]: plan.retention ?? {} } };
    const broker = await StanBroker.start({
      port: false,
      ...(isJetStream ? { jetstream: true } : { ...heartbeats, limits }),
    });
    const createLag =
      isJetStream || plan.retention === undefined ? undefined : serveMonitoring(broker, time, plan.latencyMs);
    await network.run(new Day(plan, network, broker, rules, isJetStream, createLag).run());
    return { plan, violations: rules.violations, coverage: rules.coverage, timeline: rules.timeline };
  });
}

/** A service with default options apart from the plan's, its publisher, and the partner that its handler calls. */
class Day {
  private readonly driver;
  private readonly client: ClientStan;
  private readonly all: Pod[] = [];
  /** Those that are neither stopping nor killed. */
  private pods: Pod[] = [];
  private readonly log = collectingLogger();
  private readonly database = new Database();
  private readonly partner = new Set<Episode>();
  private nextPointAtMs = 0;
  /** Deploys, scaling, kills, losses of contact and the beginnings of pauses take place one after the other. */
  private rollout = Promise.resolve();
  /** An event's id must be its sequence, so no publish overlaps a restart of the broker. */
  private readonly publishes = new Set<Promise<unknown>>();
  private restart: Promise<void> | undefined;
  private readonly maxDayMs: number;

  constructor(
    private readonly plan: Plan,
    private readonly network: VirtualNetwork,
    private readonly broker: StanBroker,
    private readonly rules: Rules,
    isJetStream: boolean,
    private readonly createLag: (() => StanLag) | undefined,
  ) {
    this.driver = isJetStream ? jetstream({ stream: plan.retention }) : undefined;
    this.maxDayMs = getServerAckWaitMs(plan, isJetStream) * maxAckWaits;
    const { url } = network.addHost(broker);
    this.client = new ClientStan({
      clusterId: broker.clusterId,
      servers: url,
      clientId: 'shop',
      driver: this.driver,
      reconnect: connection.reconnect,
    });
  }

  async run(): Promise<void> {
    const { plan, rules } = this;
    try {
      await this.client.connect();
      await this.scale(plan.instances);
      const checks = setInterval(() => rules.check(), ackWaitMs / 4);
      const endMs = Date.now() + this.maxDayMs;
      await Promise.all(plan.episodes.map((episode) => elapse(episode.atMs).then(() => this.play(episode))));
      while (!rules.isOver() && Date.now() < endMs) {
        await elapse(ackWaitMs / 2);
        // Three bad events look like an outage until another event succeeds.
        if (rules.isOnlyPoisonLeft()) await this.emit('key-1', false);
      }
      clearInterval(checks);
      rules.checkEnd(this.log.lines.map(({ text }) => text));
    } finally {
      await Promise.all([this.client, ...this.all.map(({ server }) => server)].map((each) => each.close()));
      await this.broker.close();
    }
  }

  private async play(episode: Episode): Promise<void> {
    this.rules.record(episode.type);
    if (episode.type !== 'steady') return this.rules.prompt.suspendDuring(this.disturb(episode));
    return this.burst(episode.forMs / episode.gapMs, episode.keys, episode.gapMs, true);
  }

  private async disturb(episode: Exclude<Episode, { type: 'steady' }>): Promise<void> {
    switch (episode.type) {
      case 'burst':
        return this.burst(episode.count, episode.keys, episode.gapMs);
      case 'poison':
        return this.emit('key-0', true);
      case 'deploy':
        return (this.rollout = this.rollout.then(() => this.deploy(episode.stopsFirst)));
      case 'scale':
        return (this.rollout = this.rollout.then(() => this.scale(episode.instances)));
      case 'kill':
        return (this.rollout = this.rollout.then(() => this.kill()));
      case 'pause':
        return (this.rollout = this.rollout.then(() => this.pause(episode.forMs)));
      case 'silence':
        return (this.rollout = this.rollout.then(() => this.silence(episode.forMs)));
      case 'brokerRestart':
        return (this.rollout = this.rollout.then(() => (this.restart = this.restartBroker(episode.forMs))));
      case 'slow':
      case 'outage':
      case 'tooManyRequests':
        this.partner.add(episode);
        await elapse(episode.forMs);
        this.partner.delete(episode);
        this.rules.record(`end of ${episode.type}`);
    }
  }

  private async burst(count: number, keys: number, gapMs: number, isSteady = false): Promise<void> {
    const emitted: Promise<void>[] = [];
    for (let index = 0; index < count; index += 1) {
      emitted.push(this.emit(`key-${index % keys}`, false, isSteady));
      if (gapMs > 0) await elapse(gapMs);
    }
    await Promise.all(emitted);
  }

  private async emit(key: string, isPoison: boolean, isSteady = false): Promise<void> {
    while (this.restart !== undefined) await this.restart;
    const event = this.rules.emitted(key, isPoison);
    if (isSteady) this.rules.prompt.emitted(event);
    const publish = this.client.emitAsync(subject, {
      id: event.id,
      key,
      version: event.key.events.length - 1,
      isPoison,
    });
    this.publishes.add(publish);
    await publish;
    this.publishes.delete(publish);
  }

  private async pause(forMs: number): Promise<void> {
    this.rules.paused(forMs);
    // The call also waits for the running handlers.
    await Promise.race([this.pods[0]!.server.pause({ subject, forMs }), elapse(500)]);
  }

  private async silence(forMs: number | undefined): Promise<void> {
    const pod = this.pods[0]!;
    pod.link.silence(forMs);
    await this.awaitContact([pod], forMs ?? this.plan.latencyMs + 1);
  }

  private async restartBroker(downMs: number): Promise<void> {
    await Promise.all(this.publishes);
    await Promise.all([
      this.awaitContact(this.pods, downMs),
      this.broker
        .stop()
        .then(() => elapse(downMs))
        .then(() => this.broker.restart()),
    ]);
    this.restart = undefined;
  }

  /** Resolves when the broker has heard from the pods again, and they have had the time to subscribe. */
  private async awaitContact(pods: readonly Pod[], afterMs: number): Promise<void> {
    const regain = async (pod: Pod) => {
      this.rules.lostContact(pod.instance);
      await elapse(afterMs);
      await new Promise<void>((resolve) => (pod.onSent = resolve));
      this.rules.regainedContact(pod.instance);
    };
    await Promise.all(pods.map(regain));
    await elapse(ackWaitMs / 2);
  }

  private async deploy(stopsFirst: boolean): Promise<void> {
    for (const pod of [...this.pods]) {
      if (stopsFirst) await this.stop(pod);
      await this.start();
      if (!stopsFirst) await this.stop(pod);
    }
  }

  private async scale(count: number): Promise<void> {
    while (this.pods.length < count) await this.start();
    await Promise.all(this.pods.slice(count).map((pod) => this.stop(pod)));
  }

  private async kill(): Promise<void> {
    const pod = this.pods.shift()!;
    this.rules.killed(pod.instance);
    this.rules.retention.left(pod.instance, this.pods.length === 0);
    pod.link.unplug();
    if (pod.store !== undefined) pod.store.isKilled = true;
    await elapse(1_000);
    await this.start();
  }

  private async stop(pod: Pod): Promise<void> {
    this.pods = this.pods.filter((other) => other !== pod);
    this.rules.stopping(pod.instance);
    this.rules.retention.left(pod.instance, this.pods.length === 0);
    await pod.server.close();
    this.rules.stopped(pod.instance);
  }

  private async start(): Promise<void> {
    const { plan, rules, broker, driver } = this;
    const clientId = `pod-${this.all.length + 1}`;
    const link = this.network.addHost(broker, {
      onReceived: (data) => {
        for (const id of parseIds(data)) rules.delivered(instance, id);
      },
      onAddressed: (data, isLost) => {
        for (const id of parseIds(data)) rules.sent(instance, id, isLost);
      },
      onSent: () => pod.onSent?.(),
    });
    const sweepMs = plan.hasVersion === true ? 1_000 : 60_000;
    const store =
      plan.connections === undefined
        ? undefined
        : new PooledStore(plan.connections, this.database, sweepMs, () => rules.connectionTaken(instance, store!.used));
    const server = new ServerStan({
      clusterId: broker.clusterId,
      servers: link.url,
      ...connection,
      service: 'worker',
      control: 'worker:control',
      clientId,
      driver,
      store,
      lag: this.createLag?.(),
      drainTimeoutMs: ackWaitMs * 4,
      rateLimiters: { partner: { consume: () => this.takePoint() } },
    });
    const instance = rules.addInstance(clientId, server);
    const controllers = [
      listenerFor(subject, this.getOptions(instance), (work, context) => this.handle(instance, work, context)),
    ];
    const settings = { strategy: server, logger: this.log, abortOnError: false };
    const app = await NestFactory.createMicroservice(moduleOf({ controllers }), settings);
    server.on('deadLettered', ({ sequence }) => rules.deadLettered(sequence));
    server.on('parked', ({ sequence }) => rules.starts.leftSlot(instance, sequence));
    server.on('eventsLost', ({ from, to, count }) => {
      rules.record(`${clientId} reports ${count} lost events in ${from}-${to}`);
      rules.retention.report(instance, count);
    });
    server.on('handlerError', ({ sequence, error, next, interruptedBy }) => {
      const isCounted = !(error instanceof RetryLaterException) && interruptedBy === undefined;
      if (isCounted && next !== 'retry') rules.deliveryFailed(instance, sequence);
    });
    const pod: Pod = { server, instance, link, store };
    this.all.push(pod);
    await app.listen();
    this.pods.push(pod);
    rules.started(instance);
  }

  private getOptions(instance: Instance) {
    const { maxInFlight, concurrency, hasLane, perKey, perSecond, backoffMs, connections } = this.plan;
    const { timeoutMs, singleActive, ackAfterMs, hasVersion = false } = this.plan;
    const key = (work: Work) => work.key;
    // The transport reads the version when a delivered event has got its slot.
    const version = (work: Work) => {
      this.rules.starts.tookSlot(instance, work.id);
      return work.version;
    };
    return {
      ackWaitMs: getAckWaitOptionMs(this.plan, this.driver !== undefined),
      maxInFlight,
      concurrency,
      backoffMs,
      timeoutMs,
      singleActive: singleActive ?? false,
      ackMode: ackAfterMs === undefined ? this.plan.ackMode : ('manual' as const),
      lane: hasLane ? key : undefined,
      perKey: perKey && { key, ...perKey },
      rateLimit: perSecond && (this.driver === undefined ? 'partner' : { perSecond }),
      inbox: connections !== undefined && !hasVersion && { id: (work: Work) => String(work.id) },
      version: hasVersion && { stream: 'work', key, version },
    };
  }

  private async takePoint(): Promise<void> {
    const msBeforeNext = this.nextPointAtMs - Date.now();
    if (msBeforeNext > 0) throw Object.assign(new Error('no points left'), { msBeforeNext });
    this.nextPointAtMs = Date.now() + 1_000 / this.plan.perSecond!;
  }

  private async handle(instance: Instance, work: Work, context: StanContext): Promise<void> {
    const run = this.rules.runStarted(instance, work.id);
    const { runMs, error: partnerError } = this.callPartner(work);
    const { signal } = context;
    await new Promise((resolve) => {
      signal.addEventListener('abort', resolve);
      void elapse(runMs).then(resolve);
    });
    const error = signal.aborted ? (signal.reason as Error) : partnerError;
    this.rules.runEnded(run, error, signal.aborted || work.isPoison);
    if (instance.state === 'killed') throw new Error('its transaction is rolled back');
    if (signal.aborted && this.plan.returnsOnAbort === true) return;
    if (error !== undefined) throw error;
    const { ackAfterMs } = this.plan;
    if (ackAfterMs === 0) context.ack();
    if (ackAfterMs === undefined || ackAfterMs === 0) this.rules.retention.acked(instance, run.event);
    else
      setTimeout(() => {
        // A shutdown does not wait for an ack that follows the run.
        if (instance.state === 'up') this.rules.retention.acked(instance, run.event);
        else run.event.mayRepeat = true;
        context.ack();
      }, ackAfterMs);
  }

  private callPartner({ id, isPoison }: Work): { runMs: number; error?: Error } {
    let { runMs } = this.plan;
    for (const episode of this.partner) {
      if (episode.type === 'slow') runMs = episode.runMs / (episode.isMixed === true && id % 3 > 0 ? 3 : 1);
      if (episode.type === 'outage')
        return { runMs: episode.runMs, error: Object.assign(new Error('partner is down'), { code: 'ECONNREFUSED' }) };
      if (episode.type === 'tooManyRequests') {
        const options = { throttle: episode.throttle, countsAsAttempt: false };
        return { runMs: 5, error: new RetryLaterException(Math.ceil(episode.forMs / 2), 'status 429', options) };
      }
    }
    return isPoison ? { runMs: 5, error: new Error('bad event') } : { runMs };
  }
}

function parseIds(data: Buffer): number[] {
  return [...data.toString('latin1').matchAll(/\{"id":(\d+),"key"/g)].map(([, id]) => Number(id));
}

interface Work {
  readonly id: number;
  readonly key: string;
  readonly version: number;
  readonly isPoison: boolean;
}

interface Pod {
  readonly server: ServerStan;
  readonly instance: Instance;
  readonly link: Link;
  readonly store: PooledStore | undefined;
  onSent?: () => void;
}
