import { RetryLaterException } from 'nestjs-stan';
import type { ServerStan } from 'nestjs-stan';

import { ackWaitMs } from './plan.js';
import type { Plan } from './plan.js';

/** Allows for the network, and for the time that a server takes to queue a redelivery. */
const slackMs = 1_000;

/** STAN shortens the ack wait of an event that it takes from a leaving member by about this much. */
const handoverMs = 1_150;

/** Watches a day from outside, and judges it by the rules that `ordinary-days.spec.ts` states. */
export class Rules {
  /** The first violation of each rule. */
  readonly violations: Partial<Record<Rule, string>> = {};
  readonly timeline: string[] = [];
  /** An event's id is its sequence. */
  private readonly events = new Map<number, Event>();
  private readonly open = new Set<Event>();
  private readonly instances: Instance[] = [];
  private readonly runs = new Set<Run>();
  private readonly keys = new Map<string, Key>();
  private readonly rate: Rate = { lastStartMs: -Infinity, usedUpAtMs: -Infinity };
  private readonly originMs = Date.now();
  /** Until then, a failure may explain a health problem. */
  private troubledUntilMs = -Infinity;
  /** False after a kill, a failure or a run that outlasted the ack wait. */
  private isPlain = true;

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
  ) {}

  record(text: string): void {
    this.timeline.push(`${Date.now() - this.originMs} ${text}`);
  }

  addInstance(name: string, server: ServerStan): Instance {
    const instance: Instance = { name, server, state: 'starting', busyAtMs: 0, keyBusyAtMs: new Map(), fullAtMs: 0 };
    this.instances.push(instance);
    return instance;
  }

  started(instance: Instance): void {
    instance.busyAtMs = Date.now();
    this.setState(instance, 'up');
  }

  stopping(instance: Instance): void {
    this.setState(instance, 'stopping');
  }

  stopped(instance: Instance): void {
    this.setState(instance, 'stopped');
  }

  killed(instance: Instance): void {
    this.isPlain = false;
    this.setState(instance, 'killed');
  }

  emitted(name: string, isPoison: boolean): number {
    const key = this.keys.get(name) ?? {
      name,
      lastStartMs: -Infinity,
      usedUpAtMs: -Infinity,
      lastEndMs: 0,
    };
    this.keys.set(name, key);
    const event: Event = {
      id: this.events.size + 1,
      key,
      isPoison,
      dueAtMs: Date.now(),
      deliveredAtMs: 0,
      successes: [],
    };
    this.events.set(event.id, event);
    this.open.add(event);
    return event.id;
  }

  delivered(instance: Instance, id: number): void {
    this.record(`${instance.name} receives ${id}`);
    Object.assign(this.events.get(id)!, { holder: instance, deliveredAtMs: Date.now() });
  }

  deadLettered(id: number): void {
    this.record(`dead letter ${id}`);
    const event = this.events.get(id)!;
    event.key.lastEndMs = Date.now();
    this.open.delete(event);
  }

  connectionTaken(instance: Instance, used: number): void {
    if (used >= Math.min(this.plan.connections!, this.concurrency)) instance.busyAtMs = Date.now();
  }

  runStarted(instance: Instance, id: number): Run {
    const event = this.events.get(id)!;
    const run = { instance, event, startMs: Date.now(), deliveredAtMs: event.deliveredAtMs };
    if (instance.state === 'killed') return run;
    this.record(`${instance.name} starts ${id}`);
    this.runs.add(run);
    if (!this.isJetStream) instance.busyAtMs = run.startMs;
    this.useRate(this.rate, this.plan.perSecond, id);
    this.useRate(event.key, this.plan.perKey?.perSecond);
    return run;
  }

  runEnded(run: Run, error: Error | undefined): void {
    const { instance, event } = run;
    const nowMs = Date.now();
    this.sampleRuns();
    this.runs.delete(run);
    if (instance.state === 'killed') return;
    this.record(`${instance.name} ends ${event.id}${error === undefined ? '' : `: ${error.message}`}`);
    // STAN cannot restart an ack wait, so there the wait for a slot counts too.
    const tookMs = nowMs - (this.isJetStream ? run.startMs : run.deliveredAtMs);
    event.mayRepeat ||=
      tookMs > ackWaitMs - (this.isJetStream ? ackWaitMs * 0.05 : handoverMs) && this.plan.connections === undefined;
    this.isPlain &&= error === undefined && nowMs - run.startMs < ackWaitMs;
    if (error === undefined) {
      event.successes.push(instance);
      this.open.delete(event);
      return;
    }
    const delayMs = error instanceof RetryLaterException ? error.delayMs : 0;
    event.dueAtMs =
      nowMs + Math.max(delayMs + (this.isJetStream ? 0 : ackWaitMs), ackWaitMs, ...(this.plan.backoffMs ?? []));
    event.failed = { instance, untilMs: event.dueAtMs };
    // A 429 applies to all instances, although only this one knows of it.
    const limited = this.plan.perKey === undefined ? this.rate : event.key;
    if (error instanceof RetryLaterException && error.throttle)
      limited.usedUpAtMs = Math.max(limited.usedUpAtMs, nowMs + delayMs);
    if (this.plan.hasLane && !this.isJetStream) event.key.usedUpAtMs = Math.max(event.key.usedUpAtMs, nowMs + delayMs);
    this.troubledUntilMs = Math.max(this.troubledUntilMs, nowMs + delayMs + ackWaitMs * 2);
  }

  /** Call it several times per ack wait. */
  check(): void {
    this.sampleRuns();
    const isTroubled = Date.now() <= this.troubledUntilMs + slackMs;
    for (const instance of this.instances.filter(({ state }) => state === 'up')) {
      this.checkIdle(instance);
      const [problem] = isTroubled ? [] : instance.server.problems();
      if (problem !== undefined) this.violate('health', `${instance.name}: ${problem}`);
    }
  }

  isOnlyPoisonLeft(): boolean {
    return this.open.size > 0 && [...this.open].every(({ isPoison }) => isPoison);
  }

  /** Whether all events are done, and health has had its time to recover. */
  isOver(): boolean {
    const lastEndMs = Math.max(...[...this.keys.values()].map((key) => key.lastEndMs));
    const endMs = Math.max(this.troubledUntilMs + slackMs, lastEndMs + ackWaitMs) + ackWaitMs / 4;
    return this.open.size === 0 && this.runs.size === 0 && Date.now() > endMs;
  }

  checkEnd(logLines: readonly string[]): void {
    if (this.open.size > 0)
      this.violate('handled', `${this.open.size} events are left, first ${[...this.open][0]!.id}`);
    const twice = [...this.events.values()].filter(
      ({ successes, mayRepeat }) => !mayRepeat && successes.filter(({ state }) => state !== 'killed').length > 1,
    );
    if (twice.length > 0) this.violate('once', `${twice.length} events succeeded twice, first ${twice[0]!.id}`);
    const blame = logLines.find((line) => line.includes('may be the cause'));
    if (blame !== undefined && this.isPlain) this.violate('log', blame);
  }

  private get concurrency(): number {
    return this.plan.concurrency ?? this.plan.maxInFlight ?? 64;
  }

  /** Records which slots, events and lanes the current runs take. */
  private sampleRuns(): void {
    const nowMs = Date.now();
    const { perKey, connections = Infinity } = this.plan;
    const counts = new Map<string, number>();
    const count = (name: string) => counts.set(name, (counts.get(name) ?? 0) + 1).get(name)!;
    for (const { instance, event } of this.runs) {
      event.dueAtMs = Math.max(event.dueAtMs, nowMs);
      event.key.lastEndMs = nowMs;
      if (count(instance.name) >= Math.min(this.concurrency, connections)) instance.busyAtMs = nowMs;
      if (count(instance.name + event.key.name) >= (perKey?.concurrency ?? Infinity))
        instance.keyBusyAtMs.set(event.key, nowMs);
    }
  }

  private checkIdle(instance: Instance): void {
    const nowMs = Date.now();
    const { hasLane, perKey, maxInFlight = perKey === undefined ? 64 : 1_000 } = this.plan;
    const { running, waiting } = instance.server.load().find(({ subject }) => subject === 'work')!;
    const failed = [...this.open].filter((one) => one.failed?.instance === instance && one.failed.untilMs > nowMs);
    if (running + waiting + failed.length >= maxInFlight) instance.fullAtMs = nowMs;
    const lanes = new Set<Key>();
    for (const event of this.open) {
      const { key, holder } = event;
      if (hasLane && lanes.has(key)) continue;
      lanes.add(key);
      const sinceMs = Math.max(
        instance.busyAtMs,
        instance.keyBusyAtMs.get(key) ?? 0,
        holder === instance ? 0 : instance.fullAtMs,
        event.dueAtMs,
        hasLane ? key.lastEndMs : 0,
        key.usedUpAtMs,
        this.rate.usedUpAtMs,
      );
      if (nowMs - sinceMs > ackWaitMs * 2 + slackMs)
        this.violate('idle', `${instance.name} could start ${event.id}, last sent to ${holder?.name ?? 'nobody'}`);
    }
  }

  /** @param id - given if the runs must be evenly spaced */
  private useRate(rate: Rate, perSecond: number | undefined, id?: number): void {
    if (perSecond === undefined) return;
    const intervalMs = 1_000 / perSecond;
    const gapMs = Date.now() - rate.lastStartMs;
    rate.lastStartMs = Date.now();
    if (!this.isJetStream || gapMs < intervalMs * 2.5 + this.plan.latencyMs * 10)
      rate.usedUpAtMs = Math.max(rate.usedUpAtMs, Date.now() + intervalMs);
    // A run that has its point may still wait for a connection.
    if (id !== undefined && gapMs < intervalMs - 150 && this.plan.connections === undefined)
      this.violate('spacing', `event ${id} starts ${gapMs} ms after the previous run`);
  }

  private setState(instance: Instance, state: Instance['state']): void {
    instance.state = state;
    this.record(`${instance.name} is ${state}`);
  }

  private violate(rule: Rule, text: string): void {
    this.violations[rule] ??= `at ${Date.now() - this.originMs} ms: ${text}`;
  }
}

type Rule = 'handled' | 'once' | 'idle' | 'health' | 'spacing' | 'log';

export interface Instance {
  readonly name: string;
  readonly server: ServerStan;
  state: 'starting' | 'up' | 'stopping' | 'stopped' | 'killed';
  /** When it last had no free slot of `concurrency` or no free connection. */
  busyAtMs: number;
  readonly keyBusyAtMs: Map<Key, number>;
  /** When its `maxInFlight` was last used up. */
  fullAtMs: number;
}

interface Rate {
  lastStartMs: number;
  /** Until when the rate, a throttle or a deferred event in the lane has kept runs from starting. */
  usedUpAtMs: number;
}

interface Key extends Rate {
  readonly name: string;
  lastEndMs: number;
}

interface Event {
  readonly id: number;
  readonly key: Key;
  readonly isPoison: boolean;
  /** Since when it is neither running nor waiting for a retry. */
  dueAtMs: number;
  holder?: Instance;
  deliveredAtMs: number;
  failed?: { readonly instance: Instance; readonly untilMs: number };
  readonly successes: Instance[];
  mayRepeat?: boolean;
}

interface Run {
  readonly instance: Instance;
  readonly event: Event;
  readonly startMs: number;
  readonly deliveredAtMs: number;
}
