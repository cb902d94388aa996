import type { HandlerState, StateSource } from '../core/observe/service-state.js';
import { withoutDuplicates } from '../core/reports/problems.js';
import { BoundedSubjects } from './bounded-subjects.js';

/** Turns the state of servers and clients into series, with the same labels for Prometheus and OpenTelemetry. */
export class StateSeries {
  private readonly subjects = new BoundedSubjects();
  private readonly seenProblems = new Map<string, Labels>();

  constructor(private readonly sources: Iterable<StateSource>) {}

  read(): Record<StateMetric, Series[]> {
    const states = [...this.sources].map((source) => source.readState());
    const handlers = states.flatMap((state) => state.handlers);
    const problems = withoutDuplicates(states.flatMap((state) => state.problems)).map(({ kind, subject }) => ({
      labels: { kind, subject: subject === undefined ? '' : this.subjects.toLabel(subject) },
      value: 1,
    }));
    for (const { labels } of problems) this.seenProblems.set(JSON.stringify(labels), labels);
    // OpenTelemetry's SDK keeps exporting the last value of a series that is no longer observed.
    const ended = [...this.seenProblems.values()].map((labels) => ({ labels, value: 0 }));
    const perHandler = (getValue: (state: HandlerState) => number | undefined): Series[] =>
      handlers.flatMap((state) => {
        const value = getValue(state);
        return value === undefined ? [] : { labels: { subject: state.subject, handler: state.handler }, value };
      });
    return {
      problems: merge([...ended, ...problems], add),
      backoff: merge(
        perHandler(({ backoffCount }) => backoffCount),
        add,
      ),
      lastSuccess: merge(
        perHandler(({ job }) => toSeconds(job?.lastSuccessAtMs)),
        Math.max,
      ),
      lastDue: merge(
        perHandler(({ job }) => toSeconds(job?.lastDueAtMs)),
        Math.max,
      ),
      skippedRuns: merge(
        perHandler(({ job }) => job?.skippedCount),
        Math.max,
      ),
    };
  }
}

export const stateDescriptions = {
  problems: 'Problems that make health degraded, by kind',
  backoff: 'Events that this instance has deferred, and that wait for their next attempt',
  lastSuccess: 'When the job last succeeded in this instance; 0 if it has not',
  lastDue: 'The last due time of the job while this instance ran and was not paused; 0 if there was none',
  skippedRuns: 'Due times that noOverlap has skipped',
} as const;

export type StateMetric = keyof typeof stateDescriptions;

type Labels = Readonly<Record<string, string>>;

interface Series {
  readonly labels: Labels;
  readonly value: number;
}

/** Combines the series with equal labels, as those of one handler on two servers. */
function merge(series: readonly Series[], combine: (one: number, other: number) => number): Series[] {
  const merged = new Map<string, Series>();
  for (const { labels, value } of series) {
    const key = JSON.stringify(labels);
    merged.set(key, { labels, value: combine(merged.get(key)?.value ?? 0, value) });
  }
  return [...merged.values()];
}

function toSeconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1_000;
}

function add(one: number, other: number): number {
  return one + other;
}
