import { from, isObservable } from 'rxjs';
import type { ObservableInput } from 'rxjs';

import { isError } from '../../core/errors/describe.js';

/** The interop key of observables from other libraries, and from other copies of rxjs. */
const observableKey = (Symbol as { readonly observable?: symbol }).observable ?? '@@observable';

/**
 * Waits for the work that a handler returned: an observable until it completes, an iterator or async iterable
 * (including Node and web streams) until it ends, and recursively for the values they yield. Returns undefined for any
 * other value, and rejects if the work fails.
 * @param onException - called for an `Error`, which has an effect only if it is thrown
 */
export function untilComplete(result: unknown, onException: OnException): Promise<void> | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  if (isObservable(result) || hasMethod(result, observableKey)) return untilStreamEnds(result, onException);
  if (hasMethod(result, Symbol.asyncIterator)) return untilIterated(result as AsyncIterable<unknown>, onException);
  // An array or a map is a value; an iterator is work that is not done yet.
  if (hasMethod(result, Symbol.iterator) && hasMethod(result, 'next'))
    return untilIterated(result as Iterable<unknown>, onException);
  if (isError(result)) onException(result);
  return undefined;
}

export type OnException = (exception: Error) => void;

function untilStreamEnds(stream: object, onException: OnException): Promise<void> {
  return new Promise((resolve, reject) => {
    const inner: Promise<void>[] = [];
    from(stream as ObservableInput<unknown>).subscribe({
      next: (value) => {
        const end = untilComplete(value, onException);
        if (end === undefined) return;
        inner.push(end);
        end.catch(reject);
      },
      complete: () => void Promise.all(inner).then(() => resolve(), reject),
      error: reject,
    });
  });
}

async function untilIterated(
  iterable: AsyncIterable<unknown> | Iterable<unknown>,
  onException: OnException,
): Promise<void> {
  for await (const value of iterable) await untilComplete(value, onException);
}

function hasMethod(value: object, name: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown>)[name] === 'function';
}
