import type { ReportedProblem } from '../../core/instances/reported-problem.js';
import { covers } from '../../core/options/subject-patterns.js';
import { maxOutboxAgeMs } from '../../core/outbox/outbox-monitor.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { describeRemedy } from '../../core/reports/problems.js';
import { filterByOwner } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

/**
 * Each health problem of a running instance, unless another rule reports it in more detail. For each service, kind and
 * subject, one instance stands for all, since their problems differ in counts and times.
 */
export function checkHealth(snapshot: Snapshot): Observation[] {
  const reporters = new Map<string, object>();
  return (snapshot.instances ?? []).flatMap((instance) => {
    const { services, clientId = 'the instance', problems = [] } = instance;
    return problems.flatMap((problem) => {
      const { kind, service = services[0] ?? clientId, subject } = problem;
      const key = JSON.stringify([service, kind, subject]);
      if ((reporters.get(key) ?? instance) !== instance || isReportedElsewhere(snapshot, problem, service)) return [];
      reporters.set(key, instance);
      const where = { service, ...(subject !== undefined && { subject }) };
      return { ...where, ...toFinding(problem, `read the log of "${clientId}"`) };
    });
  });
}

/** The problems that instances report about one subscription. */
export function findProblems(
  { instances = [] }: Pick<Snapshot, 'instances'>,
  subscription: SubscriptionDetails,
): ReportedProblem[] {
  return filterByOwner(instances, subscription)
    .flatMap(({ problems = [] }) => problems)
    .filter(({ service, subject }) => service === getServiceName(subscription) && subject === subscription.subject);
}

/**
 * A lower bound of the events that a subscription has lost. The broker shows a loss only until the service reads past it,
 * and several instances report the same one.
 */
export function countLost(snapshot: Pick<Snapshot, 'instances'>, subscription: SubscriptionDetails): number {
  const reported = findProblems(snapshot, subscription).map(({ kind, count = 0 }) =>
    kind === 'lost-events' ? count : 0,
  );
  return Math.max(subscription.lost, ...reported);
}

/** The rule `stalled` covers these, but not the stall of a batch or a consumer. */
export function isHandlerStall({ kind, sequence }: ReportedProblem): boolean {
  return kind === 'stall' && sequence !== undefined;
}

export function toFinding(
  problem: ReportedProblem,
  defaultRemedy: string,
): Pick<Observation, 'finding' | 'remedy' | 'advice'> {
  const { cause, remedy = defaultRemedy, command } = problem;
  return {
    finding: cause,
    remedy: describeRemedy(problem) ?? remedy,
    ...(command !== undefined && { advice: remedy }),
  };
}

function isReportedElsewhere(snapshot: Snapshot, problem: ReportedProblem, service: string): boolean {
  const { channels, outboxes = [], parked = [], delayed = [] } = snapshot;
  const { kind, subject = '' } = problem;
  if (isHandlerStall(problem) || kind === 'lost-events')
    return channels.some((one) => one.subject === subject && one.subscriptions.map(getServiceName).includes(service));
  if (kind === 'outbox')
    return outboxes.some((one) => one.service === service && (one.refused > 0 || one.oldestMs > maxOutboxAgeMs));
  if (kind === 'missing-version') return parked.some(({ consumer }) => consumer === service);
  return (
    kind === 'delayed-events' &&
    delayed.some((one) => one.kind === 'undelivered' && covers(subject, one.subject ?? subject))
  );
}
