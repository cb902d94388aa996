export const ruleNames = ['ack', 'outbox', 'publish', 'due'] as const;
export type Rule = (typeof ruleNames)[number];

export const cronIntervalMs = 10_000;
/** The job polls every second, and on STAN its first run waits twice for a second to find its channel empty. */
const cronAttemptMs = 3_500;

/** Compares what the broker stores and acks with what the database commits. `bad-days.spec.ts` states the rules. */
export class Rules {
  /** The first violation of each rule. */
  readonly violations: Partial<Record<Rule, string>> = {};
  /** The events that each rule applies to, and how many of them were not exempt from any part of it. */
  readonly counts = createCounts();
  readonly timeline: string[] = [];
  private readonly events = new Map<string, Event>();
  private readonly bySequence = new Map<string, Event>();
  private readonly lastInOrder = new Map<string, Event>();
  private readonly lastVersions = new Map<string, number>();
  private readonly originMs = Date.now();
  private blockedUntilMs = 0;
  private disturbedUntilMs = 0;
  private availableSinceMs = Date.now();

  constructor(private readonly isJetStream: boolean) {}

  record(text: string): void {
    this.timeline.push(`${Date.now() - this.originMs} ${text}`);
  }

  /** Call it before `emitAsync()`. */
  emitting(subject: string, id: string, delayMs = 0): void {
    const event = Object.assign(this.get(id), { rule: 'publish', dueAtMs: Date.now() + delayMs });
    if (delayMs === 0) this.enqueue(event, `subject ${subject}`);
  }

  confirmed(id: string, attempts: number, isDelayed: boolean): void {
    const event = Object.assign(this.get(id), { isPromised: true, attempts });
    if (event.copies === 0 && !isDelayed) this.violate('publish', `${id} is confirmed, but not stored`);
  }

  /** Call it before `StanOutbox.add()`. */
  adding(id: string, delayMs = 0): void {
    Object.assign(this.get(id), { rule: 'outbox', dueAtMs: Date.now() + delayMs });
  }

  committed(id: string, key?: string): void {
    this.record(`${id} is committed to the outbox`);
    const event = this.get(id);
    event.isPromised = true;
    if (key !== undefined) this.enqueue(event, `key ${key}`);
  }

  cancelled(id: string): void {
    this.get(id).isPromised = false;
    if (this.get(id).copies > 0) this.violate('outbox', `${id} is cancelled, but was published`);
  }

  stored(subject: string, sequence: number, { id, effect = id }: Work, isHandled: boolean): void {
    this.record(`${id} is stored as ${subject} ${sequence}`);
    const event = this.get(id);
    const { rule, previous } = event;
    event.copies += 1;
    if (isHandled) this.bySequence.set(`${subject} ${sequence}`, this.get(effect));
    if (Date.now() < event.dueAtMs) this.violate('due', `${id} is stored ${event.dueAtMs - Date.now()} ms early`);
    event.storedAtMs ??= Date.now();
    const mayRepeat = !this.isJetStream && event.storedAtMs <= this.disturbedUntilMs;
    if (event.copies > 1 && !mayRepeat) this.violate('publish', `${id} is stored twice`);
    if (rule === 'outbox' && !event.isPromised) this.violate(rule, `${id} is published, but not committed`);
    if (previous?.copies === 0) previous.overtakenBy = id;
  }

  /** @param isOnce - whether an inbox or a version guards the effect */
  applied({ id, effect = id, key, version }: Work, isOnce: boolean): void {
    this.record(`${effect} takes effect`);
    const event = this.get(effect);
    if (event.isApplied && isOnce) this.violate('ack', `${effect} takes effect twice`);
    event.isApplied = true;
    if (key === undefined || version === undefined) return;
    if (version !== (this.lastVersions.get(key) ?? -1) + 1) this.violate('ack', `${effect} has skipped a version`);
    this.lastVersions.set(key, version);
  }

  parked(subject: string, sequence: number): void {
    this.record(`${subject} ${sequence} is parked`);
    this.bySequence.get(`${subject} ${sequence}`)!.isParked = true;
  }

  deadLettered(subject: string, sequence: number, { id, effect = id }: Work): void {
    this.record(`${effect} is a dead letter`);
    const event = this.get(effect);
    event.isDeadLetter = true;
    if (event !== this.bySequence.get(`${subject} ${sequence}`))
      this.violate('ack', `${effect} has a wrong dead letter`);
  }

  acked(subject: string, sequence: number): void {
    const event = this.bySequence.get(`${subject} ${sequence}`);
    if (event === undefined) return;
    this.record(`${event.id} is acked`);
    event.isAcked = true;
    if (!isDone(event) && !event.isParked)
      this.violate('ack', `${event.id} is acked without an effect or a dead letter`);
  }

  /** The broker or the database is unavailable for this long. */
  blocked(ms: number): void {
    this.blockedUntilMs = Math.max(this.blockedUntilMs, Date.now() + ms);
  }

  /** For this long, a publisher may miss the broker's ack, or fail to record it. */
  disturbed(ms: number): void {
    this.disturbedUntilMs = Math.max(this.disturbedUntilMs, Date.now() + ms);
  }

  /** A job makes up only its latest due time, so a due time is owed once the service has had the time to publish it. */
  checkSchedule(hasConnectedInstance: boolean): void {
    const nowMs = Date.now();
    if (!hasConnectedInstance || nowMs < this.blockedUntilMs) this.availableSinceMs = Infinity;
    else this.availableSinceMs = Math.min(this.availableSinceMs, nowMs);
    const dueAtMs = nowMs - (nowMs % cronIntervalMs);
    if (dueAtMs <= this.originMs) return;
    const event = this.get(new Date(dueAtMs).toISOString());
    event.isPromised ||= nowMs - Math.max(dueAtMs, this.availableSinceMs) >= cronAttemptMs;
  }

  isSettled(): boolean {
    return (
      this.listUnstored().length === 0 && [...this.bySequence.values()].every((each) => isDone(each) && each.isAcked)
    );
  }

  checkEnd(): void {
    for (const { id, rule } of this.listUnstored()) this.violate(rule, `${id} is never stored`);
    for (const event of new Set(this.bySequence.values())) {
      if (!isDone(event)) this.violate('ack', `${event.id} has no effect and no dead letter`);
      this.count('ack', event.isAcked);
    }
    for (const { id, rule, copies, attempts = Infinity, isPromised, overtakenBy } of this.events.values()) {
      if (isPromised && overtakenBy !== undefined) this.violate(rule, `${overtakenBy} has overtaken ${id}`);
      if (copies > attempts) this.violate('publish', `${id} is stored ${copies} times after ${attempts} attempts`);
      this.count(rule, isPromised || rule === 'outbox');
    }
  }

  private enqueue(event: Event, queue: string): void {
    event.previous = this.lastInOrder.get(queue);
    this.lastInOrder.set(queue, event);
  }

  private listUnstored(): Event[] {
    return [...this.events.values()].filter(({ isPromised, copies }) => isPromised && copies === 0);
  }

  /** An id that no publisher has announced is a due time of the job. */
  private get(id: string): Event {
    const event = this.events.get(id) ?? {
      id,
      rule: 'due',
      dueAtMs: Date.parse(id),
      copies: 0,
      isPromised: false,
      isApplied: false,
      isParked: false,
      isDeadLetter: false,
      isAcked: false,
    };
    this.events.set(id, event);
    return event;
  }

  private count(rule: Rule, isChecked: boolean): void {
    this.counts[rule].all += 1;
    if (isChecked) this.counts[rule].checked += 1;
  }

  private violate(rule: Rule, text: string): void {
    this.record(`VIOLATION: ${text}`);
    this.violations[rule] ??= `at ${Date.now() - this.originMs} ms: ${text}`;
  }
}

export function createCounts(): Record<Rule, { all: number; checked: number }> {
  const zero = () => ({ all: 0, checked: 0 });
  return { ack: zero(), outbox: zero(), publish: zero(), due: zero() };
}

/** The payload of an event. */
export interface Work {
  readonly id: string;
  /** The id of the original, if the app has published the same work twice. */
  readonly effect?: string;
  readonly key?: string;
  readonly version?: number;
  /** `flaky` fails twice, `bad` always, and `invalid` with an error that is not retried. */
  readonly flaw?: 'none' | 'flaky' | 'bad' | 'invalid';
}

interface Event {
  readonly id: string;
  /** The rule of its publisher. */
  readonly rule: Exclude<Rule, 'ack'>;
  readonly dueAtMs: number;
  readonly attempts?: number;
  /** The event that must be stored before it. */
  previous?: Event;
  overtakenBy?: string;
  copies: number;
  storedAtMs?: number;
  /** Whether it must be stored: it is confirmed, committed or due. */
  isPromised: boolean;
  isApplied: boolean;
  isParked: boolean;
  isDeadLetter: boolean;
  isAcked: boolean;
}

const isDone = (event: Event): boolean => event.isApplied || event.isDeadLetter;
