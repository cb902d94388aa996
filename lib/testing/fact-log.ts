import { clearTimeout, performance, setTimeout } from '../broker/base/real-timers.js';
import { covers } from '../core/options/subject-patterns.js';
import type { FactKind, FactPredicate, HarnessFact } from './harness-fact.js';
import { describeFact, renderTimeline } from './timeline.js';
import type { TimelineEntry } from './timeline.js';

/** Jest and Vitest time out after 5 s without showing what the test was waiting for. */
const earlyWarningMs = 4_000;

/** The ordered log of a harness's facts, and the callers waiting for new ones. */
export class FactLog {
  private readonly facts: HarnessFact[] = [];
  private readonly entries: TimelineEntry[] = [];
  private readonly watchers = new Set<() => void>();
  private readonly startedAt = performance.now();
  /** The sum of the calls to `advance()`, including the current one. */
  clockMs = 0;

  /** @param listSetupProblems - mistakes in the apps, which a test would otherwise miss, since their log is off */
  constructor(
    private readonly clock: { readonly advancedMs: number },
    private readonly listSetupProblems: () => readonly string[] = () => [],
  ) {}

  add(fact: Omit<HarnessFact, keyof FactTimes>): void {
    const complete = { ...fact, ...this.now() };
    this.facts.push(complete);
    this.entries.push({ ...this.now(), text: describeFact(complete) });
    for (const watcher of this.watchers) watcher();
  }

  /** Adds a line to the timeline that is not a fact. */
  remark(text: string): void {
    this.entries.push({ ...this.now(), text });
  }

  /** The facts of one subject, or of all subjects that match a pattern. */
  all(kind: FactKind, subject: string): HarnessFact[] {
    return this.facts.filter((fact) => fact.kind === kind && covers(subject, fact.subject));
  }

  get timeline(): string {
    const problems = this.listSetupProblems().map((text) => ({ ...this.now(), text }));
    return renderTimeline([...this.entries, ...problems]);
  }

  /** Resolves with the fact that satisfies the expectation, whether it is already in the log or is added later. */
  async expect(expectation: Expectation): Promise<HarnessFact> {
    const timers: NodeJS.Timeout[] = [];
    let watcher: (() => void) | undefined;
    try {
      return await new Promise((resolve, reject) => {
        watcher = () => {
          try {
            const found = this.find(expectation);
            if (found !== undefined) resolve(found);
          } catch (error) {
            // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- whatever the user's predicate threw
            reject(error);
          }
        };
        timers.push(setTimeout(() => reject(this.missing(expectation)), expectation.timeoutMs));
        if (expectation.timeoutMs > earlyWarningMs) {
          const early = { ...expectation, timeoutMs: earlyWarningMs };
          // eslint-disable-next-line no-console -- test runners show it with the test that printed it
          timers.push(setTimeout(() => console.warn(this.missing(early).message), earlyWarningMs));
        }
        this.watchers.add(watcher);
        watcher();
      });
    } finally {
      for (const timer of timers) clearTimeout(timer);
      if (watcher !== undefined) this.watchers.delete(watcher);
    }
  }

  private find({ kind, subject, predicate, times }: Expectation): HarnessFact | undefined {
    const fitting = this.all(kind, subject).filter((fact) => predicate?.(fact.data as never, fact as never) ?? true);
    return fitting[times - 1];
  }

  private missing(expectation: Expectation): FactMissingError {
    const { kind, subject, predicate, times, timeoutMs } = expectation;
    const seen = this.all(kind, subject).length;
    const which = predicate === undefined ? '' : ' matching the predicate';
    const often = times === 1 ? '' : ` (${times} times)`;
    const others = seen === 0 ? 'none so far' : `${seen} so far, matching or not`;
    const text = `"${kind}" on "${subject}"${which}${often}`;
    return new FactMissingError(`${text} (${others})`, timeoutMs, this.timeline);
  }

  private now(): FactTimes {
    return { atMs: performance.now() - this.startedAt, clockMs: this.clockMs, virtualMs: this.clock.advancedMs };
  }
}

type FactTimes = Pick<HarnessFact, 'atMs' | 'clockMs' | 'virtualMs'>;

/** An expectation with its defaults applied. */
export interface Expectation {
  readonly kind: FactKind;
  readonly subject: string;
  readonly predicate: FactPredicate<never> | undefined;
  readonly times: number;
  readonly timeoutMs: number;
}

/**
 * A fact that a test waited for did not occur. The message ends with the timeline. It is a failed test expectation, so
 * it does not extend `StanError`.
 * @publicApi
 */
export class FactMissingError extends Error {
  override readonly name = 'FactMissingError';

  constructor(
    /** A description of the expected fact. */
    readonly expectation: string,
    readonly timeoutMs: number,
    /** What happened instead, one line per entry. */
    readonly timeline: string,
  ) {
    super(`${expectation} did not happen within ${timeoutMs} ms. What happened:\n${timeline}`);
  }
}
