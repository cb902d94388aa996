import type { StanError } from '../errors/base.js';
import { systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import { formatAge } from '../util/format.js';

/** The reasons why work is not getting done. While there are any, health is `degraded`. */
export class ProblemRegistry {
  private readonly reported = new Map<ProblemKey, { readonly problem: Problem; readonly untilMs: number }>();
  private readonly checks = new Set<ProblemCheck>();

  constructor(private readonly clock: Clock = systemClock) {}

  /**
   * Lists a problem until it is cleared, or has not been reported again for `lastsMs`. Returns true if it is new or its
   * cause has changed, which is when to log it.
   */
  report(key: ProblemKey, problem: Problem, lastsMs = Infinity): boolean {
    const isNew = this.get(key)?.cause !== problem.cause;
    this.reported.set(key, { problem, untilMs: this.clock.nowMs() + lastsMs });
    return isNew;
  }

  /** Returns true if the problem was listed, which is when to log the recovery. */
  clear(key: ProblemKey): boolean {
    const wasListed = this.get(key) !== undefined;
    this.reported.delete(key);
    return wasListed;
  }

  /** A reported problem, while it lasts. */
  get(key: ProblemKey): Problem | undefined {
    const entry = this.reported.get(key);
    if (entry === undefined) return undefined;
    if (entry.untilMs > this.clock.nowMs()) return entry.problem;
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

  list(): Problem[] {
    const reported = [...this.reported.keys()].flatMap((key) => this.get(key) ?? []);
    return [...reported, ...[...this.checks].flatMap((check) => check() ?? [])];
  }
}

/** Identifies a problem: a name, or the affected object. */
type ProblemKey = string | object;

type ProblemCheck = () => Problem | readonly Problem[] | undefined;

/** One reason why work is not getting done. The log prints it with {@link describeProblem}. */
export interface Problem {
  readonly kind: ProblemKind;
  /** Set if it concerns only one subject, or the pattern of one handler. It becomes a label of a metric. */
  readonly subject?: string | undefined;
  readonly service?: string | undefined;
  /** `Class.method`, if it concerns only one handler. */
  readonly handler?: string | undefined;
  /** The event on which a handler has stalled. */
  readonly sequence?: number | undefined;
  /** How many events were lost. */
  readonly count?: number | undefined;
  /** What is wrong. It must make sense without the fields above. */
  readonly cause: string;
  /** What to do, without a command: the dashboard shows it next to a button. */
  readonly remedy?: string | undefined;
  /** Carries out the last step of the remedy, and is printed after it: "REMEDY with COMMAND". */
  readonly command?: string | undefined;
  /**
   * Lets health show the cause, the remedy and the command. Set it only if they consist of this package's words and of
   * names from the app's code: no error text, key or payload.
   */
  readonly isPublic?: true;
}

/** Alert rules rely on these names. docs/operations/troubleshooting.md explains each. */
export const problemKinds = [
  'connection',
  'permission',
  'setup',
  'startup',
  'stream',
  'delayed-events',
  'dead-letters',
  'stall',
  'store',
  'missing-version',
  'rate-limiter',
  'backlog',
  'schedule',
  'outbox',
  'lost-events',
  'paused',
] as const;

export type ProblemKind = (typeof problemKinds)[number];

/** What a problem is about. */
export type ProblemScope = Pick<Problem, 'kind' | 'subject' | 'service' | 'handler'>;

/** The line for health, which is served without a login: `stall in Orders.charge on "order:placed"`. */
export function summarizeProblem(problem: Omit<Problem, 'kind'> & { readonly kind: string }): string {
  const { kind, handler, subject, isPublic } = problem;
  if (isPublic) return `${kind}: ${describeProblem(problem)}`;
  return `${kind}${handler === undefined ? '' : ` in ${handler}`}${subject === undefined ? '' : ` on "${subject}"`}`;
}

/** The sentence for the log and `problems()`. */
export function describeProblem(problem: Omit<Problem, 'kind'>): string {
  const remedy = describeRemedy(problem);
  return remedy === undefined ? problem.cause : `${problem.cause}; ${remedy}`;
}

export function describeRemedy({ remedy, command }: Pick<Problem, 'remedy' | 'command'>): string | undefined {
  return remedy === undefined || command === undefined ? remedy : `${remedy} with ${command}`;
}

/** The problem whose sentence is the message of an error. */
export function toProblem(scope: ProblemScope, { message, advice }: StanError): Problem {
  const suffix = `; ${advice ?? ''}`;
  if (advice === undefined || !message.endsWith(suffix)) return { ...scope, cause: message };
  return { ...scope, cause: message.slice(0, -suffix.length), remedy: advice };
}

/** A server and its client have the same problem while the broker is down. */
export function withoutDuplicates(problems: readonly Problem[]): Problem[] {
  return [...new Map(problems.map((problem) => [describeProblem(problem), problem])).values()];
}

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

export interface Stall extends Pick<Problem, 'remedy' | 'command'> {
  /** What is stalled, with its subject: `"orders" in Orders.onOrder`. */
  readonly work: string;
  readonly forMs: number;
  /** What it waits for, naming the event. */
  readonly cause: string;
  readonly lastError?: string | undefined;
}

/** The dashboard redacts what follows it in the cause of a stall. */
export const lastErrorLabel = '; last error: ';

export function toStallProblem(scope: Omit<Problem, 'kind' | 'cause'>, stall: Stall): Problem {
  const { work, forMs, lastError, remedy, command } = stall;
  const error = lastError === undefined ? '' : lastErrorLabel + lastError;
  const cause = `${work} has been stalled for ${formatAge(forMs)}: ${stall.cause}${error}`;
  return { ...scope, kind: 'stall', cause, remedy, command };
}
