import { StanLag } from 'nestjs-stan';
import type { StanBroker } from 'nestjs-stan/broker';

import { channelz } from '../../../../lib/broker/monitoring/streaming-pages.js';
import { MonitoringView } from '../../../../lib/broker/monitoring/view.js';
import type { Coverage } from './coverage.js';
import type { Plan } from './plan.js';
import type { Event, Instance } from './records.js';
import { elapse } from './virtual-time.js';
import type { VirtualTime } from './virtual-time.js';

/** The interval of the loss checks, plus their wait for replies. */
const checkMs = 6_000;

/** Knows which events the plan's limit has dropped, and checks the rule `loss`. */
export class Retention {
  private readonly reported = new Map<Instance, number>();
  private readonly departures = new Map<Instance, { readonly atMs: number; readonly wasLast: boolean }>();
  private readonly acks: { readonly event: Event; readonly instance: Instance; readonly atMs: number }[] = [];

  constructor(
    private readonly plan: Plan,
    private readonly isJetStream: boolean,
    private readonly events: ReadonlyMap<number, Event>,
  ) {}

  /** Counts an event as dropped a moment before the broker drops it. */
  isDropped({ id, emittedAtMs }: Event): boolean {
    const { maxMessages = Infinity, maxAgeMs = Infinity } = this.plan.retention ?? {};
    return id <= this.events.size - maxMessages || Date.now() >= emittedAtMs + maxAgeMs;
  }

  /** Call it when an instance is killed or begins to stop. */
  left(instance: Instance, wasLast: boolean): void {
    this.departures.set(instance, { atMs: Date.now(), wasLast });
  }

  report(instance: Instance, count: number): void {
    this.reported.set(instance, (this.reported.get(instance) ?? 0) + count);
  }

  /** Call it when a run has succeeded, or at its later manual ack unless the instance is shutting down. */
  acked(instance: Instance, event: Event): void {
    this.acks.push({ event, instance, atMs: Date.now() });
  }

  /** @param lost - the dropped events that were neither handled nor dead-lettered */
  findViolation(lost: readonly Event[], coverage: Coverage): string | undefined {
    // Each instance reports the loss of the whole group.
    const count = Math.max(0, ...this.reported.values());
    const witnessed = lost.filter((event) =>
      coverage.checks('loss', event, !this.isExact() && !this.isWitnessed(event)),
    );
    const minCount = this.isExact() ? lost.length : Math.min(1, witnessed.length);
    const isWrong = count > lost.length + this.countUnacked() || count < minCount;
    return isWrong ? `${lost.length} events are lost, and ${count} reported` : undefined;
  }

  /** The dropped events that were handled, but whose acks may all have been lost. */
  private countUnacked(): number {
    const arrived = this.acks.filter(
      ({ instance, atMs }) => !instance.gaps.some(({ fromMs, untilMs }) => atMs >= fromMs && atMs <= untilMs),
    );
    const acked = new Set(arrived.map(({ event }) => event));
    const handled = [...this.events.values()].filter(({ successes }) => successes.length > 0);
    return handled.filter((event) => this.isDropped(event) && !acked.has(event)).length;
  }

  /** False in the cases in which the reference says that no running instance can know of the loss. */
  private isWitnessed({ id, deliveries, isDisturbed = false }: Event): boolean {
    const holder = deliveries.at(-1)?.instance;
    if (holder !== undefined) {
      // An instance that stops leaves its events to the others, until none is left.
      const leftAtMs = this.departures.get(holder)?.atMs ?? Infinity;
      return (
        holder.state !== 'killed' &&
        ![...this.departures.values()].some(({ atMs, wasLast }) => wasLast && atMs >= leftAtMs)
      );
    }
    // Its only delivery was lost in transit.
    if (this.isJetStream && isDisturbed) return false;
    // An event that was never sent shows as a gap before the next delivery.
    const next = [...this.events.values()].find((event) => event.id > id && event.receivers.size > 0);
    const seenAtMs = Math.min(...(next?.receivers.values() ?? []));
    return ![...this.departures].some(
      ([instance, { atMs }]) =>
        (instance.state === 'killed' || next?.receivers.has(instance) === true) && Math.abs(atMs - seenAtMs) < checkMs,
    );
  }

  /** The count is a lower bound if instances come and go or lose contact, and on JetStream if there are several. */
  private isExact(): boolean {
    const { instances, episodes } = this.plan;
    const changes = ['deploy', 'scale', 'kill', 'silence', 'brokerRestart'];
    return (instances === 1 || !this.isJetStream) && !episodes.some(({ type }) => changes.includes(type));
  }
}

/** Answers `fetch()` with the broker's page of a channel, since STAN reveals losses only on its monitoring port. */
export function serveMonitoring(broker: StanBroker, time: VirtualTime, latencyMs: number): () => StanLag {
  const fetch = async (url: string | URL) => {
    await elapse(latencyMs);
    const running = broker['running'];
    if (running === undefined) throw new Error('connect ECONNREFUSED');
    const page = channelz(new MonitoringView(running), new URL(url).searchParams);
    const text = JSON.stringify(page ?? {});
    await elapse(latencyMs);
    return { status: page === undefined ? 404 : 200, text: () => Promise.resolve(text) };
  };
  time.replace(globalThis, { fetch });
  return () => new StanLag({ monitoring: 'http://127.0.0.1:1' });
}
