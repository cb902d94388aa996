import { AsyncResource } from 'node:async_hooks';
import { Observable, from, isObservable } from 'rxjs';
import type { ObservableInput, Subscriber } from 'rxjs';

import { watchMethod } from '../../patches/method-tracking.js';
import type { RunContext } from '../../patches/method-tracking.js';

/**
 * Calls a method within its interceptors. As with Nest, each stream is subscribed to a microtask after its subscriber, and what
 * an interceptor passes on runs in the async context in which it called `next.handle()`.
 */
export function interceptedCall(
  consumer: InterceptorsConsumer | undefined,
  { interceptors, instance, callback }: Intercepted,
  method: (...args: Args) => Promise<unknown>,
): ((...args: Args) => unknown) | undefined {
  if (consumer?.createContext === undefined) return undefined;
  const { createContext } = consumer;
  return (...args) => {
    const host = Reflect.apply(createContext, consumer, [args, instance, callback]);
    host.setType('rpc');
    const resultAt = async (place: number): Promise<unknown> =>
      interceptors[place]?.intercept(host, { handle: () => streamAfter(place) });
    const streamAfter = (place: number): Observable<unknown> => {
      const scope = new AsyncResource('StanHandler', manualDestroy);
      const isLast = place + 1 === interceptors.length;
      return new Observable((subscriber) => {
        if (isLast) emit(scope.runInAsyncScope(run, undefined, subscriber), subscriber);
        else subscribeSoon(scope.runInAsyncScope(resultAt, undefined, place + 1), subscriber);
      });
    };
    const run = async (subscriber: Subscriber<unknown>): Promise<unknown> => {
      await Promise.resolve();
      return subscriber.closed ? undefined : watchMethod(args[1] as RunContext, () => method(...args));
    };
    return new Observable((subscriber) => subscribeSoon(resultAt(0), subscriber));
  };
}

export interface Interceptor {
  intercept(host: unknown, next: { handle(): Observable<unknown> }): unknown;
}

/** The part of Nest's class that is used here (@nestjs/core 11.0 to 12.7, interceptors/interceptors-consumer). */
export interface InterceptorsConsumer {
  readonly createContext?: (
    args: readonly unknown[],
    instance: unknown,
    callback: unknown,
  ) => { setType(type: string): void };
}

interface Intercepted {
  readonly interceptors: readonly Interceptor[];
  readonly instance: object;
  readonly callback: unknown;
}

/** Shared, since making it takes as long as making the resource. */
export const manualDestroy = { requireManualDestroy: true };

type Args = [data: unknown, context: unknown];

function subscribeSoon(result: Promise<unknown>, subscriber: Subscriber<unknown>): void {
  result
    .then((stream) => {
      if (!subscriber.closed) from(stream as ObservableInput<unknown>).subscribe(subscriber);
    })
    .catch((error: unknown) => subscriber.error(error));
}

/** The method's result is one value, unless it is a stream. */
function emit(run: Promise<unknown>, subscriber: Subscriber<unknown>): void {
  run.then(
    (result) => {
      if (subscriber.closed) return;
      if (isObservable(result)) {
        result.subscribe(subscriber);
        return;
      }
      subscriber.next(result);
      subscriber.complete();
    },
    (error: unknown) => subscriber.error(error),
  );
}
