import type { HandlerActivity, InstanceActivity } from '../../core/instances/activity.js';
import type { Rates, SubscriptionThroughput, Throughput, ThroughputQuery } from '../api/activity.js';
import * as is from '../shared/arguments.js';
import { toIsoTime } from '../shared/format.js';
import type { Instances } from '../shared/instances.js';

/** Derives rates from the counters of the instances, and keeps the history of their sum. */
export class ThroughputMonitor {
  /** By run id: the replies that its rates are based on, oldest first. */
  private readonly runs = new Map<string, { readonly replies: InstanceActivity[]; readonly seenAtMs: number }>();
  private periods: Period[] = [];
  private last: { readonly replies: readonly InstanceActivity[]; readonly atMs: number } | undefined;

  constructor(private readonly instances: Pick<Instances, 'queryActivity'>) {}

  async read(query: ThroughputQuery): Promise<Throughput> {
    is.assertArguments('throughput', query, { sinceMs: is.durationMs });
    // A rate takes two replies. The runs between an instance's last reply and its exit are never counted.
    if (Date.now() - (this.last?.atMs ?? 0) > windowMs) this.record(await this.instances.queryActivity());
    const replies = await this.instances.queryActivity();
    this.record(replies);
    const subscriptions = this.getRates(replies);
    const nowMs = Date.now();
    const shown = this.periods.filter(({ toMs }) => nowMs - toMs < (query.sinceMs ?? Infinity));
    return {
      ...subscriptions.reduce<Rates>(addRates, { handledPerSecond: 0, failedPerSecond: 0 }),
      subscriptions,
      startedAt: toIsoTime(this.periods[0]?.fromMs ?? nowMs),
      history: merge(shown, maxShownPeriods).map((period) => ({
        from: toIsoTime(period.fromMs),
        to: toIsoTime(period.toMs),
        ...toRates(period, period.toMs - period.fromMs),
      })),
    };
  }

  private record(replies: readonly InstanceActivity[]): void {
    const { last, runs } = this;
    // Concurrent calls share a query.
    if (replies === last?.replies) return;
    const nowMs = Date.now();
    this.last = { replies, atMs: nowMs };
    const counts = { handled: 0, failed: 0 };
    for (const reply of replies) {
      const isNew = last !== undefined && reply.uptimeMs <= nowMs - last.atMs;
      const known = runs.get(reply.runId);
      const earlier = known?.replies ?? (isNew ? [{ ...reply, uptimeMs: 0, handlers: [] }] : []);
      // After missed replies, the counts cover more than this period, and would show as a peak.
      const share = known === undefined || last === undefined ? 1 : (nowMs - last.atMs) / (nowMs - known.seenAtMs || 1);
      for (const { handled, failed } of countSince(earlier.at(-1) ?? reply, reply)) {
        counts.handled += handled * share;
        counts.failed += failed * share;
      }
      const recent = earlier.filter(({ uptimeMs }) => reply.uptimeMs - uptimeMs <= windowMs);
      runs.set(reply.runId, { replies: [...(recent.length > 0 ? recent : earlier.slice(-1)), reply], seenAtMs: nowMs });
    }
    for (const [runId, { seenAtMs }] of runs) if (nowMs - seenAtMs > memoryMs) runs.delete(runId);
    if (last !== undefined && nowMs > last.atMs) this.periods.push({ fromMs: last.atMs, toMs: nowMs, ...counts });
    if (this.periods.length > maxPeriods) this.compact(nowMs);
  }

  /** The last hour keeps more detail than the time before it. */
  private compact(nowMs: number): void {
    const isOld = ({ toMs }: Period): boolean => nowMs - toMs > detailedMs;
    const parts = [this.periods.filter(isOld), this.periods.filter((period) => !isOld(period))];
    this.periods = parts.flatMap((part) => merge(part, maxPeriods / 4));
  }

  private getRates(replies: readonly InstanceActivity[]): SubscriptionThroughput[] {
    const bySubscription = new Map<string, SubscriptionThroughput>();
    for (const reply of replies) {
      const [first = reply] = this.runs.get(reply.runId)?.replies ?? [];
      for (const { service, subject, ...counts } of countSince(first, reply)) {
        const key = JSON.stringify([service, subject]);
        const rates = toRates(counts, reply.uptimeMs - first.uptimeMs);
        const others = bySubscription.get(key);
        bySubscription.set(key, { service, subject, ...(others === undefined ? rates : addRates(others, rates)) });
      }
    }
    return [...bySubscription.values()];
  }
}

type Counts = Pick<HandlerActivity, 'handled' | 'failed'>;

interface Period extends Counts {
  readonly fromMs: number;
  readonly toMs: number;
}

const windowMs = 30_000;
/** How long an instance that does not reply is remembered. */
const memoryMs = 600_000;
const detailedMs = 3_600_000;
const maxPeriods = 2_000;
const maxShownPeriods = 120;

/** An instance lists its handlers in the same order each time, or none while it starts. */
function countSince(earlier: InstanceActivity, { handlers }: InstanceActivity): HandlerActivity[] {
  return handlers.map(({ service, subject, handled, failed }, index) => ({
    service,
    subject,
    handled: Math.max(0, handled - (earlier.handlers[index]?.handled ?? 0)),
    failed: Math.max(0, failed - (earlier.handlers[index]?.failed ?? 0)),
  }));
}

/** Joins neighbours, so that at most `count` periods of a similar length remain. */
function merge(periods: readonly Period[], count: number): Period[] {
  const startMs = periods[0]?.fromMs ?? 0;
  const stepMs = ((periods.at(-1)?.toMs ?? 0) - startMs) / count;
  const steps = new Map<number, Period>();
  for (const period of periods) {
    const step = Math.floor((period.fromMs - startMs) / stepMs);
    const { fromMs = period.fromMs, handled = 0, failed = 0 } = steps.get(step) ?? {};
    steps.set(step, { fromMs, toMs: period.toMs, handled: handled + period.handled, failed: failed + period.failed });
  }
  return [...steps.values()];
}

function toRates({ handled, failed }: Counts, ms: number): Rates {
  const toRate = (count: number): number => (ms > 0 ? (count * 1_000) / ms : 0);
  return { handledPerSecond: toRate(handled), failedPerSecond: toRate(failed) };
}

function addRates(one: Rates, other: Rates): Rates {
  return {
    handledPerSecond: one.handledPerSecond + other.handledPerSecond,
    failedPerSecond: one.failedPerSecond + other.failedPerSecond,
  };
}
