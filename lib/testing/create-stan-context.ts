import { isDate } from 'node:util/types';

import { createHandlerController } from '../core/delivery/run.js';
import type { HandlerDelivery } from '../core/delivery/run.js';
import { delivered } from '../core/delivery/sources.js';
import { readOptionGroup } from '../core/options/read-options.js';
import { Expect, ExpectAtLeast, ExpectObject, isObject } from '../core/options/rules.js';
import { headersPrefix, plainDueTimeField, toHeaders } from '../core/payload/headers.js';
import type { StanHeaders } from '../core/payload/headers.js';
import { nsPerMs } from '../core/util/clock.js';
import { StanContext } from '../nest/stan-context.js';

/**
 * Creates a `StanContext` without a broker, for a unit test that calls a handler directly. `isSettled()` shows whether the
 * handler has called `ack()`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION), InvalidHeadersError (STAN_INVALID_HEADERS)
 * @publicApi
 */
export function createStanContext(options: StanContextOptions = {}): StanContext {
  const given = readOptionGroup(StanContextOptions, options, { owner: 'createStanContext()' });
  const { subject = 'test', sequence = 1, redeliveryCount = 0, signal = createHandlerController().signal } = given;
  let isAcked = false;
  const delivery: HandlerDelivery = {
    message: {
      subject,
      sequence,
      // Half a millisecond more, so that rounding cannot move it to the previous one.
      timestampNs: (Date.now() + 0.5) * nsPerMs,
      redelivered: redeliveryCount > 0,
      redeliveryCount,
      data: Buffer.alloc(0),
      headerText: given.dueAt === undefined ? '' : `${headersPrefix}${plainDueTimeField}=${given.dueAt.getTime()}`,
      native: undefined,
    },
    headers: toHeaders(subject, given),
    source: delivered,
    signal,
    handlerAcked: () => {
      isAcked = true;
    },
    isSettled: () => isAcked,
    isLastAttempt: () => false,
    // Only the transport calls these.
    ack: () => undefined,
    handlerCalled: () => undefined,
    handlerReturned: () => undefined,
    handlerThrew: (error) => error,
    interceptorFailed: () => undefined,
    failedWith: () => undefined,
  };
  return new StanContext(delivery, given.transaction);
}

/**
 * Options of `createStanContext()`.
 * @publicApi
 */
export class StanContextOptions {
  /**
   * The result of `getSubject()`.
   * @defaultValue 'test'
   */
  @Expect('a string', isString)
  readonly subject?: string | undefined;
  /**
   * The result of `getSequence()`.
   * @defaultValue 1
   */
  @ExpectAtLeast(1)
  readonly sequence?: number | undefined;
  /** The result of `getEventId()`. */
  @Expect('a string', isString)
  readonly id?: string | undefined;
  /** The result of `getKey()`. */
  @Expect('a string', isString)
  readonly key?: string | undefined;
  /** The result of `getDueAt()`. */
  @Expect('a valid Date from 1970 on', (value) => isDate(value) && value.getTime() >= 0)
  readonly dueAt?: Date | undefined;
  /** Further headers, as for `emitAsync()`. */
  @ExpectObject()
  readonly headers?: StanHeaders | undefined;
  /**
   * The result of `getRedeliveryCount()`. Above 0, `isRedelivered()` is true.
   * @defaultValue 0
   */
  @ExpectAtLeast(0)
  readonly redeliveryCount?: number | undefined;
  /** The context's `signal`. By default it never aborts. */
  @Expect('an AbortSignal', (value) => isObject(value) && 'aborted' in value)
  readonly signal?: AbortSignal | undefined;
  /** The result of `getTransaction()`, which otherwise throws. */
  @Expect('any value', () => true)
  readonly transaction?: unknown;
}

function isString(value: unknown): boolean {
  return typeof value === 'string';
}
