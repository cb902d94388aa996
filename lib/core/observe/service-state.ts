import type { Problem } from '../reports/problems.js';

/** What the gauges of Prometheus and OpenTelemetry read from a server or a client at each collection. */
export interface ServiceState {
  readonly problems: readonly Problem[];
  readonly handlers: readonly HandlerState[];
}

export interface StateSource {
  /** Must be quick, and not throw. */
  readState(): ServiceState;
}

export interface HandlerState {
  readonly subject: string;
  readonly handler: string;
  /** The events that this instance has deferred, and that are not due yet. */
  readonly backoffCount: number;
  /** Set for a `@StanCron` handler. */
  readonly job: JobState | undefined;
}

/** What this instance has seen of a job since it started. Times are milliseconds since 1970, or 0 for none. */
export interface JobState {
  readonly lastSuccessAtMs: number;
  /** The last due time at which the job was not paused. */
  readonly lastDueAtMs: number;
  /** The due times that `noOverlap` has skipped. */
  readonly skippedCount: number;
}
