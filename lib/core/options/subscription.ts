import { describeValue } from '../errors/describe.js';
import { InvalidSubjectError } from '../errors/options.js';
import { InboxOptions, VersionOptions } from './exactly-once.js';
import type { ResolvedVersionOptions } from './exactly-once.js';
import {
  Expect,
  ExpectDurationMs,
  ExpectFraction,
  ExpectGiven,
  ExpectGroupOrFalse,
  ExpectOneOf,
  ExpectWholeNumber,
  ExpectWholeSecondsMs,
  isObject,
  maxAgoMs,
  maxInt32,
  maxSubjectBytes,
} from './rules.js';
import type { Resolved, ResolvedSwitches } from './rules.js';
import { isPattern, jetStreamChoice, wildcardProblem } from './subject-patterns.js';

export const legalSubjectExpected = 'a legal subject, such as "orders:dead"';

export const durableQueueNameExpected = 'a name without ":", not empty';

/** @publicApi */
export const ackModes = ['afterHandler', 'manual', 'onDelivery'] as const;

/** @publicApi */
export type AckMode = (typeof ackModes)[number];

/** @publicApi */
export const undecodablePolicies = ['deadLetter', 'leave', 'ack'] as const;

/** @publicApi */
export type UndecodablePolicy = (typeof undecodablePolicies)[number];

/**
 * Says which lane an event belongs to; `undefined` for none.
 * @publicApi
 */
export type LaneOf = (data: never) => string | undefined;

/**
 * How a failed delivery is retried in this process, as long as a quarter of its ack wait is left for the next run.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class RetryOptions {
  /**
   * How many times the handler runs for one delivery, including the first run; after that the server redelivers.
   * Unit: count, 1 to 2147483647. With a high value, a poison event occupies its slot in `concurrency` for the whole ack
   * wait.
   * STAN itself only re-sends after ack wait.
   * @defaultValue 3
   */
  @ExpectWholeNumber({ min: 1 })
  readonly attempts?: number = 3;
  /**
   * Delay before the second run.
   * Unit: milliseconds, 0 to 2147483647. A run that would begin after the ack wait is left to the server.
   * @defaultValue 200
   */
  @ExpectDurationMs({ min: 0 })
  readonly delayMs?: number = 200;
  /**
   * Factor by which the delay grows before each further run.
   * Unit: factor, 1 to 100. With 1 all delays are equal.
   * @defaultValue 2
   */
  @Expect('a number from 1 to 100', (value) => typeof value === 'number' && value >= 1 && value <= 100)
  readonly factor?: number = 2;
  /**
   * Longest delay between two runs.
   * Unit: milliseconds, `delayMs` to 2147483647; if only `delayMs` is set, and is longer than this default, it applies here
   * too. Keep it well below `ackWaitMs`.
   * @defaultValue 5000
   */
  @ExpectDurationMs({ min: 0 })
  readonly maxDelayMs?: number = 5_000;
  /**
   * Random share of each delay, so that events that failed together are not retried together.
   * Unit: fraction, 0 to 1.
   * @defaultValue 0.2
   */
  @ExpectFraction()
  readonly jitter?: number = 0.2;
  /**
   * Decides whether a failure is retried in this process; if not, the delivery is left to the server.
   * Limits: a synchronous function that does not throw.
   * @defaultValue () => true
   */
  @Expect('a function (error) => boolean', (value) => typeof value === 'function')
  readonly retryOn?: (error: unknown) => boolean = () => true;
}

/** Tokens joined by single dots; no wildcard, slash, blank, control character or lone surrogate. */
// eslint-disable-next-line no-control-regex -- control characters are what it has to find
const legalSubject = /^[^\p{Cs}\u0000-\u0020\u007f.*>/]+(?:\.[^\p{Cs}\u0000-\u0020\u007f.*>/]+)*$/u;

/**
 * Where events go when this service gives up on them.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class DeadLetterOptions {
  /**
   * The subject for the dead letters of this service. Use one per service, not one per subject: a server allows 100
   * channels by default.
   * Limits: a legal subject, different from the handler's own.
   * Source: nats-streaming-server 0.25.6 stores/limits.go (MaxChannels).
   */
  @ExpectGiven(legalSubjectExpected)
  @Expect(legalSubjectExpected, (value) => subjectProblem(value) === undefined)
  declare readonly subject: string;
}

/** What a start position has to be, completing "expected …". */
export const startAtExpected =
  'exactly one of "new", "lastReceived", "first", { sequence } from 1, { time } not in the future, ' +
  `{ agoMs } from 0 to ${maxAgoMs}`;

/**
 * How a handler is subscribed, and what happens to its deliveries. Defaults for all handlers are set on the server; each
 * handler can override them.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanSubscriptionOptions {
  /**
   * The group whose members share the events: each event goes to one of them. `false` on a handler turns off the server's
   * default.
   * Limits: not empty. Avoid `:`: the server names a durable group `durableName:queueGroup`, and a plain group with that
   * name would be the same one. Without a group every instance handles every event.
   * Source: nats-streaming-server 0.25.6 server/server.go (processSub).
   * @defaultValue false
   */
  @Expect('a name, not empty, or false', (value) => value === false || isName(value))
  readonly queueGroup?: string | false = false;
  /**
   * The name under which the server keeps the position while there is no subscriber. `false` on a handler turns off the
   * server's default.
   * Limits: not empty; no `:` together with a queue group; without a queue group, the `clientId` must stay the same.
   * Without a durable name, events published during a restart are never delivered.
   * Source: nats-streaming-server 0.25.6 server/server.go (ErrInvalidDurName, durableKey).
   * @defaultValue false
   */
  @Expect('a name, not empty, or false', (value) => value === false || isName(value))
  readonly durableName?: string | false = false;
  /**
   * Where to start: `'new'`, `'lastReceived'`, `'first'`, `{ sequence }`, `{ time }` or `{ agoMs }`.
   * Limits: exactly one; a sequence of at least 1; a time that is not in the future; a time span from 0 to 9000000000000
   * ms. The server ignores it if a durable resumes or the queue group already exists.
   * Source: nats-streaming-server 0.25.6 server/server.go (setSubStartSequence).
   * @defaultValue 'new'
   */
  @Expect(startAtExpected, isStartAt)
  readonly startAt?: StartAt = 'new';
  /**
   * When an event is acknowledged: `'afterHandler'`, once the handler's promise or observable has completed; `'manual'`, by
   * `context.ack()`; `'onDelivery'`, on arrival, so that a failure loses the event.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (setManualAckMode).
   * @defaultValue 'afterHandler'
   */
  @ExpectOneOf(ackModes)
  readonly ackMode?: AckMode = 'afterHandler';
  /**
   * Time the server waits for an ack before it delivers the event again.
   * Unit: milliseconds; whole seconds only, 1000 to 2147483000, because the protocol has int32 seconds. Keep it above your
   * slowest handler, or its events are handled twice.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (setAckWaitInSecs); nats-streaming-server 0.25.6 ErrInvalidAckWait.
   * @defaultValue 30000
   */
  @ExpectWholeSecondsMs()
  readonly ackWaitMs?: number = 30_000;
  /**
   * How many unacknowledged deliveries the server allows for this subscription.
   * Unit: count, 1 to 2147483647. With 1, events come strictly one after the other, and a failing one blocks the rest.
   * Source: nats-streaming-server 0.25.6 server/server.go (ErrInvalidMaxInflight).
   * @defaultValue 64
   */
  @ExpectWholeNumber({ min: 1 })
  readonly maxInFlight?: number = 64;
  /**
   * How many handlers of this subscription run at the same time.
   * Unit: count, 1 to `maxInFlight`: more could never run, so a larger value is refused; the server's default is lowered
   * for a handler with a smaller `maxInFlight`. Further deliveries wait in this process while their ack wait runs.
   * A resuming durable is sent all its pending events at once, whatever maxInFlight says.
   * @defaultValue maxInFlight
   */
  @ExpectWholeNumber({ min: 1 })
  readonly concurrency?: number;
  /**
   * Retries of a failed delivery in this process; `{}` turns them on with their defaults, `false` turns them off. A
   * handler's options override the server's one by one.
   * Limits: not with `ackMode: 'onDelivery'`.
   * @defaultValue false
   */
  @ExpectGroupOrFalse(RetryOptions)
  readonly retry?: RetryOptions | false = false;
  /**
   * Number of deliveries after which a failed event is given up and goes to `deadLetter`. Without a dead letter it stays
   * pending on the server, is logged at growing intervals and keeps its slot in `maxInFlight`.
   * Unit: count, 1 to 2147483647, by the server's own count, which starts over when the server restarts.
   * Limits: not with `ackMode: 'onDelivery'`. With 1, the first failure is final.
   * Source: nats-streaming-server 0.25.6, MsgProto.RedeliveryCount (not persisted).
   * @defaultValue false
   */
  @Expect(`a whole number from 1 to ${maxInt32}, or false`, isCountOrFalse)
  readonly maxDeliveries?: number | false = false;
  /**
   * Keeps an outage from producing dead letters: an event past `maxDeliveries` is given up only once three of its failures
   * were its own. A failure is not its own if it is a `RetryLaterException`, or if no other event has succeeded since its
   * previous failure and it looks like an outage: a connection error, a timeout, HTTP 429, 502, 503 or 504, or three
   * different events failing since the last success. While failed events fill `maxInFlight`, a queue group's window grows
   * up to 16 times, unless `maxInFlight` is 1.
   * @defaultValue false
   */
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly sparesOutages?: boolean = false;
  /**
   * Where an event goes after `maxDeliveries`, a `NonRetriableException`, a failed validation or undecodable bytes.
   * `false` on a handler turns off the server's default.
   * Limits: not with `ackMode: 'onDelivery'`. Without it no event is ever given up: the server redelivers it forever.
   * STAN has no dead letters.
   * @defaultValue false
   */
  @ExpectGroupOrFalse(DeadLetterOptions, 'an object such as { subject: "orders:dead" },')
  readonly deadLetter?: DeadLetterOptions | false = false;
  /**
   * What to do with bytes that the deserializer rejects: `'deadLetter'`, `'leave'` them unacked, or `'ack'` them unhandled.
   * Limits: `'deadLetter'` only together with `deadLetter`. With `'ack'` such events are lost; with `'leave'` each keeps a
   * slot in `maxInFlight` forever.
   * @defaultValue 'deadLetter' if one is set, else 'leave'
   */
  @ExpectOneOf(undecodablePolicies)
  readonly onUndecodable?: UndecodablePolicy;
  /**
   * Returns the lane of an event: events in the same lane are handled one at a time, in the order in which the server
   * stored them; lanes share `concurrency`. Called on arrival with the decoded payload, before pipes. `undefined` means no
   * lane. A failed event keeps its lane through retries and redeliveries, while the others in that lane wait. `false` on a
   * handler turns off the server's default.
   * Limits: returns 1 to 200 characters; anything else, or a throw, is an UnusableKeyError, which is not retried.
   * It orders the events of this subscription in this process: several members of a queue group need `version` as well.
   * STAN delivers in order, but sends the next event before the previous one is handled.
   * @defaultValue false
   */
  @Expect('a function (data) => string | undefined, or false', isFunctionOrFalse)
  readonly lane?: LaneOf | false = false;
  /**
   * One member of the queue group handles events at a time; another takes over when it ends. With `lane`, no event of a lane
   * begins beside or before its predecessor, in any number of instances, also if they crash.
   * Limits: needs JetStream of nats-server 2.11 or later, a durable queue group, and `lane` or `concurrency: 1`. A process
   * that stands still for longer than `ackWaitMs` may be overtaken: use `version` as well if that must not happen.
   * Source: nats-server 2.15.2 server/consumer.go (PriorityPinnedClient).
   * @defaultValue false
   */
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly singleActive?: boolean = false;
  /**
   * The version gate: each version of an entity counts once, in order, in the handler's own transaction.
   * `false` on a handler turns off the server's default.
   * Limits: needs the server's option `store` and `ackMode` `'afterHandler'`; not together with `inbox`.
   * STAN delivers at least once, and to several members in no particular order.
   * @defaultValue false
   */
  @ExpectGroupOrFalse(VersionOptions, 'an object such as { stream, key, version },')
  readonly version?: VersionOptions | false = false;
  /**
   * The inbox: each event id counts once, in any order, in the handler's own transaction. For events that carry an id but
   * no version. `false` on a handler turns off the server's default.
   * Limits: needs the server's option `store` and `ackMode` `'afterHandler'`; not together with `version`.
   * STAN delivers at least once.
   * @defaultValue false
   */
  @ExpectGroupOrFalse(InboxOptions, "an object such as { id: 'header' },")
  readonly inbox?: InboxOptions | false = false;
}

export type ResolvedRetryOptions = Resolved<RetryOptions>;

export type ResolvedSubscriptionOptions = Resolved<
  ResolvedSwitches<StanSubscriptionOptions>,
  {
    retry: ResolvedRetryOptions | undefined;
    version: ResolvedVersionOptions | undefined;
    sparesOutages: true | undefined;
    singleActive: true | undefined;
  }
>;

/**
 * Tells whether a durable name may stand beside a queue group.
 * Source: nats-streaming-server 0.25.6 server/server.go (ErrInvalidDurName).
 */
export function isDurableQueueName(name: unknown): name is string {
  return isName(name) && !name.includes(':');
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value.trim() !== '';
}

function isFunctionOrFalse(value: unknown): boolean {
  return value === false || typeof value === 'function';
}

function isCountOrFalse(value: unknown): boolean {
  return value === false || (Number.isInteger(value) && (value as number) >= 1 && (value as number) <= maxInt32);
}

/**
 * Where a subscription starts when the server has no position for it yet. Exactly one.
 * @publicApi
 */
export type StartAt =
  | 'new'
  | 'lastReceived'
  | 'first'
  | { readonly sequence: number }
  | { readonly time: Date }
  | { readonly agoMs: number };

const words: readonly unknown[] = ['new', 'lastReceived', 'first'];

export function isStartAt(value: unknown): value is StartAt {
  if (words.includes(value)) return true;
  if (!isObject(value)) return false;
  const given = Object.entries(value).filter(([, part]) => part !== undefined);
  const [name, part] = given[0] ?? [];
  return given.length === 1 && isLegalPart(name, part);
}

function isLegalPart(name: string | undefined, part: unknown): boolean {
  if (name === 'sequence') return Number.isSafeInteger(part) && (part as number) >= 1;
  if (name === 'agoMs') return Number.isSafeInteger(part) && (part as number) >= 0 && (part as number) <= maxAgoMs;
  return name === 'time' && part instanceof Date && isPast(part.getTime());
}

/** False for an invalid date, too: its time is NaN. */
function isPast(timeMs: number): boolean {
  const agoMs = Date.now() - timeMs;
  return agoMs >= 0 && agoMs <= maxAgoMs;
}

/** A frozen copy that shares nothing with the caller's object, its Date included. */
export function copyStartAt(startAt: StartAt): StartAt {
  if (typeof startAt === 'string') return startAt;
  const given = Object.entries(startAt).filter(([, part]) => part !== undefined);
  const copied = given.map(([name, part]) => [name, part instanceof Date ? new Date(part) : part] as const);
  // isStartAt has left exactly one part, under a name that it knows.
  return Object.freeze(Object.fromEntries(copied)) as unknown as StartAt;
}

/**
 * Refuses a subject that the server would not take as a channel name.
 * Source: nats-streaming-server 0.25.6 util/util.go (IsChannelNameValid); blanks would split the NATS protocol line.
 * @throws InvalidSubjectError (STAN_INVALID_SUBJECT)
 * @publicApi
 */
export function assertSubject(subject: unknown): asserts subject is string {
  const problem = subjectProblem(subject);
  if (problem === undefined) return;
  throw new InvalidSubjectError(typeof subject === 'string' ? subject : describeValue(subject), problem);
}

/** What is wrong with a subject, completing "it is illegal: …"; `undefined` for a legal one. */
export function subjectProblem(subject: unknown): string | undefined {
  if (typeof subject !== 'string') return 'it is not a string';
  // A character has at most three bytes in UTF-8 per UTF-16 unit: short subjects need not be measured.
  if (subject.length * 3 > maxSubjectBytes && Buffer.byteLength(subject) > maxSubjectBytes) {
    return `it is longer than ${maxSubjectBytes} bytes`;
  }
  return legalSubject.test(subject) ? undefined : illegalPart(subject);
}

/** The same for the subject of a handler, which may be a pattern if the broker has them. */
export function handledSubjectProblem(subject: unknown, hasPatterns: boolean): string | undefined {
  if (typeof subject !== 'string' || !isPattern(subject)) return subjectProblem(subject);
  const problem = wildcardProblem(subject) ?? subjectProblem(subject.replaceAll(/[*>]/g, 'x'));
  if (problem !== undefined || hasPatterns) return problem;
  return `NATS Streaming has no wildcards: a pattern needs ${jetStreamChoice}`;
}

function illegalPart(subject: string): string {
  if (subject === '') return 'it is empty';
  const wildcard = /[*>]/.exec(subject)?.[0];
  if (wildcard !== undefined) return `it has the wildcard "${wildcard}", which only the subject of a handler may have`;
  if (subject.includes('/')) return 'it has a "/"';
  if (/^\.|\.\.|\.$/.test(subject)) return 'it has an empty token';
  return 'it has a blank, a control character or half a surrogate pair';
}
