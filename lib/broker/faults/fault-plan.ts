import type { Clock } from '../clock/clock.js';
import type { FaultPoint, FaultTarget } from './fault-point.js';

/** The active faults. With none, the overhead is one comparison per message. */
export class FaultPlan {
  /** If set, publishes are rejected with this error text. */
  storeRefusal: string | undefined;
  private rules: ActiveRule[] = [];

  get isEmpty(): boolean {
    return this.rules.length === 0;
  }

  add(rule: FaultRule): ActiveRule {
    const active: ActiveRule = { rule, hits: 0 };
    this.rules.push(active);
    return active;
  }

  remove(active: ActiveRule): void {
    this.rules = this.rules.filter((other) => other !== active);
  }

  clear(): void {
    this.rules = [];
    this.storeRefusal = undefined;
  }

  /** Applies the first matching rule, or forwards the message if none matches. */
  apply(target: FaultTarget, pass: Pass): void {
    const active = this.rules.find(({ rule }) => applies(rule, target));
    if (active === undefined) {
      pass();
      return;
    }
    active.hits += 1;
    if (active.hits >= active.rule.times) this.remove(active);
    active.rule.action(pass);
  }
}

/** Forwards one message. A fault may call it late, twice or never. */
type Pass = () => void;

type FaultAction = (pass: Pass) => void;

export interface FaultRule {
  readonly point: FaultPoint;
  readonly clientId: string | undefined;
  readonly channel: string | undefined;
  /** How many messages are affected before the rule is removed. */
  readonly times: number;
  readonly where: ((target: FaultTarget) => boolean) | undefined;
  readonly action: FaultAction;
}

export interface ActiveRule {
  readonly rule: FaultRule;
  hits: number;
}

function applies(rule: FaultRule, target: FaultTarget): boolean {
  return (
    rule.point === target.point &&
    (rule.clientId === undefined || rule.clientId === target.clientId) &&
    (rule.channel === undefined || rule.channel === target.channel) &&
    (rule.where?.(target) ?? true)
  );
}

export const strikes = {
  drop: (): FaultAction => () => undefined,
  delay:
    (clock: Clock, delayMs: number): FaultAction =>
    (pass) => {
      clock.after(delayMs, pass);
    },
  duplicate: (): FaultAction => (pass) => {
    pass();
    pass();
  },
  /** Holds back every second message until the one after it has passed. */
  reorder: (): FaultAction => {
    let held: Pass | undefined;
    return (pass) => {
      if (held === undefined) {
        held = pass;
        return;
      }
      const earlier = held;
      held = undefined;
      pass();
      earlier();
    };
  },
};
