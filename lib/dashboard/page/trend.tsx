import type { VNode } from 'preact';
import type { Overview, SubscriptionOverview } from '../../admin/api/overview.js';
import { formatAge, formatNumber } from './format.js';

interface Sample {
  readonly atMs: number;
  readonly backlog: number;
  readonly received: number;
}

/** A subscription with a key that is unique even if a service subscribes to a subject twice. */
export type SubscriptionRow = SubscriptionOverview & { readonly key: string };

const maxSamples = 60;
const rateSamples = 12;
/** Keeps a change of a few events from filling the chart. */
const minRange = 20;

let samplesByRow = new Map<string, readonly Sample[]>();
let sampledAt: string | undefined;

export function toRows({ subscriptions }: Overview): SubscriptionRow[] {
  const seen = new Map<string, number>();
  return subscriptions.map((subscription) => {
    const name = `${subscription.service} ${subscription.subject}`;
    const count = seen.get(name) ?? 0;
    seen.set(name, count + 1);
    return { ...subscription, key: `${name} ${count}` };
  });
}

/** The server keeps no history of backlogs, so trends begin when the page is opened. */
export function recordSamples(overview: Overview): void {
  if (overview.at === sampledAt || overview.subscriptions.length === 0) return;
  sampledAt = overview.at;
  const atMs = Date.parse(overview.at);
  samplesByRow = new Map(
    toRows(overview).map(({ key, behind, unacked, received = 0 }) => [
      key,
      [...(samplesByRow.get(key) ?? []), { atMs, backlog: behind + unacked, received }].slice(-maxSamples),
    ]),
  );
}

/** Events a second in and out, over the last minute. */
export function getRates({ key }: SubscriptionRow): readonly [number, number] | undefined {
  const samples = samplesByRow.get(key)?.slice(-rateSamples) ?? [];
  const [first, last] = [samples[0], samples.at(-1)];
  if (first === undefined || last === undefined || last.atMs <= first.atMs) return undefined;
  const toRate = (count: number): number => (Math.max(0, count) / (last.atMs - first.atMs)) * 1_000;
  const received = last.received - first.received;
  return [toRate(received), toRate(received - (last.backlog - first.backlog))];
}

/** By how many events a second the backlog has grown in the last minute. */
export function getGrowth(row: SubscriptionRow): number | undefined {
  const samples = samplesByRow.get(row.key) ?? [];
  const [recent, last] = [samples.at(-rateSamples) ?? samples[0], samples.at(-1)];
  if (recent === undefined || last === undefined || last.atMs <= recent.atMs) return undefined;
  // Events in flight come and go, which is no trend.
  const change = last.backlog - recent.backlog;
  const isSteady = row.behind === 0 && (row.state === 'ok' || Math.abs(change) < minRange);
  return isSteady ? 0 : (change / (last.atMs - recent.atMs)) * 1_000;
}

export function Trend({ row }: { row: SubscriptionRow }): VNode {
  const samples = samplesByRow.get(row.key) ?? [];
  const [first, last] = [samples[0], samples.at(-1)];
  const perSecond = getGrowth(row);
  if (first === undefined || last === undefined || perSecond === undefined)
    return <span class="trend dim small">Measuring…</span>;
  const min = Math.min(...samples.map(({ backlog }) => backlog));
  const range = Math.max(minRange, ...samples.map(({ backlog }) => backlog - min));
  const points = samples.map(({ atMs, backlog }) => [
    1 + (118 * (atMs - first.atMs)) / (last.atMs - first.atMs),
    20 - (18 * (backlog - min)) / range,
  ]);
  const direction = perSecond < 0 ? 'down' : perSecond > 0 && row.state !== 'paused' ? 'up' : '';
  return (
    <span class="trend dim small">
      <svg class={`spark ${direction}`} viewBox="0 0 120 22" preserveAspectRatio="none" aria-hidden="true">
        <polyline points={points.join(' ')} />
      </svg>
      {describeRate(perSecond, last.backlog)}
    </span>
  );
}

function describeRate(perSecond: number, backlog: number): string {
  if (perSecond === 0) return 'Steady';
  if (perSecond < 0) return `Done in about ${formatAge((backlog / -perSecond) * 1_000)}`;
  if (perSecond < 1) return `Growing, ${Math.ceil(perSecond * 60)}/min`;
  return `Growing, ${perSecond < 10 ? perSecond.toFixed(1) : formatNumber(Math.round(perSecond))}/s`;
}
