import type { Coverage } from './coverage.js';
import { ackWaitMs, getServerAckWaitMs } from './plan.js';
import type { Plan } from './plan.js';
import { getContactMs } from './records.js';
import type { Event, Instance, Rule, Run } from './records.js';

/** How long a lane waits for an expired event once another of its events has arrived. */
const overtakenMs = 500;

/** The rule `order`. Its exemptions are "The limits of a lane" in docs/consistency/ordering.md. */
export class OrderRule {
  /** The events that a limit of lanes has touched, so that later events may overtake them. */
  private readonly exempt = new Set<Event>();
  /** The last run of each event, if it has failed. */
  private readonly failures = new Map<Event, { readonly instance: Instance; readonly dueAtMs: number }>();
  private readonly redeliveries: { readonly instance: Instance; readonly atMs: number }[] = [];
  private readonly emptiedAtMs = new Map<Instance, number>();
  private timedOut: Event | undefined;
  private readonly graceMs: number;
  private readonly serverAckWaitMs: number;

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
    private readonly isDropped: (event: Event) => boolean,
    private readonly coverage: Coverage,
    private readonly violate: (rule: Rule, text: string) => void,
  ) {
    this.graceMs = plan.latencyMs * 10;
    this.serverAckWaitMs = getServerAckWaitMs(plan, isJetStream);
  }

  delivered(instance: Instance, event: Event): void {
    if (event.deliveries.length > 1) this.redeliveries.push({ instance, atMs: Date.now() });
  }

  /** The event was lost in transit, or with its instance. */
  lost(event: Event): void {
    this.exempt.add(event);
  }

  failed({ instance, event }: Run, delayMs: number, isPausing: boolean): void {
    this.failures.set(event, { instance, dueAtMs: Date.now() + delayMs });
    if (isPausing && delayMs > 0) this.exempt.add(event);
  }

  /** The instance was paused or has stopped. */
  emptiedLanes(instance: Instance): void {
    this.emptiedAtMs.set(instance, Date.now());
    for (const [event, failure] of this.failures)
      if (failure.instance === instance && failure.dueAtMs > Date.now()) this.exempt.add(event);
  }

  check({ instance, event }: Run): void {
    const { hasLane, hasVersion = false, singleActive = false, maxInFlight } = this.plan;
    if (!hasLane && !hasVersion && maxInFlight !== 1) return;
    this.failures.delete(event);
    const isStrict = hasVersion || singleActive;
    const earlier = event.key.events.filter(({ id }) => id < event.id);
    for (const other of earlier) {
      // The direct predecessor counts for the coverage even if it is done.
      if (other.isDone ? other !== earlier.at(-1) : this.isDropped(other)) continue;
      if (!isStrict && this.isShared(other, instance)) continue;
      if (!isStrict && !other.isDone && !this.exempt.has(other) && this.hasTimedOut(other, instance)) {
        this.exempt.add(other);
        this.timedOut ??= other;
      }
      if (this.coverage.checks('order', event, !isStrict && this.exempt.has(other)) && !other.isDone)
        this.violate('order', `${instance.name} starts ${event.id} before ${other.id} is done`);
    }
  }

  checkLog(logLines: readonly string[]): void {
    if (this.timedOut !== undefined && !logLines.some((line) => line.includes('a lane stopped waiting')))
      this.violate('order', `a lane continued without ${this.timedOut.id}, and logged nothing`);
  }

  /** Whether the event has gone to an instance that runs beside this one, or was returned to the broker for any of them. */
  private isShared(event: Event, instance: Instance): boolean {
    const { addressee, receivers, deliveries, isDone } = event;
    if ([...instance.peers].some((peer) => peer === addressee || receivers.has(peer))) return true;
    const last = deliveries.at(-1);
    if (isDone || last === undefined || instance.peers.size === 0) return false;
    return receivers.size > 1 || last.isDuringPause || last.atMs <= (this.emptiedAtMs.get(last.instance) ?? -Infinity);
  }

  private hasTimedOut(event: Event, instance: Instance): boolean {
    // STAN's redeliveries to a single, connected instance are late only by the ack waits that resumptions have added.
    if (!this.isJetStream && instance.peers.size === 0 && instance.gaps.length === 0)
      return this.countResumptions(event) > 2 && Date.now() > event.emittedAtMs + this.serverAckWaitMs * 3;
    return this.isOverdue(event, instance) || this.isRetryOverdue(event, instance);
  }

  private countResumptions({ receivers }: Event): number {
    return receivers.size - 1 + this.plan.episodes.filter(({ type }) => type === 'pause').length;
  }

  /** Whether the event's ack wait has run out in its lane, and the lane's time for its redelivery is over. */
  private isOverdue(event: Event, instance: Instance): boolean {
    const nowMs = Date.now();
    const arrival = event.deliveries.findLast(({ atMs }) => atMs < nowMs - this.graceMs);
    if (arrival?.instance !== instance || arrival.atMs < event.endedAtMs) return false;
    if (arrival.isDuringPause || arrival.atMs <= (this.emptiedAtMs.get(instance) ?? -Infinity)) return false;
    const isExtended = this.isJetStream && this.plan.timeoutMs !== undefined;
    if (isExtended && getContactMs(instance) < arrival.atMs) return false;
    const deadlineMs = arrival.atMs + this.serverAckWaitMs;
    const isOvertaken = event.key.events.some(
      (other) => other !== event && other.deliveredAtMs > deadlineMs - overtakenMs,
    );
    return nowMs >= deadlineMs + (isOvertaken ? overtakenMs : this.serverAckWaitMs);
  }

  /** Whether the lane's time for a failed event is over, with the connection down or other redeliveries in the way. */
  private isRetryOverdue(event: Event, instance: Instance): boolean {
    const failure = this.failures.get(event);
    if (failure?.instance !== instance) return false;
    const limitMs = failure.dueAtMs + this.serverAckWaitMs * 2;
    const hasReturned = event.deliveries.some(({ atMs }) => atMs > event.endedAtMs && atMs < limitMs);
    if (Date.now() < limitMs || hasReturned) return false;
    if (getContactMs(instance) > event.endedAtMs) return true;
    const pulledAtMs = limitMs - ackWaitMs / 2;
    const replies = this.redeliveries.filter(({ atMs }) => atMs >= pulledAtMs && atMs <= pulledAtMs + this.graceMs);
    return this.isJetStream && replies.some((reply) => reply.instance === instance);
  }
}
