import { StanLag } from 'nestjs-stan';
import type { StanBroker } from 'nestjs-stan/broker';

import { channelz } from '../../../../lib/broker/monitoring/streaming-pages.js';
import { MonitoringView } from '../../../../lib/broker/monitoring/view.js';
import type { Plan } from './plan.js';
import type { Event, Instance } from './records.js';
import { elapse } from './virtual-time.js';
import type { VirtualTime } from './virtual-time.js';

/** Knows which events the plan's limit has dropped, and checks the rule `loss`. */
export class Retention {
  private readonly reported = new Map<Instance, number>();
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

  report(instance: Instance, count: number): void {
    this.reported.set(instance, (this.reported.get(instance) ?? 0) + count);
  }

  /** Call it when a run has succeeded, or at its later manual ack unless the instance is shutting down. */
  acked(instance: Instance, event: Event): void {
    this.acks.push({ event, instance, atMs: Date.now() });
  }

  /** @param lost - the dropped events that were neither handled nor dead-lettered */
  findViolation(lost: readonly Event[]): string | undefined {
    // Each instance reports the loss of the whole group.
    const count = Math.max(0, ...this.reported.values());
    const isWrong = count > lost.length + this.countUnacked() || (count < this.countVisible(lost) && this.isExact());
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

  /** On STAN, an instance cannot tell whether an earlier one has handled the events before the first delivery. */
  private countVisible(lost: readonly Event[]): number {
    const first = [...this.events.values()].find(({ deliveries }) => deliveries.length > 0);
    return lost.filter(({ id }) => this.isJetStream || id > (first?.id ?? 0)).length;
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
