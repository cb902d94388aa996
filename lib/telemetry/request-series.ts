import { requestOutcomes } from '../core/observe/metrics-hooks.js';
import type { RequestListener, RequestOutcome } from '../core/observe/metrics-hooks.js';
import { BoundedSubjects } from './bounded-subjects.js';

/** Records requests, with the same labels for Prometheus and OpenTelemetry. */
export function countRequests(
  counter: { add(value: number, labels: RequestLabels & { readonly outcome: RequestOutcome }): void },
  histogram: { record(seconds: number, labels: RequestLabels): void },
): RequestListener {
  const subjects = new BoundedSubjects();
  const seen = { client: new Set<string>(), server: new Set<string>() };
  return ({ role, subject: given, outcome, tookMs }) => {
    const subject = role === 'client' ? subjects.toLabel(given) : given;
    if (!seen[role].has(subject)) {
      seen[role].add(subject);
      // Initializes the series to 0, so that `increase()` shows a subject's first failure.
      for (const each of role === 'client' ? requestOutcomes : serverOutcomes)
        counter.add(0, { role, subject, outcome: each });
    }
    counter.add(1, { role, subject, outcome });
    histogram.record(tookMs / 1_000, { role, subject });
  };
}

export const requestDescriptions = {
  count: 'Requests by outcome, as a client or as a server',
  duration: 'Time from sending or receiving a request to its last reply',
} as const;

type RequestLabels = Readonly<Record<'role' | 'subject', string>>;

const serverOutcomes: readonly RequestOutcome[] = ['succeeded', 'rejected', 'failed'];
