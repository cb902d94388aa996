import { RetryLaterException } from 'nestjs-stan';
import type { ServerStan } from 'nestjs-stan';

import { Coverage } from './coverage.js';
import { ackWaitMs, getServerAckWaitMs } from './plan.js';
import { OrderRule } from './order-rule.js';
import type { Plan } from './plan.js';
import { PromptRule } from './prompt-rule.js';
import { getContactMs } from './records.js';
import type { Event, Instance, Key, Rate, Rule, Run } from './records.js';
import { Retention } from './retention.js';
import { StartRules } from './start-rules.js';

/** Allows for the network, and for the time that a server takes to queue a redelivery. */
const slackMs = 1_000;

/** STAN shortens the ack wait of an event that it takes from a leaving member by about this much. */
const handoverMs = 1_150;

/** The default of `version.gapWarnMs`. */
const gapWarnMs = 60_000;

/** A loss is reported within this time. */
const lossReportMs = 15_000;

/** On STAN, an instance suspects a crash loop after this many deliveries to other instances or during a pause. */
const suspiciousDeliveries = 4;

/** Watches a day from outside, and judges it by the rules that `ordinary-days.spec.ts` states. */
export class Rules {
  /** The first violation of each rule. */
  readonly violations: Partial<Record<Rule, string>> = {};
  readonly timeline: string[] = [];
  readonly coverage = new Coverage();
  readonly retention: Retention;
  readonly starts: StartRules;
  readonly prompt: PromptRule;
  private readonly order: OrderRule;
  /** An event's id is its sequence. */
  private readonly events = new Map<number, Event>();
  private readonly open = new Set<Event>();
  private readonly instances: Instance[] = [];
  private readonly runs = new Set<Run>();
  private readonly keys = new Map<string, Key>();
  private readonly rate: Rate = { lastStartMs: -Infinity, usedUpAtMs: -Infinity };
  private readonly originMs = Date.now();
  /** Since when no stored event is left to handle, and nothing runs. */
  private quietSinceMs = Date.now();
  private pauseEndMs = -Infinity;
  private lastPunctualStartMs = -Infinity;
  private readonly serverAckWaitMs: number;

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
  ) {
    this.serverAckWaitMs = getServerAckWaitMs(plan, isJetStream);
    this.retention = new Retention(plan, isJetStream, this.events);
    const isDropped = (event: Event) => this.retention.isDropped(event);
    const violate = (rule: Rule, text: string) => this.violate(rule, text);
    this.starts = new StartRules(plan, isJetStream, this.instances, this.runs, this.coverage, violate);
    this.prompt = new PromptRule(plan, this.serverAckWaitMs, this.coverage, violate);
    this.order = new OrderRule(plan, isJetStream, isDropped, this.coverage, violate);
  }

  record(text: string): void {
    this.timeline.push(`${Date.now() - this.originMs} ${text}`);
  }

  addInstance(name: string, server: ServerStan): Instance {
    const instance: Instance = {
      name,
      server,
      state: 'starting',
      peers: new Set(this.instances.filter(({ state }) => state !== 'stopped' && state !== 'killed')),
      busyAtMs: 0,
      keyBusyAtMs: new Map(),
      fullAtMs: 0,
      gaps: [],
      troubledUntilMs: -Infinity,
      lastStartMs: -Infinity,
    };
    for (const peer of instance.peers) peer.peers.add(instance);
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
    this.order.emptiedLanes(instance);
  }

  killed(instance: Instance): void {
    for (const event of this.disturbEvents(instance)) this.order.lost(event);
    this.setState(instance, 'killed');
  }

  paused(forMs: number): void {
    this.starts.paused(forMs);
    for (const instance of this.instances) this.order.emptiedLanes(instance);
    this.pauseEndMs = Date.now() + forMs;
    this.prompt.disturbed(this.pauseEndMs);
  }

  lostContact(instance: Instance): void {
    this.record(`${instance.name} loses contact`);
    instance.gaps.push({ fromMs: Date.now(), untilMs: Infinity });
    this.disturbEvents(instance);
  }

  regainedContact(instance: Instance): void {
    this.record(`${instance.name} regains contact`);
    instance.gaps.at(-1)!.untilMs = Date.now();
    instance.troubledUntilMs = Math.max(instance.troubledUntilMs, Date.now() + this.serverAckWaitMs + ackWaitMs);
  }

  emitted(name: string, isPoison: boolean): Event {
    const key: Key = this.keys.get(name) ?? {
      name,
      events: [],
      lastStartMs: -Infinity,
      usedUpAtMs: -Infinity,
      lastEndMs: 0,
    };
    this.keys.set(name, key);
    const event: Event = {
      id: this.events.size + 1,
      key,
      isPoison,
      emittedAtMs: Date.now(),
      dueAtMs: Date.now(),
      deliveredAtMs: 0,
      successes: [],
      receivers: new Map(),
      deliveries: [],
      failures: 0,
      endedAtMs: -Infinity,
      isDone: false,
    };
    this.coverage.checks('handled', event);
    key.events.push(event);
    this.events.set(event.id, event);
    this.open.add(event);
    return event;
  }

  sent(instance: Instance, id: number, isLost: boolean): void {
    const event = this.events.get(id)!;
    event.addressee = instance;
    // A delivery that is held up is lost if its instance has given up the connection by then.
    if (isLost || getContactMs(instance) === Infinity) this.loseInTransit(event);
    if (this.isJetStream) return;
    // STAN sends new events in order, also to the inbox of a dead session, which the network does not see.
    for (const earlier of this.open)
      if (earlier.id < id && earlier.addressee === undefined && earlier.isDisturbed !== true)
        this.loseInTransit(earlier);
  }

  delivered(instance: Instance, id: number): void {
    this.record(`${instance.name} receives ${id}`);
    const event = this.events.get(id)!;
    const isOverdue = event.receivers.size > 0 && Date.now() - event.deliveredAtMs > this.serverAckWaitMs - handoverMs;
    Object.assign(event, { holder: instance, deliveredAtMs: Date.now() });
    this.starts.delivered(instance, event);
    event.deliveries.push({ instance, atMs: Date.now(), isDuringPause: this.isPaused(instance) });
    this.order.delivered(instance, event);
    // STAN counts the ack wait of an event that it resends to a resumed durable from the end of the previous one.
    const isResent = isOverdue && Math.abs(Date.now() - this.pauseEndMs) < slackMs;
    if (isResent && !this.isJetStream && instance.peers.size > 0) event.mayRepeat = true;
    if (!event.receivers.has(instance)) event.receivers.set(instance, Date.now());
  }

  /** An instance resumes only after it has finished and acked the runs that began before the pause. */
  private isPaused(instance: Instance): boolean {
    if (Date.now() < Math.max(this.pauseEndMs, instance.drainedAtMs ?? -Infinity)) return true;
    return [...this.runs].some((run) => run.instance === instance && run.startMs < this.pauseEndMs);
  }

  deadLettered(id: number): void {
    this.record(`dead letter ${id}`);
    const event = this.events.get(id)!;
    const { backoffMs } = this.plan;
    const isUsedUp = backoffMs === undefined ? event.isAtFault === true : event.failures > backoffMs.length;
    if (!isUsedUp) this.violate('handled', `event ${id} is dead-lettered after ${event.failures} failures`);
    this.finish(event);
  }

  connectionTaken(instance: Instance, used: number): void {
    if (used >= Math.min(this.plan.connections!, this.concurrency)) instance.busyAtMs = Date.now();
  }

  runStarted(instance: Instance, id: number): Run {
    const event = this.events.get(id)!;
    const delivery = event.deliveries.findLast((each) => each.instance === instance);
    const run = { instance, event, startMs: Date.now(), deliveredAtMs: delivery?.atMs ?? event.deliveredAtMs };
    if (instance.state === 'killed') return run;
    this.record(`${instance.name} starts ${id}`);
    this.quietSinceMs = run.startMs;
    this.order.check(run);
    this.starts.check(run);
    this.prompt.check(run);
    this.runs.add(run);
    if (!this.isJetStream) instance.busyAtMs = run.startMs;
    const unexplained = event.deliveries.filter((delivery) => delivery.instance !== instance || delivery.isDuringPause);
    event.mayBeBlamed ||= !this.isJetStream && unexplained.length >= suspiciousDeliveries;
    this.checkSpacing(run);
    instance.lastStartMs = run.startMs;
    this.useRate(this.rate, this.plan.perSecond);
    this.useRate(event.key, this.plan.perKey?.perSecond);
    return run;
  }

  /** @param isAtFault - whether the error is neither an outage nor a request to retry later */
  runEnded(run: Run, error: Error | undefined, isAtFault: boolean): void {
    const { instance, event } = run;
    const nowMs = Date.now();
    this.sampleRuns();
    this.runs.delete(run);
    if (instance.state === 'killed') return;
    this.record(`${instance.name} ends ${event.id}${error === undefined ? '' : `: ${error.message}`}`);
    this.prompt.ended(run, error !== undefined);
    // STAN cannot restart an ack wait, so there the wait for a slot counts too.
    const tookMs = nowMs - (this.isJetStream ? run.startMs : run.deliveredAtMs);
    const { timeoutMs, connections, ackAfterMs = 0, backoffMs } = this.plan;
    if (run.startMs < this.pauseEndMs) instance.drainedAtMs = nowMs + ackAfterMs + this.plan.latencyMs * 4;
    const wasHandedOver = [...event.receivers.keys()].some(({ state }) => state === 'stopping' || state === 'stopped');
    const marginMs = !this.isJetStream && wasHandedOver ? handoverMs : ackWaitMs * 0.05;
    const isLate = timeoutMs === undefined && tookMs + ackAfterMs > ackWaitMs - marginMs;
    const mayHaveMoved = isLate && instance.peers.size > 0;
    event.mayRepeat ||= connections === undefined && (mayHaveMoved || getContactMs(instance) >= run.deliveredAtMs);
    event.mayBeBlamed ||= error !== undefined || isLate;
    event.endedAtMs = nowMs;
    if (error === undefined) {
      event.successes.push(instance);
      this.finish(event);
      return;
    }
    const isDeferred = error instanceof RetryLaterException;
    const delayMs = isDeferred ? error.delayMs : 0;
    event.isAtFault ||= isAtFault;
    this.starts.failed(run, delayMs, isDeferred && error.throttle);
    this.order.failed(run, delayMs, this.isPaused(instance) || run.startMs < this.pauseEndMs);
    const { serverAckWaitMs } = this;
    event.dueAtMs =
      nowMs + Math.max(delayMs + (this.isJetStream ? 0 : serverAckWaitMs), serverAckWaitMs, ...(backoffMs ?? []));
    event.failed = { instance, untilMs: event.dueAtMs };
    // A 429 applies to all instances, although only this one knows of it.
    const limited = this.plan.perKey === undefined ? this.rate : event.key;
    if (error instanceof RetryLaterException && error.throttle)
      limited.usedUpAtMs = Math.max(limited.usedUpAtMs, nowMs + delayMs);
    if (this.plan.hasLane && !this.isJetStream) event.key.usedUpAtMs = Math.max(event.key.usedUpAtMs, nowMs + delayMs);
    instance.troubledUntilMs = Math.max(instance.troubledUntilMs, nowMs + delayMs + serverAckWaitMs * 2);
  }

  /** Call it when a run has failed with an ordinary error, and no retry follows in the same delivery. */
  deliveryFailed(instance: Instance, id: number): void {
    if (instance.state === 'killed') return;
    const event = this.events.get(id)!;
    this.starts.delay(instance, event, this.plan.backoffMs?.[event.failures] ?? 0);
    event.failures += 1;
  }

  /** Call it several times per ack wait. */
  check(): void {
    this.sampleRuns();
    const stored = this.listStored();
    for (const instance of this.instances.filter(({ state }) => state === 'up')) {
      this.checkIdle(instance);
      if (Date.now() > this.pauseEndMs + ackWaitMs + slackMs) this.checkHealth(instance, stored);
    }
  }

  isOnlyPoisonLeft(): boolean {
    const stored = this.listStored();
    return stored.length > 0 && stored.every(({ isPoison }) => isPoison);
  }

  /** Whether all events are done, and health has had its time to recover. */
  isOver(): boolean {
    const lastEndMs = Math.max(...[...this.keys.values()].map((key) => key.lastEndMs));
    const troubledUntilMs = Math.max(
      this.pauseEndMs + ackWaitMs,
      ...this.instances.map((instance) => instance.troubledUntilMs),
    );
    const endMs = Math.max(troubledUntilMs + slackMs, lastEndMs + this.serverAckWaitMs) + ackWaitMs / 4;
    if (this.listStored().length > 0 || this.runs.size > 0) this.quietSinceMs = Date.now();
    // An instance may still hold dropped events and run them. After that it needs time to report the others.
    const quietMs = this.open.size > 0 ? this.serverAckWaitMs * 2 + lossReportMs : 0;
    return Date.now() > Math.max(endMs, this.quietSinceMs) + quietMs;
  }

  checkEnd(logLines: readonly string[]): void {
    const left = this.listStored();
    if (left.length > 0) this.violate('handled', `${left.length} events are left, first ${left[0]!.id}`);
    const wrongCount = this.retention.findViolation(this.listDropped(), this.coverage);
    if (wrongCount !== undefined) this.violate('loss', wrongCount);
    for (const event of this.events.values()) if (event.successes.length > 0) this.checkOnce(event);
    this.order.checkLog(logLines);
    this.checkBlame(logLines);
  }

  private checkOnce(event: Event): void {
    const { id, successes, mayRepeat = false } = event;
    // An instance recognizes the events that it has handled, and an event store those of all instances.
    const isExempt = mayRepeat && this.plan.connections === undefined && this.instances.length > 1;
    const maxCount = this.coverage.checks('once', event, isExempt) ? 1 : new Set(successes).size;
    if (successes.length > maxCount) this.violate('once', `event ${id} succeeded ${successes.length} times`);
  }

  private checkBlame(logLines: readonly string[]): void {
    const blames = logLines.filter((line) => line.includes('may be the cause'));
    for (const event of this.events.values()) {
      if (!this.coverage.checks('log', event, event.mayBeBlamed === true || event.isDisturbed === true)) continue;
      const blame = blames.find((line) => line.includes(`event ${event.id} `));
      if (blame !== undefined) this.violate('log', blame);
    }
  }

  private checkHealth(instance: Instance, stored: readonly Event[]): void {
    const nowMs = Date.now();
    const isTroubled = nowMs <= Math.max(instance.troubledUntilMs, getContactMs(instance)) + slackMs;
    for (const event of stored) if (event.holder === instance) this.coverage.checks('health', event, isTroubled);
    if (isTroubled) return;
    // A version that waits in a backlog is reported as missing, until the next sweep.
    const isMissing = ({ emittedAtMs, isDone, endedAtMs }: Event) =>
      nowMs - emittedAtMs >= gapWarnMs && (!isDone || nowMs - endedAtMs < slackMs * 2);
    for (const { kind, cause } of instance.server.serverState.listProblems()) {
      // The rule `loss` covers the reports of lost events.
      if (kind === 'lost-events' || (kind === 'missing-version' && [...this.events.values()].some(isMissing))) continue;
      this.violate('health', `${instance.name}: ${cause}`);
    }
  }

  private loseInTransit(event: Event): void {
    this.record(`${event.id} is lost or held up in transit`);
    event.isDisturbed = true;
    event.dueAtMs = Math.max(event.dueAtMs, Date.now() + this.serverAckWaitMs);
    this.order.lost(event);
  }

  /** Marks and returns the events that the instance holds, or whose acks are still on their way. */
  private disturbEvents(instance: Instance): Event[] {
    const { ackAfterMs = 0, latencyMs } = this.plan;
    const isAckPending = (event: Event) => Date.now() <= event.endedAtMs + ackAfterMs + latencyMs * 2;
    const held = [...this.events.values()].filter(
      (event) => event.addressee === instance && (!event.isDone || isAckPending(event)),
    );
    for (const event of held) {
      event.isDisturbed = true;
      event.mayRepeat ||= isAckPending(event);
    }
    return held;
  }

  private listStored(): Event[] {
    return [...this.open].filter((event) => !this.retention.isDropped(event));
  }

  private listDropped(): Event[] {
    return [...this.open].filter((event) => this.retention.isDropped(event));
  }

  private finish(event: Event): void {
    event.isDone = true;
    event.key.lastEndMs = Date.now();
    this.open.delete(event);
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
    const { hasLane, hasVersion = false, perKey, maxInFlight = perKey === undefined ? 64 : 1_000 } = this.plan;
    const { running, waiting } = instance.server.load().find(({ subject }) => subject === 'work')!;
    const failed = [...this.open].filter((one) => one.failed?.instance === instance && one.failed.untilMs > nowMs);
    if (running + waiting + failed.length >= maxInFlight) instance.fullAtMs = nowMs;
    // An early version waits in its slot, without calling the handler.
    if (hasVersion && running >= this.concurrency) instance.busyAtMs = nowMs;
    // With `singleActive` only one instance works, so any busy one counts.
    const peers = this.plan.singleActive === true ? this.instances : [instance];
    const busyAtMs = Math.max(
      ...peers.map((peer) => Math.max(peer.busyAtMs, getContactMs(peer) + this.serverAckWaitMs)),
    );
    const fullAtMs = Math.max(...peers.map((peer) => peer.fullAtMs));
    // The server chooses who gets an event that is handed over, and may choose a busy instance.
    const handsOver = this.isJetStream && this.plan.timeoutMs !== undefined;
    const lanes = new Set<Key>();
    for (const event of this.open) {
      const { key, holder } = event;
      if (this.retention.isDropped(event)) {
        // Its lane cannot know that, and waits for its redelivery.
        if (hasLane && holder !== undefined)
          key.usedUpAtMs = Math.max(
            key.usedUpAtMs,
            Math.max(event.dueAtMs, event.deliveredAtMs) + this.serverAckWaitMs * 2,
          );
        continue;
      }
      const reachableAtMs = event.addressee === undefined ? 0 : getContactMs(event.addressee) + this.serverAckWaitMs;
      this.coverage.checks('idle', event, reachableAtMs > nowMs);
      if ((hasLane || hasVersion) && lanes.has(key)) continue;
      lanes.add(key);
      const sinceMs = Math.max(
        this.pauseEndMs,
        reachableAtMs,
        busyAtMs,
        instance.keyBusyAtMs.get(key) ?? 0,
        holder === instance ? 0 : fullAtMs,
        event.dueAtMs,
        handsOver && holder !== instance ? event.deliveredAtMs : 0,
        hasLane || hasVersion ? key.lastEndMs : 0,
        key.usedUpAtMs,
        this.rate.usedUpAtMs,
      );
      if (nowMs - sinceMs > this.serverAckWaitMs * 2 + slackMs)
        this.violate('idle', `${instance.name} could start ${event.id}, last sent to ${holder?.name ?? 'nobody'}`);
    }
  }

  private checkSpacing({ instance, event, startMs }: Run): void {
    const { perSecond, connections } = this.plan;
    // A run that has its point may still wait for a connection.
    if (perSecond === undefined || !this.coverage.checks('spacing', event, connections !== undefined)) return;
    // An instance reserves its next point, and uses it late if a pause or a loss of contact has held it up.
    const isAfterPause = instance.lastStartMs < this.pauseEndMs && Math.abs(startMs - this.pauseEndMs) < slackMs;
    const isAfterGap = instance.gaps.some(
      ({ fromMs, untilMs }) => instance.lastStartMs <= fromMs && startMs < untilMs + slackMs,
    );
    if (!this.coverage.checks('spacing', event, this.isJetStream && (isAfterPause || isAfterGap))) return;
    const gapMs = startMs - this.lastPunctualStartMs;
    this.lastPunctualStartMs = startMs;
    if (gapMs < 1_000 / perSecond - 150)
      this.violate('spacing', `event ${event.id} starts ${gapMs} ms after the previous run`);
  }

  private useRate(rate: Rate, perSecond: number | undefined): void {
    if (perSecond === undefined) return;
    const intervalMs = 1_000 / perSecond;
    const gapMs = Date.now() - rate.lastStartMs;
    rate.lastStartMs = Date.now();
    if (!this.isJetStream || gapMs < intervalMs * 2.5 + this.plan.latencyMs * 10)
      rate.usedUpAtMs = Math.max(rate.usedUpAtMs, Date.now() + intervalMs);
  }

  private setState(instance: Instance, state: Instance['state']): void {
    instance.state = state;
    this.record(`${instance.name} is ${state}`);
  }

  private violate(rule: Rule, text: string): void {
    this.violations[rule] ??= `at ${Date.now() - this.originMs} ms: ${text}`;
  }
}
