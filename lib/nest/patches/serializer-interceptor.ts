import type { CallHandler, ExecutionContext } from '@nestjs/common';
import { types } from 'node:util';

import { isStanContext } from '../stan-context.js';
import { patchMethod } from './patch-method.js';

/**
 * Makes `ClassSerializerInterceptor` pass the result of an event handler on unchanged. Nobody reads that result, but an
 * error in serializing it would repeat the finished work. Does nothing for other interceptors.
 */
export function patchSerializerInterceptor(interceptor: object): void {
  if (!('transformToPlain' in interceptor)) return;
  // Not the imported class: the app may run on another copy of Nest. The `intercept()` of a subclass stays as it is.
  let base: object | undefined;
  for (let owner: object | null = interceptor; owner !== null; owner = Reflect.getPrototypeOf(owner))
    if (hasSerializerMethods(owner)) base = owner;
  patchMethod<(this: unknown, context: ExecutionContext, next: CallHandler) => unknown>(
    base,
    'intercept',
    (intercept) =>
      function (context, next) {
        const isEvent = isStanContext((context as Partial<ExecutionContext>).getArgByIndex?.(1));
        if (!isEvent) return intercept.call(this, context, next);
        // A subclass expects the same type from `super.intercept()`, and the method is async from Nest 12 on.
        return types.isAsyncFunction(intercept) ? Promise.resolve(next.handle()) : next.handle();
      },
  );
}

function hasSerializerMethods(prototype: object): boolean {
  return ['intercept', 'serialize', 'transformToPlain', 'getContextOptions'].every((name) =>
    Object.hasOwn(prototype, name),
  );
}
