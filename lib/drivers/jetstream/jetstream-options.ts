import { maxInt64DurationMs } from '../../core/options/bounds.js';
import { Expect, ExpectDurationMs, ExpectObject, ExpectWholeNumber } from '../../core/options/rules.js';
import { handledSubjectProblem } from '../../core/options/subscription.js';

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
 * The settings of the streams that the driver creates. For existing streams, see `JetStreamOptions.existing`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class JetStreamStreamOptions {
  /**
   * The number of servers that store each new stream. If omitted in `stream`, the package's own streams get fewer when
   * the cluster has no room for three.
   * Unit: servers; 1, 3 or 5, at most the size of the cluster. With 1, losing the server loses the stream.
   * Source: nats-server 2.15.2 server/stream.go (StreamMaxReplicas).
   * @defaultValue 3 in a cluster, otherwise 1
   */
  @Expect('1, 3 or 5', (value) => value === 1 || value === 3 || value === 5)
  readonly replicas?: 1 | 3 | 5 | undefined = undefined;
  /**
   * How long an event is kept. No limit if omitted. In `stream`, it does not apply to the package's own streams, such
   * as those for dead letters and delayed events.
   * Unit: milliseconds, 100 to 9000000000000 (285 years).
   * Source: nats-server 2.15.2 server/stream.go (checkStreamCfg: at least 100 ms).
   * @defaultValue undefined
   */
  @ExpectDurationMs({ min: 100, max: maxInt64DurationMs })
  readonly maxAgeMs?: number | undefined = undefined;
  /**
   * The maximum number of events in a stream; the oldest are dropped first. No limit if omitted. In `stream`, it does not
   * apply to the package's own streams.
   * Unit: count, from 1.
   * Source: nats-server 2.15.2 server/stream.go (StreamConfig.MaxMsgs).
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 1, max: Number.MAX_SAFE_INTEGER })
  readonly maxMessages?: number | undefined = undefined;
  /**
   * The maximum size of a stream, including headers; the oldest events are dropped first, but never a dead letter.
   * No limit if omitted.
   * Unit: bytes, from 1.
   * Source: nats-server 2.15.2 server/stream.go (StreamConfig.MaxBytes).
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 1, max: Number.MAX_SAFE_INTEGER })
  readonly maxBytes?: number | undefined = undefined;
  /**
   * The duplicate window: how long the server recognizes an event that is resent after a lost ack. Keep it above
   * `publishTimeoutMs`.
   * Unit: milliseconds, 100 to 9000000000000 (285 years); at most `maxAgeMs`.
   * Source: nats-server 2.15.2 server/stream.go (StreamDefaultDuplicatesWindow).
   * @defaultValue 120000
   */
  @ExpectDurationMs({ min: 100, max: maxInt64DurationMs })
  readonly duplicateWindowMs?: number = defaultDuplicateWindowMs;
}

/**
 * A named stream for several subjects.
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
   * The stream's subjects, which may be patterns such as `orders.>`.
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
   * `create`: a subject's stream is created when it is first needed. `require`: the operator manages the streams, and a
   * subject without one is rejected.
   * @defaultValue 'create'
   */
  @Expect('"create" or "require"', (value) => value === 'create' || value === 'require')
  readonly streams?: 'create' | 'require' = 'create';
  /**
   * What to do if an existing stream differs from `stream` or `declare`. `keep`: log a warning with the differences and
   * how to apply them. `update`: raise limits and add subjects. Lowering a limit deletes events immediately, so that
   * only logs the warning. With either value, a limited dead-letter stream gets `discard: new`.
   * Limits: not `update` with `streams: 'require'`.
   * @defaultValue 'keep'
   */
  @Expect('"keep" or "update"', (value) => value === 'keep' || value === 'update')
  readonly existing?: 'keep' | 'update' = 'keep';
  /** The settings of the streams that the driver creates; omitted options have their defaults. */
  @ExpectObject()
  readonly stream?: JetStreamStreamOptions;
  /**
   * Streams for several subjects, each created when one of its subjects is first needed. Wildcard handlers need one,
   * and so do subjects that contain an id. Give services and publishers the same list.
   * @defaultValue undefined
   */
  @Expect('a list of streams with name and subjects', (value) => Array.isArray(value))
  readonly declare?: readonly JetStreamNamedStreamOptions[];
  /**
   * Names the stream that is created for a subject.
   * Limits: letters, digits, `-` and `_`; two subjects must not get the same name.
   * @defaultValue the subject, with `_<hex>_` for every character but letters, digits and `-`
   */
  @Expect('a function that returns the name of a stream', (value) => typeof value === 'function')
  readonly streamName?: (subject: string) => string;
  /**
   * `create`: a subscription creates its consumer and keeps it in sync with the handler's options. `require`: the
   * operator manages durable consumers and they are never changed; a consumer that is missing or would lose events is
   * rejected. Subscriptions without a durable name still create their own.
   * @defaultValue 'create'
   */
  @Expect('"create" or "require"', (value) => value === 'create' || value === 'require')
  readonly consumers?: 'create' | 'require' = 'create';
  /**
   * Names the consumer of a durable subscription.
   * Limits: letters, digits, `-` and `_`; two subscriptions must not get the same name.
   * @defaultValue built from the durable name, the queue group (or client id) and the subject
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
   * Sends in-progress acks while an event waits for its handler or is being handled, so that it is not redelivered.
   * Without it, the ack wait is a hard limit, as on STAN. With it, a handler that never ends keeps its event forever,
   * so prefer the handler option `timeoutMs`.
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

/** Stream settings with defaults applied. `given` lists the options that were set explicitly. */
export interface StreamSettings extends JetStreamStreamOptions {
  readonly given: readonly (keyof JetStreamStreamOptions)[];
}

export interface DeclaredStream {
  readonly name: string;
  readonly subjects: readonly string[];
  readonly settings: StreamSettings;
}
