import { maxInt64DurationMs } from './bounds.js';
import type { Resolved } from './read-options.js';
import { Expect, ExpectDurationMs, ExpectGiven, ExpectOneOf } from './rules.js';

/** The values of {@link VersionMode}. @publicApi */
export const versionModes = ['every', 'latest'] as const;
/** Whether a handler gets every version of an entity in order, or any version above the stored one. @publicApi */
export type VersionMode = (typeof versionModes)[number];

/** The longest stream or key. A longer event id is stored as a hash. Unit: characters. */
export const maxKeyLength = 200;

const idExpected = '"header", "delivery" or a function (data) => string | number';

const streamExpected = `a string of 1 to ${maxKeyLength} characters`;

/**
 * Where an event has its entity key and version, and which order is required.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class VersionOptions {
  /**
   * The entity type, shared by all its subjects: `ticket:created` and `ticket:updated` are one stream. 1 to 200
   * characters.
   */
  @ExpectGiven(streamExpected)
  @Expect(streamExpected, isKey)
  declare readonly stream: string;
  /**
   * Returns the entity's id from the decoded payload or the contract's result, before pipes. Anything but 1 to 200
   * characters or an integer is a permanent failure (`UnusableKeyError`).
   */
  @ExpectGiven('a function (data) => string | number')
  @Expect('a function (data) => string | number', isFunction)
  declare readonly key: (data: never) => string | number | bigint;
  /** Returns the entity's version: a safe integer, not below `first`. */
  @ExpectGiven('a function (data) => number')
  @Expect('a function (data) => number', isFunction)
  declare readonly version: (data: never) => number;
  /**
   * The first version of every entity, a safe integer from 0.
   * @defaultValue 0
   */
  @Expect('a safe integer from 0', (value) => Number.isSafeInteger(value) && (value as number) >= 0)
  readonly first?: number = 0;
  /**
   * `'every'` runs each version after its predecessor, and parks early ones. `'latest'` runs any version above the
   * stored one, which is enough if events carry the whole state.
   * @defaultValue 'every'
   */
  @ExpectOneOf(versionModes)
  readonly mode?: VersionMode = 'every';
  /**
   * Where an unknown entity starts: at `first`, or with `'any'` at whichever version arrives first, for channels whose
   * oldest events have expired. With `'any'`, an event that arrives after its successor is stale.
   * @defaultValue 'first'
   */
  @ExpectOneOf(['first', 'any'])
  readonly unknownKey?: 'first' | 'any' = 'first';
  /**
   * How long an early event waits in memory before it is parked; 0 parks it at once.
   * Unit: milliseconds, less than half of `ackWaitMs`.
   * @defaultValue 150
   */
  @ExpectDurationMs({ min: 0 })
  readonly waitMs?: number = 150;
  /**
   * The age of a parked event at which `gapOpen` is emitted; it is emitted again at 2, 4, 8 … times that age.
   * Unit: milliseconds, from 1.
   * @defaultValue 60000
   */
  @ExpectDurationMs({ min: 1, max: maxInt64DurationMs })
  readonly gapWarnMs?: number = 60_000;
}

export type ResolvedVersionOptions = Resolved<VersionOptions>;

/**
 * Where an event has its id.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class InboxOptions {
  /**
   * `'header'` uses the `id` of the publish. A function takes it from the payload, and returns a string or an
   * integer. With both, an occurrence of a schedule is identified by its own id.
   * `'delivery'` uses subject, sequence and timestamp, which detects redeliveries but not an event published twice.
   */
  @ExpectGiven(idExpected)
  @Expect(idExpected, (value) => value === 'header' || value === 'delivery' || isFunction(value))
  declare readonly id: 'header' | 'delivery' | ((data: never) => string | number | bigint);
  /**
   * The name under which ids are recorded; each consumer applies an event once. 1 to 200 characters. If it is set, a
   * wildcard handler skips an id that it has seen under another subject, instead of making a dead letter.
   * @defaultValue the queue group (by default the service) and the subject, as `orders/payment:created`
   */
  @Expect(streamExpected, isKey)
  readonly consumer?: string;
}

function isKey(value: unknown): boolean {
  return typeof value === 'string' && value !== '' && value.length <= maxKeyLength;
}

function isFunction(value: unknown): boolean {
  return typeof value === 'function';
}
