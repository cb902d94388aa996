/** Gets `undefined` if the transaction was committed. Must not reject. */
type TransactionEndListener = (failure: { readonly error: unknown } | undefined) => Promise<void>;

/** Calls `listener` once, when the transaction in which the delivery's handler is running has ended. */
export function onTransactionEnd(delivery: object, listener: TransactionEndListener): void {
  listeners.set(delivery, listener);
}

/** Returns a promise if there was a listener. */
export function endTransaction(
  delivery: object | undefined,
  failure?: { readonly error: unknown },
): Promise<void> | undefined {
  const listener = delivery === undefined ? undefined : listeners.get(delivery);
  if (delivery !== undefined) listeners.delete(delivery);
  return listener?.(failure);
}

const listeners = new WeakMap<object, TransactionEndListener>();
