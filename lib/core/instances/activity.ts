import { hasTypes, toFields } from './reply-fields.js';

/** What an instance is doing. The dashboard asks for it on each refresh, so it is kept apart from the larger report. */
export interface InstanceActivity {
  readonly runId: string;
  readonly clientId: string;
  readonly uptimeMs: number;
  readonly handlers: readonly HandlerActivity[];
}

export interface HandlerActivity {
  readonly service: string;
  readonly subject: string;
  /** The runs that have succeeded and failed since the instance started. */
  readonly handled: number;
  readonly failed: number;
  /** Longest first; omitted if there are none. */
  readonly runs?: readonly LongRun[] | undefined;
}

/** A run that has taken at least `longRunMs`. */
export interface LongRun {
  readonly subject: string;
  readonly sequence: number;
  readonly handler: string;
  readonly forMs: number;
  readonly key?: string | undefined;
  /** Whether `dead-letters add` can end it, or has been asked to. */
  readonly canCancel: boolean;
  readonly cancelledBy?: string | undefined;
}

/** A shorter run would be over before anybody sees it. */
export const longRunMs = 3_000;

export function isInstanceActivity(value: unknown): value is InstanceActivity {
  const { runId, clientId, uptimeMs, handlers } = toFields(value);
  return hasTypes([runId, clientId], [uptimeMs]) && Array.isArray(handlers) && handlers.every(isHandlerActivity);
}

function isHandlerActivity(value: unknown): boolean {
  const { service, subject, handled, failed, runs = [] } = toFields(value);
  return hasTypes([service, subject], [handled, failed]) && Array.isArray(runs) && runs.every(isLongRun);
}

function isLongRun(value: unknown): boolean {
  const { subject, handler, key = '', cancelledBy = '', sequence, forMs } = toFields(value);
  return hasTypes([subject, handler, key, cancelledBy], [sequence, forMs]) && Math.abs(forMs as number) < maxRunMs;
}

/** Keeps the start of a run a valid date. */
const maxRunMs = 1e12;
