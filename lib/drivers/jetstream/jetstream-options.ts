import { handledSubjectProblem } from '../../core/options/subscription.js';
import { Expect, ExpectDurationMs, ExpectObject, ExpectWholeNumber } from '../../core/options/rules.js';

/** The server's own default. */
export const defaultDuplicateWindowMs = 120_000;

/**
 * Identifies the consumer of a subscription: which service reads which subject.
 * @publicApi
 */
export interface ConsumerIdentity {
  readonly clientId: string;
  readonly subject: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
}

/**
 * What the streams are like that the driver makes. For those that are there already see `JetStreamOptions.existing`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class JetStreamStreamOptions {
  /**
   * On how many servers each stream is kept.
   * Unit: servers; 1, 3 or 5, no more than the cluster has. With 1 a lost server is a lost stream.
   * Source: nats-server 2.15.2 server/stream.go (StreamMaxReplicas).
   * @defaultValue 1
   */
  @Expect('1, 3 or 5', (value) => value === 1 || value === 3 || value === 5)
  readonly replicas?: 1 | 3 | 5 = 1;
  /**
   * How long an event is kept. If left out: as long as there is room.
   * Unit: milliseconds, 100 to 2147483647.
   * Source: nats-server 2.15.2 server/stream.go (checkStreamCfg: at least 100 ms).
   * @defaultValue undefined
   */
  @ExpectDurationMs({ min: 100 })
  readonly maxAgeMs?: number | undefined = undefined;
  /**
   * How many events a stream keeps; the oldest are dropped first. No limit if left out.
   * Unit: count, from 1.
   * Source: nats-server 2.15.2 server/stream.go (StreamConfig.MaxMsgs).
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 1 })
  readonly maxMessages?: number | undefined = undefined;
  /**
   * How many bytes a stream takes, headers included; the oldest events are dropped first. No limit if left out.
   * Unit: bytes, from 1.
   * Source: nats-server 2.15.2 server/stream.go (StreamConfig.MaxBytes).
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 1 })
  readonly maxBytes?: number | undefined = undefined;
  /**
   * How long the server knows an event again that is sent twice since its ack was lost. Keep it above `publishTimeoutMs`.
   * Unit: milliseconds, 100 to 2147483647; no more than `maxAgeMs`.
   * Source: nats-server 2.15.2 server/stream.go (StreamDefaultDuplicatesWindow).
   * @defaultValue 120000
   */
  @ExpectDurationMs({ min: 100 })
  readonly duplicateWindowMs?: number = defaultDuplicateWindowMs;
}

/**
 * A stream that is made under a name of its own, for several subjects.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class JetStreamNamedStreamOptions extends JetStreamStreamOptions {
  /**
   * The name of the stream.
   * Limits: letters, digits, `-` and `_`.
   * Source: nats-server 2.15.2 server/stream.go (checkStreamCfg).
   */
  @Expect('letters, digits, "-" and "_"', (value) => typeof value === 'string' && /^[\w-]{1,255}$/.test(value))
  readonly name!: string;
  /**
   * What it holds: subjects, and patterns such as `orders.>`.
   * Limits: no subject may be in two streams.
   */
  @Expect('a list of subjects, which may be patterns', isSubjectList)
  readonly subjects!: readonly string[];
}

function isSubjectList(value: unknown): boolean {
  if (!Array.isArray(value) || value.length === 0) return false;
  return value.every((subject) => handledSubjectProblem(subject, true) === undefined);
}

/**
 * The options of `jetstream()`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class JetStreamOptions {
  /**
   * `create`: a subject's stream is made when it is first needed. `require`: streams are the operator's, and a subject
   * without one is refused.
   * @defaultValue 'create'
   */
  @Expect('"create" or "require"', (value) => value === 'create' || value === 'require')
  readonly streams?: 'create' | 'require' = 'create';
  /**
   * What becomes of a stream that is there already, and not as `stream` or `declare` say. `keep`: a warning tells what
   * differs, and how to apply it. `update`: limits are raised and subjects added; a limit that would be lowered deletes
   * events at once, so it is left to you, with a warning.
   * Limits: not `update` with `streams: 'require'`.
   * @defaultValue 'keep'
   */
  @Expect('"keep" or "update"', (value) => value === 'keep' || value === 'update')
  readonly existing?: 'keep' | 'update' = 'keep';
  /** What the streams are like that are made; each option left out has its default. */
  @ExpectObject()
  readonly stream?: JetStreamStreamOptions;
  /**
   * Streams for several subjects, each made when one of its subjects is first needed. Handlers by pattern need one. Give
   * the same list to services and publishers.
   * @defaultValue undefined
   */
  @Expect('a list of streams with name and subjects', (value) => Array.isArray(value))
  readonly declare?: readonly JetStreamNamedStreamOptions[];
  /**
   * The name of the stream of a subject, for one that is made.
   * Limits: letters, digits, `-` and `_`; two subjects must not get one name.
   * @defaultValue the subject, with `_<hex>_` for every character but letters, digits and `-`
   */
  @Expect('a function that returns the name of a stream', (value) => typeof value === 'function')
  readonly streamName?: (subject: string) => string;
  /**
   * `create`: a subscription makes its consumer and keeps its settings as the handler's options say. `require`: consumers
   * of durables are the operator's and stay as they are; one that is missing, or would lose events, is refused. Only
   * subscriptions without a durable name still make theirs.
   * @defaultValue 'create'
   */
  @Expect('"create" or "require"', (value) => value === 'create' || value === 'require')
  readonly consumers?: 'create' | 'require' = 'create';
  /**
   * The name of the consumer of a durable.
   * Limits: letters, digits, `-` and `_`; two subscriptions must not get one name.
   * @defaultValue made of durable name, queue group (else client id) and subject
   */
  @Expect('a function that returns the name of a consumer', (value) => typeof value === 'function')
  readonly consumerName?: (subscription: ConsumerIdentity) => string;
  /**
   * The JetStream domain to use, behind a leaf node.
   * Limits: one token of a subject.
   * Source: nats-server 2.15.2 server/opts.go (JetStreamDomain).
   * @defaultValue undefined
   */
  @Expect('one token of a subject', (value) => typeof value === 'string' && /^[^\s.*>]+$/.test(value))
  readonly domain?: string | undefined = undefined;
  /**
   * Tells the server that an event is still here while its handler runs, or while it waits for one, so that it is not
   * delivered a second time. Without it ack wait is a hard limit, as in STAN. A handler that never ends then keeps its event
   * forever.
   * Source: nats-server 2.15.2 server/consumer.go (AckProgress).
   * @defaultValue false
   */
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly extendAckWait?: boolean = false;
}

/** Complete and validated. */
export interface ResolvedJetStreamOptions {
  readonly streams: 'create' | 'require';
  readonly existing: 'keep' | 'update';
  readonly stream: StreamSettings;
  readonly declare: readonly DeclaredStream[];
  readonly streamName: (subject: string) => string;
  readonly consumers: 'create' | 'require';
  readonly consumerName: ((subscription: ConsumerIdentity) => string) | undefined;
  readonly domain: string | undefined;
  readonly extendAckWait: boolean;
}

/** What streams are like, and which options say so: the others have their defaults. */
export interface StreamSettings extends JetStreamStreamOptions {
  readonly given: readonly (keyof JetStreamStreamOptions)[];
}

export interface DeclaredStream {
  readonly name: string;
  readonly subjects: readonly string[];
  readonly settings: StreamSettings;
}
