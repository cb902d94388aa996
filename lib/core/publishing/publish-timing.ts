import { isDate } from 'node:util/types';

import type { PublishSchedule } from '../driver/driver.js';
import { InvalidOptionError } from '../errors/options.js';
import { maxInt64DurationMs } from '../options/bounds.js';
import { parseSetting } from '../options/parse-settings.js';
import { jetStreamChoice } from '../options/subject-patterns.js';
import { assertSubject } from '../options/subscription.js';
import type { StanEmitOptions, StanOutboxOptions } from '../payload/headers.js';

/** The server counts nanoseconds since 1970 in 64 bits. */
const minDueTimeMs = Date.UTC(1678, 0);
const maxDueTimeMs = Date.UTC(2262, 0);
const minTtlMs = 1_000;

/**
 * Reads the delay and the TTL from the options of `emitAsync()`; `undefined` if there are none. NATS Streaming supports neither.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function parseTiming(options: StanEmitOptions, isStan: boolean): PublishSchedule | undefined {
  const { id, delayMs, at } = options;
  if (delayMs === undefined && at === undefined && options.ttlMs === undefined) return undefined;
  const owner = 'emitAsync()';
  if (isStan && (delayMs !== undefined || at !== undefined)) {
    const conflict =
      `is not supported on NATS Streaming; use ${jetStreamChoice} with nats-server 2.14 or later, ` +
      'add the event to StanOutbox, or have the handler throw RetryLaterException until the event is due';
    throw new InvalidOptionError(at === undefined ? 'delayMs' : 'at', 'nothing on NATS Streaming', at ?? delayMs, {
      owner,
      conflict,
    });
  }
  const ttlMs = parseTtl(options.ttlMs, isStan, owner);
  const atMs = resolveDueTime(delayMs, at, owner);
  return {
    ...(atMs !== undefined && { atMs, ...(id !== undefined && { id }) }),
    ...(ttlMs !== undefined && { ttlMs }),
  };
}

/**
 * Reads the delay and the TTL from the options of `StanOutbox.add()`. The outbox itself delays events, on both brokers.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function parseOutboxTiming(
  options: StanOutboxOptions,
  isStan: boolean,
): { readonly atMs: number | undefined; readonly ttlMs: number | undefined } {
  const { id, delayMs, at, ttlMs, cron, timeZone } = options;
  const owner = 'StanOutbox.add()';
  const conflicting = (name: keyof StanOutboxOptions, expected: string, conflict: string): InvalidOptionError =>
    new InvalidOptionError(name, expected, options[name], { owner, conflict });
  if (cron === undefined && timeZone !== undefined)
    throw conflicting('timeZone', 'to be left out without cron', 'needs "cron"; add an expression, or remove it');
  if (cron !== undefined && id === undefined)
    throw conflicting('id', 'a name for the schedule', 'must be set with "cron", so that the schedule can be changed');
  if (cron !== undefined && (at !== undefined || delayMs !== undefined)) {
    const conflict = 'cannot be combined with "cron", since both set the due time; remove one of them';
    throw conflicting(at === undefined ? 'delayMs' : 'at', 'to be left out beside cron', conflict);
  }
  return { ttlMs: parseTtl(ttlMs, isStan, owner), atMs: resolveDueTime(delayMs, at, owner) };
}

/**
 * Validates the arguments of `cancel()`. A wildcard is rejected because it would cancel events of other subjects.
 * @throws InvalidOptionError (STAN_INVALID_OPTION), InvalidSubjectError (STAN_INVALID_SUBJECT)
 */
export function assertCancelable(subject: string, id: unknown, isStan: boolean, owner = 'cancel()'): void {
  assertSubject(subject);
  const details = { owner };
  if (isStan) {
    const conflict = `must be JetStream, since NATS Streaming has no delayed events; use StanOutbox, or ${jetStreamChoice}`;
    throw new InvalidOptionError('driver', 'JetStream', undefined, { ...details, conflict });
  }
  if (typeof id !== 'string' || id === '')
    throw new InvalidOptionError('id', 'the id of an event, as text', id, details);
}

function parseTtl(ttlMs: unknown, isStan: boolean, owner: string): number | undefined {
  if (ttlMs === undefined) return undefined;
  if (isStan) {
    const conflict = `is not supported on NATS Streaming; set max_age on the channel, or use ${jetStreamChoice}`;
    throw new InvalidOptionError('ttlMs', 'nothing on NATS Streaming', ttlMs, { owner, conflict });
  }
  const ms = parseSetting(ttlMs, Number.isFinite);
  if (typeof ms === 'number' && ms >= minTtlMs && ms <= maxInt64DurationMs) return ms;
  throw new InvalidOptionError('ttlMs', `milliseconds from ${minTtlMs} to ${maxInt64DurationMs}`, ttlMs, { owner });
}

function resolveDueTime(delayMs: unknown, at: unknown, owner: string): number | undefined {
  if (delayMs !== undefined && at !== undefined)
    throw new InvalidOptionError('delayMs', 'to be left out beside at', delayMs, {
      owner,
      conflict: 'cannot be combined with "at", since both set the due time; remove one of them',
    });
  if (at !== undefined) {
    if (isDate(at) && at.getTime() >= minDueTimeMs && at.getTime() < maxDueTimeMs) return Math.max(0, at.getTime());
    throw new InvalidOptionError('at', 'a valid Date from the year 1678 and before the year 2262', at, { owner });
  }
  if (delayMs === undefined) return undefined;
  const ms = parseSetting(delayMs, Number.isFinite);
  // Like a time in the past, a delay that is already over means now.
  const atMs = typeof ms === 'number' && Number.isFinite(ms) ? Date.now() + Math.max(0, ms) : NaN;
  if (atMs < maxDueTimeMs) return Math.ceil(atMs);
  throw new InvalidOptionError('delayMs', 'a number of milliseconds that ends before the year 2262', delayMs, {
    owner,
  });
}
