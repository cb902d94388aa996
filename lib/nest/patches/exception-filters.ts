import type { ArgumentsHost, Type } from '@nestjs/common';
import type { BaseRpcExceptionFilter } from '@nestjs/microservices';
import { filter, isObservable, throwError, throwIfEmpty } from 'rxjs';
import type { Observable } from 'rxjs';

import type { HandlerDelivery } from '../../core/delivery/run.js';
import { isError } from '../../core/errors/describe.js';
import { isPromise } from '../../core/util/is-promise.js';
import { isStanContext } from '../stan-context.js';
import { createUnsupportedNestError } from '../compat/nest-versions.js';
import { patchMethod } from './patch-method.js';
import { setPendingError } from './pending-error.js';
import {
  internalErrorMessage,
  isDeclaredFor,
  isPublicException,
  isRequestContext,
  isRpcException,
  recordException,
  toClientErrorReply,
  toErrorReply,
} from './request-exceptions.js';

/**
 * Lets the error of a handler reach the transport as it was thrown.
 *
 * Nest's default filter logs every unknown error and replaces it with "Internal server error". That suits RPC replies to
 * untrusted callers, but a dead letter could not name its cause, and every redelivery would log the same stack again.
 * The caller of a request still gets that reply, but the transport logs the error, since Nest logs no `HttpException`.
 * Handlers of other transports keep Nest's behaviour.
 * @param prototype - of BaseRpcExceptionFilter
 * @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY) if it has no `catch()`
 */
export function patchBaseExceptionFilter(prototype: object): void {
  const isPatched = patchMethod<Handle>(
    prototype,
    'catch',
    (original) =>
      function (exception, host, ...rest) {
        const context = host.getArgByIndex<unknown>(1);
        if (isStanContext(context) || isDeclaredFor(context, exception)) return failWith(exception);
        if (isRequestContext(context) && !isPublicException(exception)) {
          recordException(context, exception);
          const isOverridden =
            Reflect.get(this as object, unknownErrorMethod) !== Reflect.get(prototype, unknownErrorMethod);
          const reply = isRpcException(exception) ? toClientErrorReply(exception.getError()) : undefined;
          if (!isOverridden) return failWith(reply ?? toErrorReply(internalErrorMessage));
        }
        return original.call(this, exception, host, ...rest);
      },
  );
  if (isPatched) return;
  const member = 'BaseRpcExceptionFilter.prototype.catch';
  throw createUnsupportedNestError('@nestjs/microservices', member, Reflect.get(prototype, 'catch'));
}

/** A subclass overrides it to choose its own reply. */
const unknownErrorMethod: keyof BaseRpcExceptionFilter = 'handleUnknownError';

/**
 * Fails the event unless one of the app's exception filters returns an observable, which `PendingError` then judges. Fails a
 * request if the filter gives no reply. Each failure becomes an observable that errors, which is the one result that every
 * version of Nest passes on unchanged. A request's declared error skips the filters, which may be written for HTTP.
 * @param context - the ExceptionFiltersContext of a microservice that runs on this transport
 */
export function patchExceptionFilters(context: object | undefined): boolean {
  return patchMethod<(this: unknown, ...args: unknown[]) => { handle?: Handle }>(
    context,
    'create',
    (create) =>
      function (...args) {
        const handler = create.apply(this, args);
        if (handler.handle !== undefined) handler.handle = passFailures(handler.handle);
        return handler;
      },
  );
}

type Handle = (this: unknown, exception: unknown, host: ArgumentsHost, ...rest: unknown[]) => unknown;

function passFailures(handle: Handle): Handle {
  return function (exception, host, ...rest) {
    // The filter may convert the error to a string, which does not say whether a retry can succeed.
    const context = (host as Partial<ArgumentsHost>).getArgByIndex?.<unknown>(1);
    if (isDeclaredFor(context, exception)) return failWith(exception);
    const filtered = { error: exception, hasFilterFailed: false, isCatchAll: reachesCatchAll(this, exception) };
    if (isStanContext(context)) {
      (context.getArgByIndex(0) as HandlerDelivery).failedWith(exception);
      setPendingError(context, exception);
      context.filtered ??= filtered;
    } else if (isRequestContext(context)) recordException(context, exception);
    const check = (result: unknown): unknown => {
      if (isError(result) || (result === exception && result !== undefined)) return failWith(result);
      if (isRequestContext(context)) return requireReply(result);
      return isStanContext(context) && !isObservable(result) ? failWith(exception) : result;
    };
    const onThrow = (thrown: unknown): unknown => {
      filtered.hasFilterFailed = thrown !== exception;
      return failWith(thrown);
    };
    try {
      const result = handle.call(this, exception, host, ...rest);
      return isPromise(result) ? result.then(check, onThrow) : check(result);
    } catch (thrown) {
      return onThrow(thrown);
    }
  };
}

/** Without a reply the request fails. The filter may exist to hide the exception, so only the log shows it. */
function requireReply(result: unknown): unknown {
  const getError = (): unknown => toErrorReply(internalErrorMessage);
  if (isObservable(result))
    return result.pipe(
      filter((reply) => reply !== undefined),
      throwIfEmpty(getError),
    );
  return result === undefined ? failWith(getError()) : result;
}

/** Whether the first filter that matches the exception, which Nest calls, has no types in its `@Catch()`. */
function reachesCatchAll(handler: unknown, exception: unknown): boolean {
  try {
    const { filters } = handler as { readonly filters: readonly { readonly exceptionMetatypes: readonly Type[] }[] };
    const matching = filters
      .map(({ exceptionMetatypes }) => exceptionMetatypes)
      .find((types) => types.length === 0 || types.some((type) => exception instanceof type));
    return matching?.length === 0;
  } catch {
    // The list is private, so a later version of Nest may lack it.
    return false;
  }
}

function failWith(thrown: unknown): Observable<never> {
  return throwError(() => thrown);
}
