import { from, isObservable } from 'rxjs';
import type { ObservableInput } from 'rxjs';

/** The interop key of observables from other libraries, and from other copies of rxjs. */
const observableKey = (Symbol as { readonly observable?: symbol }).observable ?? '@@observable';

/**
 * Waits for the work that a handler returned: an observable until it completes, an iterator or async iterable
 * (including Node and web streams) until it ends, and recursively for the values they yield. Returns undefined for any
 * other value, and rejects if the work fails.
 */
export function untilComplete(result: unknown): Promise<void> | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  if (isObservable(result) || hasMethod(result, observableKey)) return untilStreamEnds(result);
  if (hasMethod(result, Symbol.asyncIterator)) return untilIterated(result as AsyncIterable<unknown>);
  // An array or a map is a value; an iterator is work that is not done yet.
  if (hasMethod(result, Symbol.iterator) && hasMethod(result, 'next'))
    return untilIterated(result as Iterable<unknown>);
  return undefined;
}

function untilStreamEnds(stream: object): Promise<void> {
  return new Promise((resolve, reject) => {
    const inner: Promise<void>[] = [];
    from(stream as ObservableInput<unknown>).subscribe({
      next: (value) => {
        const end = untilComplete(value);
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

function hasMethod(value: object, name: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown>)[name] === 'function';
}
