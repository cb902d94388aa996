import type { Coverage } from './coverage.js';
import { ackWaitMs } from './plan.js';
import type { Plan } from './plan.js';
import type { Event, Instance, Period, Rule, Run } from './records.js';

/** A longer delay is never spent in the instance on JetStream. */
const maxHeldMs = ackWaitMs * 0.75;

/** The rules that forbid a run to start: `limit`, `delay` and `exclusive`. */
export class StartRules {
  private readonly delays = new Map<Event, Period & { readonly instance: Instance }>();
  /** By instance and event: since when a run with `version` has had its slot without calling the handler. */
  private readonly slotsMs = new Map<string, number>();
  /** By instance, and with `perKey` by key. */
  private readonly throttles = new Map<string, Period[]>();
  private readonly lastStartsMs = new Map<string, number>();
  private readonly pauses: Period[] = [];
  /** A run that has its slot may still read its retry record before the handler is called. */
  private readonly graceMs: number;

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
    private readonly instances: readonly Instance[],
    private readonly runs: ReadonlySet<Run>,
    private readonly coverage: Coverage,
    private readonly violate: (rule: Rule, text: string) => void,
  ) {
    this.graceMs = plan.latencyMs * 10;
  }

  /** Call it before the run is added to the others. */
  check(run: Run): void {
    this.checkLimits(run);
    this.checkDelays(run);
    this.checkExclusive(run);
    this.leftSlot(run.instance, run.event.id);
  }

  delivered(instance: Instance, event: Event): void {
    const nowMs = Date.now();
    // After a crash, the only instance recovers the unacked events, and with them those due within one ack wait.
    const delay = this.delays.get(event);
    if (!this.isJetStream || delay?.instance.state !== 'killed' || delay.untilMs - nowMs > ackWaitMs) return;
    if (this.instances.every((other) => other === instance || other.state === 'killed' || other.state === 'stopped'))
      this.delays.delete(event);
  }

  /** A delivered event with `version` begins its run, and may have to wait for its predecessor. */
  tookSlot(instance: Instance, id: number): void {
    this.slotsMs.set(`${instance.name} ${id}`, Date.now());
  }

  leftSlot(instance: Instance, id: number): void {
    this.slotsMs.delete(`${instance.name} ${id}`);
  }

  failed(run: Run, delayMs: number, throttles: boolean): void {
    const untilMs = Date.now() + delayMs;
    this.delay(run.instance, run.event, delayMs);
    if (!throttles) return;
    const scope = this.getScope(run);
    this.throttles.set(scope, [...(this.throttles.get(scope) ?? []), { fromMs: Date.now(), untilMs }]);
  }

  delay(instance: Instance, event: Event, delayMs: number): void {
    this.delays.set(event, { instance, fromMs: Date.now(), untilMs: Date.now() + delayMs });
  }

  paused(forMs: number): void {
    this.pauses.push({ fromMs: Date.now(), untilMs: Date.now() + forMs });
  }

  private get pause() {
    return this.pauses.at(-1);
  }

  /** A pause ends the delays that are spent in the instance. */
  private isPausedInDelay(event: Event): boolean {
    const delay = this.delays.get(event);
    if (delay === undefined || delay.untilMs === delay.fromMs) return false;
    return this.pauses.some(({ fromMs, untilMs }) => fromMs < delay.untilMs && untilMs > delay.fromMs);
  }

  private checkLimits(run: Run): void {
    const { instance, event, startMs } = run;
    const { maxInFlight, concurrency = maxInFlight ?? 64, hasLane, perKey, connections } = this.plan;
    const here = [...this.runs].filter((other) => other.instance === instance);
    const ofKey = here.filter((other) => other.event.key === event.key);
    const text = `${instance.name} starts ${event.id}`;
    // An early version gives up its connection while it waits, and then queues in the pool itself.
    const pool = this.plan.hasVersion === true ? undefined : connections;
    if (here.length >= Math.min(concurrency, pool ?? Infinity))
      this.violate('limit', `${text} beside ${here.length} runs`);
    if (ofKey.length >= (hasLane ? 1 : (perKey?.concurrency ?? Infinity)))
      this.violate('limit', `${text} beside ${ofKey.length} runs of its key`);
    if (here.some((other) => other.event === event)) this.violate('limit', `${text}, which it is running`);
    // A run that has its point may still wait for a connection or for its retry record.
    const mayBeLate = perKey?.perSecond !== undefined && (connections !== undefined || event.isDisturbed === true);
    this.coverage.checks('limit', event, mayBeLate);
    if (perKey?.perSecond === undefined) return;
    const gapMs = startMs - (this.lastStartsMs.get(this.getScope(run)) ?? -Infinity);
    this.lastStartsMs.set(this.getScope(run), startMs);
    if (gapMs < 1_000 / perKey.perSecond - 150 && !mayBeLate)
      this.violate('limit', `${text} ${gapMs} ms after a run of its key`);
  }

  private checkDelays(run: Run): void {
    const { instance, event, startMs } = run;
    const text = `${instance.name} starts ${event.id}`;
    const slotAtMs = this.slotsMs.get(`${instance.name} ${event.id}`) ?? startMs;
    const isDuring = ({ fromMs, untilMs }: Period) => slotAtMs > fromMs + this.graceMs && startMs < untilMs;
    // The run may have begun earlier, and waited for a lock or for its retry record.
    const mayBeLate = event.isDisturbed === true || (this.plan.connections !== undefined && event.receivers.size > 1);
    if (!mayBeLate && this.pause !== undefined && isDuring(this.pause)) this.violate('delay', `${text} during a pause`);
    if (!mayBeLate && this.throttles.get(this.getScope(run))?.some(isDuring) === true)
      this.violate('delay', `${text} during a throttle`);

    const delay = this.delays.get(event);
    if (delay !== undefined || this.pause !== undefined || this.throttles.size > 0)
      this.coverage.checks('delay', event, mayBeLate || (delay !== undefined && event.mayRepeat === true));
    if (delay === undefined || startMs >= delay.untilMs || mayBeLate || event.mayRepeat === true) return;
    const isHeld = this.plan.backoffMs === undefined && delay.untilMs - delay.fromMs <= maxHeldMs;
    const hasEnded = isHeld && (delay.instance.state !== 'up' || this.isPausedInDelay(event));
    const isKnown = delay.instance === instance || (this.isJetStream && this.plan.singleActive !== true);
    if (this.coverage.checks('delay', event, hasEnded || !isKnown))
      this.violate('delay', `${text} ${delay.untilMs - startMs} ms before it is due`);
  }

  private checkExclusive({ instance, event }: Run): void {
    if (this.plan.timeoutMs === undefined) return;
    // STAN gives the waiting events of a lost session to other members, and does not tell their instance.
    const hasLostContact = instance.gaps.some(({ untilMs }) => untilMs >= (event.receivers.get(instance) ?? Infinity));
    if (!this.coverage.checks('exclusive', event, !this.isJetStream && hasLostContact && event.holder !== instance))
      return;
    for (const other of this.runs) {
      if (other.event !== event || other.instance === instance || other.instance.state === 'killed') continue;
      const gaps = other.instance.gaps.filter(({ untilMs }) => untilMs >= other.deliveredAtMs);
      // The last in-progress ack may have been sent a third of an ack wait before the gap.
      const isLong = ({ fromMs, untilMs }: Period) => untilMs - fromMs > (ackWaitMs * 2) / 3 - this.graceMs * 2;
      if (!this.coverage.checks('exclusive', event, this.isJetStream ? gaps.some(isLong) : gaps.length > 0)) continue;
      const forMs = Date.now() - other.startMs;
      this.violate(
        'exclusive',
        `${instance.name} starts ${event.id}, which ${other.instance.name} has run for ${forMs} ms`,
      );
    }
  }

  private getScope({ instance, event }: Run): string {
    return this.plan.perKey === undefined ? instance.name : `${instance.name} ${event.key.name}`;
  }
}
