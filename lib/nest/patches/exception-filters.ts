import type { ArgumentsHost } from '@nestjs/common';
import { BaseRpcExceptionFilter } from '@nestjs/microservices';
import { throwError } from 'rxjs';
import type { Observable } from 'rxjs';

import type { HandlerDelivery } from '../../core/delivery/delivery.js';
import { IncompatibleDependencyError } from '../../core/errors/options.js';
import { installedVersion } from '../../core/errors/installed-version.js';
import { isPromise } from '../../core/payload/codec.js';
import { isStanContext } from '../stan-context.js';

/**
 * Lets the failure of a STAN handler reach the transport as it was thrown.
 *
 * Nest's last exception filter turns every unknown error into "Internal server error" and logs it. That suits RPC replies
 * to untrusted callers, but an event has no reply: a dead letter could not name its cause, and every redelivery of a
 * poison event would log the same stack again. A transport has no other way to see the original (@nestjs/microservices
 * 12.1, context/rpc-proxy). Handlers of other transports keep Nest's behaviour: the context of the call tells them apart.
 * @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY) if Nest's filter has no such method
 */
export function patchBaseExceptionFilter(prototype: object = BaseRpcExceptionFilter.prototype): void {
  if (Object.hasOwn(prototype, alreadyDone)) return;
  const original: unknown = Reflect.get(prototype, 'catch');
  assertCatch(original);
  const replacement: Catch = function (exception, host) {
    if (isStanContext(host.getArgByIndex<unknown>(1))) return throwError(() => exception);
    return Reflect.apply(original, this, [exception, host]);
  };
  Object.defineProperty(prototype, 'catch', { value: replacement, configurable: true, writable: true });
  Object.defineProperty(prototype, alreadyDone, { value: true });
}

const alreadyDone = Symbol.for('nestjs-stan.failurePassthrough');

/** The range of our peer dependency. */
const testedVersion = '11 or 12';

type Catch = (this: unknown, exception: unknown, host: ArgumentsHost) => Observable<never>;

function assertCatch(original: unknown): asserts original is Catch {
  if (typeof original === 'function') return;
  const dependency = '@nestjs/microservices';
  const version = installedVersion(dependency);
  const member = 'BaseRpcExceptionFilter.prototype.catch';
  throw new IncompatibleDependencyError(
    { dependency, version, testedVersion, member, expected: 'a function' },
    { got: original },
  );
}

/**
 * The part of Nest's class that is used here (@nestjs/microservices 11.0 to 12.6, context/exception-filters-context).
 */
export interface FiltersContext {
  create?: (...values: unknown[]) => { handle?: (...values: unknown[]) => unknown };
}

/**
 * Lets errors that an app's own exception filters throw reach the transport too. If the handler has an interceptor,
 * Nest replaces them from 12.6 on by "Internal server error". It never changes the error of an observable that a filter
 * returns.
 * @param context - of an app that runs on this transport alone
 */
export function patchExceptionFilters(context: FiltersContext): void {
  const { create } = context;
  if (create === undefined) return;
  context.create = (...values) => {
    const handler = Reflect.apply(create, context, values);
    const { handle } = handler;
    if (handle === undefined) return handler;
    handler.handle = (...failure) => {
      noteThrown(failure);
      try {
        const answer = Reflect.apply(handle, handler, failure);
        return isPromise(answer) ? answer.then(undefined, failWith) : answer;
      } catch (thrown) {
        return failWith(thrown);
      }
    };
    return handler;
  };
}

/** Tells the event what a filter is about to answer: the answer may be a text, which says nothing about the next run. */
function noteThrown([exception, host]: readonly unknown[]): void {
  const context = (host as Partial<ArgumentsHost>).getArgByIndex?.<unknown>(1);
  if (isStanContext(context)) (context.getArgByIndex(0) as HandlerDelivery).failedWith(exception);
}

function failWith(thrown: unknown): Observable<never> {
  return throwError(() => thrown);
}
