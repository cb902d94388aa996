import type { Event, Rule } from './records.js';

/** Counts the events that each rule applies to, and how many of them were never exempt from it. */
export class Coverage {
  private readonly events = new Map<Rule, Map<Event, boolean>>();
  private readonly totals = new Map<Rule, { checked: number; all: number }>();

  /** Records that the rule applies to the event. Returns whether it is to be checked. */
  checks(rule: Rule, event: Event, isExempt = false): boolean {
    const events = this.events.get(rule) ?? new Map<Event, boolean>();
    this.events.set(rule, events.set(event, !isExempt && events.get(event) !== false));
    return !isExempt;
  }

  /** Adds the events of a day to the totals, without keeping them. */
  add(day: Coverage): void {
    for (const [rule, events] of day.events) {
      const { checked = 0, all = 0 } = this.totals.get(rule) ?? {};
      this.totals.set(rule, { checked: checked + [...events.values()].filter(Boolean).length, all: all + events.size });
    }
  }

  /** 0 if the rule has applied to no event. */
  getPercent(rule: Rule): number {
    const { checked = 0, all = 1 } = this.totals.get(rule) ?? {};
    return (100 * checked) / all;
  }

  toString(): string {
    const shares = [...this.totals].map(([rule, { all }]) => `${rule} ${this.getPercent(rule).toFixed(1)} % of ${all}`);
    return shares.sort().join(', ');
  }
}
