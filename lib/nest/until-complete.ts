import { finished } from 'node:stream';
import type { Writable } from 'node:stream';
import { types } from 'node:util';
import { from, isObservable } from 'rxjs';
import type { ObservableInput } from 'rxjs';

import { isError } from '../core/errors/describe.js';
import { queueMicrotask } from '../core/util/clock.js';

/** The interop key of observables from other libraries, and from other copies of rxjs. */
const observableKey = (Symbol as { readonly observable?: symbol }).observable ?? '@@observable';

/**
 * Waits for the work that a handler returned: an observable until it completes, an iterator or async iterable
 * (including Node and web streams) until it ends, and recursively for the values they yield; see also
 * {@link untilSettled}. Returns undefined for any other value, and rejects if the work fails.
 * @param onValue - called for the result and for each value that it yields, except for observables
 */
export function untilComplete(result: unknown, onValue?: () => void): Promise<void> | undefined {
  const isObject = typeof result === 'object' && result !== null;
  if (isObject && (isObservable(result) || hasMethod(result, observableKey))) return untilStreamEnds(result, onValue);
  onValue?.();
  if (!isObject) return undefined;
  if (hasMethod(result, Symbol.asyncIterator)) return untilIterated(result as AsyncIterable<unknown>);
  // An array or a map is a value; an iterator is work that is not done yet.
  if (hasMethod(result, Symbol.iterator) && hasMethod(result, 'next'))
    return untilIterated(result as Iterable<unknown>);
  return untilSettled(result);
}

/**
 * Waits for work that has already started: a writable stream, or the promises in an array. Rejects if the work fails, or if
 * the result is an `Error`. Returns undefined for any other value.
 */
export function untilSettled(result: unknown): Promise<void> | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  if (isError(result)) return Promise.reject(result);
  if (Array.isArray(result)) return untilAllSettled(result);
  return isWritable(result) ? untilWritten(result) : undefined;
}

function untilStreamEnds(stream: object, onValue: (() => void) | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const inner: Promise<void>[] = [];
    from(stream as ObservableInput<unknown>).subscribe({
      next: (value) => {
        const end = untilComplete(value, onValue);
        if (end === undefined) return;
        inner.push(end);
        end.catch(reject);
      },
      complete: () => void Promise.all(inner).then(() => resolve(), reject),
      error: reject,
    });
  });
}

async function untilIterated(iterable: AsyncIterable<unknown> | Iterable<unknown>): Promise<void> {
  for await (const value of iterable) await untilComplete(value);
}

/**
 * Only native promises count, since a lazy query is sent again each time that it is awaited. All of them settle first, so that
 * a retry cannot overlap this run.
 */
function untilAllSettled(values: readonly unknown[]): Promise<void> | undefined {
  if (!values.some(types.isPromise)) return undefined;
  return Promise.allSettled(values.filter(types.isPromise)).then((outcomes) => {
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  });
}

/** A duplex stream is read to its end instead. Not `instanceof`, since libraries bring their own stream classes. */
export function isWritable(value: unknown): value is Writable {
  if (typeof value !== 'object' || value === null || hasMethod(value, Symbol.asyncIterator)) return false;
  return hasMethod(value, 'write') && hasMethod(value, 'end') && hasMethod(value, 'on') && hasMethod(value, 'pipe');
}

/** With `pipe(file, { end: false })` the stream never finishes, and is unpiped when its source ends. */
function untilWritten(stream: Writable): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = (error?: Error | null): void => {
      stream.off('unpipe', onUnpipe);
      // After a failure the listeners stay, since a further error would otherwise end the process.
      if (error !== undefined && error !== null) {
        reject(error);
        return;
      }
      removeListeners();
      resolve();
    };
    // `pipe()` also unpipes just before the stream reports an error or its end, which then decides.
    const onUnpipe = (): void =>
      queueMicrotask(() => {
        if (stream.writable) end();
      });
    const removeListeners = finished(stream, end);
    stream.on('unpipe', onUnpipe);
  });
}

function hasMethod(value: object, name: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown>)[name] === 'function';
}
