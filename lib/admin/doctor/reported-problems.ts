import type { ReportedProblem } from '../../core/instances/instance-query.js';
import { maxOutboxAgeMs } from '../../core/outbox/outbox-monitor.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionFacts } from '../../core/reports/channel-info.js';
import { filterByOwner } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

/** Each health problem of a running instance, unless another rule reports it in more detail. */
export function checkHealth(snapshot: Snapshot): Observation[] {
  const found = new Map<string, Observation>();
  for (const { services, clientId = 'the instance', problems = [] } of snapshot.instances ?? []) {
    for (const problem of problems) {
      const { service = services[0] ?? clientId, subject, text } = problem;
      const key = JSON.stringify([service, text.replace(countsAndDurations, '')]);
      if (found.has(key) || isReportedElsewhere(snapshot, problem, service)) continue;
      const where = { service, ...(subject !== undefined && { subject }) };
      found.set(key, { ...where, ...splitProblem(text, `read the log of "${clientId}"`) });
    }
  }
  return [...found.values()];
}

/** The problems that instances report about one subscription. */
export function findProblems({ instances = [] }: Snapshot, subscription: SubscriptionFacts): ReportedProblem[] {
  return filterByOwner(instances, subscription)
    .flatMap(({ problems = [] }) => problems)
    .filter(({ service, subject }) => service === getServiceName(subscription) && subject === subscription.subject);
}

/** A health problem is its cause, the last error if there is one, and its remedy, joined by semicolons. */
export function splitProblem(text: string, fallback: string): Pick<Observation, 'finding' | 'remedy' | 'advice'> {
  const clauses = text.split(/; |: (?=run nestjs-stan )/);
  const at = Math.max(
    1,
    clauses.findLastIndex((clause) => !clause.startsWith('or ')),
  );
  const remedy = clauses.slice(at);
  const advice = remedy.filter((clause) => !/\bnestjs-stan [a-z]|\bnats (stream|consumer) /.test(clause));
  return {
    finding: clauses.slice(0, at).join('; '),
    remedy: remedy.join('; ') || fallback,
    ...(advice.length < remedy.length && { advice: advice.join('; ').replace(/^or /, '') || fallback }),
  };
}

function isReportedElsewhere(snapshot: Snapshot, { kind, subject, text }: ReportedProblem, service: string): boolean {
  const { channels, outboxes = [], parked = [], delayed = [] } = snapshot;
  if (kind === 'stall')
    return channels.some((one) => one.subject === subject && one.subscriptions.map(getServiceName).includes(service));
  if (kind === 'outbox')
    return outboxes.some((one) => one.service === service && (one.refused > 0 || one.oldestMs > maxOutboxAgeMs));
  if (kind === 'gap') return parked.some(({ consumer }) => consumer === service);
  return delayed.some(({ error }) => text.includes(error.message));
}

/** Instances report the same problem with different figures, such as `1,200` or `3m 5s`. Quoted names keep their digits. */
const countsAndDurations = /\b\d+(?:,\d{3})*(?:[dhms](?: \d+[hms])?)?\b(?![^"\s]*")/g;
