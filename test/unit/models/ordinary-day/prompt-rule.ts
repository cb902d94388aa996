import type { Coverage } from './coverage.js';
import type { Plan } from './plan.js';
import type { Event, Rule, Run } from './records.js';

/** How many ack waits a handler has to catch up. */
const recoveryAckWaits = 4;

/** The rule `prompt`. It applies to the events of a `steady` episode, whose pace must leave the handler spare capacity. */
export class PromptRule {
  private readonly steady = new Set<Event>();
  private episodeCount = 0;
  private calmSinceMs = Date.now();

  constructor(
    private readonly plan: Plan,
    private readonly serverAckWaitMs: number,
    private readonly coverage: Coverage,
    private readonly violate: (rule: Rule, text: string) => void,
  ) {}

  emitted(event: Event): void {
    this.steady.add(event);
  }

  /** Suspends the rule during any other episode. */
  async suspendDuring(episode: Promise<void>): Promise<void> {
    this.episodeCount += 1;
    await episode;
    this.episodeCount -= 1;
    this.disturbed(Date.now());
  }

  disturbed(untilMs: number): void {
    this.calmSinceMs = Math.max(this.calmSinceMs, untilMs);
  }

  ended({ event, startMs }: Run, hasFailed: boolean): void {
    if (hasFailed || !this.steady.has(event) || Date.now() - startMs > this.plan.runMs) this.disturbed(Date.now());
  }

  check({ event, instance, startMs }: Run): void {
    if (!this.steady.has(event)) return;
    const calmMs = this.episodeCount > 0 ? 0 : event.emittedAtMs - this.calmSinceMs;
    if (!this.coverage.checks('prompt', event, calmMs < this.serverAckWaitMs * recoveryAckWaits)) return;
    const lateMs = startMs - event.emittedAtMs;
    if (lateMs > this.serverAckWaitMs / 4)
      this.violate('prompt', `${instance.name} starts ${event.id} after ${lateMs} ms, ${calmMs} ms into the calm`);
  }
}
