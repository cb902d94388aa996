import { systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';

/** The reasons why work is not getting done, one sentence each. While there are any, health is `degraded`. */
export class ProblemRegistry {
  private readonly reported = new Map<ProblemKey, { readonly text: string; readonly untilMs: number }>();
  private readonly checks = new Set<ProblemCheck>();

  constructor(private readonly clock: Clock = systemClock) {}

  /**
   * Lists a problem until it is cleared, or has not been reported again for `lastsMs`. Returns true if it is new or its
   * text has changed, which is when to log it.
   */
  report(key: ProblemKey, text: string, lastsMs = Infinity): boolean {
    const isNew = this.get(key) !== text;
    this.reported.set(key, { text, untilMs: this.clock.nowMs() + lastsMs });
    return isNew;
  }

  /** Returns true if the problem was listed, which is when to log the recovery. */
  clear(key: ProblemKey): boolean {
    const wasListed = this.get(key) !== undefined;
    this.reported.delete(key);
    return wasListed;
  }

  /** The text of a reported problem, while it lasts. */
  get(key: ProblemKey): string | undefined {
    const problem = this.reported.get(key);
    if (problem === undefined) return undefined;
    if (problem.untilMs > this.clock.nowMs()) return problem.text;
    this.reported.delete(key);
    return undefined;
  }

  /**
   * Adds a check for problems that follow from current state, such as stalls; these need no timer and no clearing. It
   * runs on every `list()`, so it must be quick. Returns the function that removes it.
   */
  watch(check: ProblemCheck): () => void {
    this.checks.add(check);
    return () => void this.checks.delete(check);
  }

  list(): string[] {
    const reported = [...this.reported.keys()].flatMap((key) => this.get(key) ?? []);
    return [...reported, ...[...this.checks].flatMap((check) => check() ?? [])];
  }
}

/** Identifies a problem: a name, or the affected object. */
type ProblemKey = string | object;

type ProblemCheck = () => string | readonly string[] | undefined;

/** Work is stalled when it has waited for three ack waits while nothing that it waits for has finished. */
export function stallLimitMs(ackWaitMs: number): number {
  return ackWaitMs * 3;
}

/** Work that is waiting. Times are those of `Clock.nowMs()`. */
interface Wait {
  readonly sinceMs: number;
  /** When something that it waits for last finished. */
  readonly progressAtMs?: number | undefined;
  /** For publishing, the ack timeout. */
  readonly ackWaitMs: number;
}

/** How long the work has made no progress, if that amounts to a stall; see {@link stallLimitMs}. */
export function stalledForMs({ sinceMs, progressAtMs = sinceMs, ackWaitMs }: Wait, nowMs: number): number | undefined {
  const forMs = nowMs - Math.max(sinceMs, progressAtMs);
  return forMs >= stallLimitMs(ackWaitMs) ? forMs : undefined;
}

export interface Stall {
  /** What is stalled, with its subject: `"orders" in Orders.onOrder`. */
  readonly work: string;
  readonly forMs: number;
  /** What it waits for, naming the event. */
  readonly cause: string;
  readonly lastError?: string | undefined;
  readonly advice?: string | undefined;
}

/** Words a stall for health and the log. */
export function describeStall({ work, forMs, cause, lastError, advice }: Stall): string {
  const parts = [`${work} has been stalled for ${formatDuration(forMs)}: ${cause}`];
  if (lastError !== undefined) parts.push(`last error: ${lastError}`);
  if (advice !== undefined) parts.push(advice);
  return parts.join('; ');
}

function formatDuration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  return ms < 120_000 ? `${Math.floor(ms / 1_000)} s` : `${Math.floor(ms / 60_000)} min`;
}
