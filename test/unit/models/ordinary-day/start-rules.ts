import { ackWaitMs } from './plan.js';
import type { Plan } from './plan.js';
import type { Event, Instance, Period, Rule, Run } from './records.js';

/** The rules that forbid a run to start: `order`, `limit`, `delay` and `exclusive`. */
export class StartRules {
  private readonly delays = new Map<Event, { readonly instance: Instance; readonly untilMs: number }>();
  /** By instance, and with `perKey` by key. */
  private readonly throttles = new Map<string, Period[]>();
  private readonly lastStartsMs = new Map<string, number>();
  private pause: Period | undefined;
  /** A run that has its slot may still read its retry record before the handler is called. */
  private readonly graceMs: number;

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
    private readonly runs: ReadonlySet<Run>,
    private readonly isDropped: (event: Event) => boolean,
    private readonly violate: (rule: Rule, text: string) => void,
  ) {
    this.graceMs = plan.latencyMs * 10;
  }

  /** Call it before the run is added to the others. */
  check(run: Run): void {
    this.checkOrder(run);
    this.checkLimits(run);
    this.checkDelays(run);
    this.checkExclusive(run);
  }

  failed(run: Run, delayMs: number, throttles: boolean): void {
    const untilMs = Date.now() + delayMs;
    this.delay(run.instance, run.event, delayMs);
    if (!throttles) return;
    const scope = this.getScope(run);
    this.throttles.set(scope, [...(this.throttles.get(scope) ?? []), { fromMs: Date.now(), untilMs }]);
  }

  delay(instance: Instance, event: Event, delayMs: number): void {
    this.delays.set(event, { instance, untilMs: Date.now() + delayMs });
  }

  paused(forMs: number): void {
    this.pause = { fromMs: Date.now(), untilMs: Date.now() + forMs };
  }

  private checkOrder({ instance, event }: Run): void {
    const { hasLane, hasVersion, singleActive } = this.plan;
    const isPromised = (earlier: Event): boolean => {
      if (hasVersion === true) return true;
      if (!hasLane || earlier.isDisturbed === true || this.isDropped(earlier)) return false;
      // A lane cannot wait for an event that another instance has received, or that a pause has handed to one.
      if (singleActive !== true && this.mayHaveMoved(earlier)) return false;
      return singleActive === true || (earlier.receivers.size === 1 && earlier.receivers.has(instance));
    };
    const overtaken = event.key.events.find((other) => other.id < event.id && !other.isDone && isPromised(other));
    if (overtaken !== undefined)
      this.violate('order', `${instance.name} starts ${event.id} before ${overtaken.id} is done`);
  }

  private mayHaveMoved({ emittedAtMs }: Event): boolean {
    const { instances, episodes } = this.plan;
    const hasPeers = instances > 1 || episodes.some(({ type }) => type === 'scale' || type === 'deploy');
    return hasPeers && emittedAtMs < (this.pause?.untilMs ?? -Infinity);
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
    if (perKey?.perSecond === undefined || connections !== undefined) return;
    const gapMs = startMs - (this.lastStartsMs.get(this.getScope(run)) ?? -Infinity);
    this.lastStartsMs.set(this.getScope(run), startMs);
    if (gapMs < 1_000 / perKey.perSecond - 150 && event.isDisturbed !== true)
      this.violate('limit', `${text} ${gapMs} ms after a run of its key`);
  }

  private checkDelays(run: Run): void {
    const { instance, event, startMs } = run;
    const text = `${instance.name} starts ${event.id}`;
    const isDuring = ({ fromMs, untilMs }: Period) => startMs > fromMs + this.graceMs && startMs < untilMs;
    // The run may have begun earlier, and waited for a lock or for its retry record.
    const mayBeLate = event.isDisturbed === true || (this.plan.connections !== undefined && event.receivers.size > 1);
    if (!mayBeLate && this.pause !== undefined && isDuring(this.pause)) this.violate('delay', `${text} during a pause`);
    if (!mayBeLate && this.throttles.get(this.getScope(run))?.some(isDuring) === true)
      this.violate('delay', `${text} during a throttle`);

    const delay = this.delays.get(event);
    if (delay === undefined || startMs >= delay.untilMs || mayBeLate || event.mayRepeat === true) return;
    const isKnownHere = delay.instance === instance;
    const isKnownToServer = this.isJetStream && this.plan.singleActive !== true;
    if (isKnownHere || isKnownToServer) this.violate('delay', `${text} ${delay.untilMs - startMs} ms before it is due`);
  }

  private checkExclusive({ instance, event }: Run): void {
    if (this.plan.timeoutMs === undefined) return;
    // STAN gives the waiting events of a lost session to other members, and does not tell their instance.
    const hasLostContact = instance.gaps.some(({ untilMs }) => untilMs >= (event.receivers.get(instance) ?? Infinity));
    if (!this.isJetStream && hasLostContact && event.holder !== instance) return;
    for (const other of this.runs) {
      if (other.event !== event || other.instance === instance || other.instance.state === 'killed') continue;
      const gaps = other.instance.gaps.filter(({ untilMs }) => untilMs >= other.deliveredAtMs);
      // The last in-progress ack may have been sent a third of an ack wait before the gap.
      const isLong = ({ fromMs, untilMs }: Period) => untilMs - fromMs > (ackWaitMs * 2) / 3 - this.graceMs * 2;
      if (this.isJetStream ? gaps.some(isLong) : gaps.length > 0) continue;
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
