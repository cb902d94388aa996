/**
 * Adds the `error` listener without which pg crashes the process when Postgres closes a connection. The error can be ignored:
 * the pool drops an idle connection, and on any other the next statement fails. Idempotent.
 */
export function ignoreErrors(poolOrClient: unknown): void {
  if (!isEmitter(poolOrClient) || withListener.has(poolOrClient)) return;
  withListener.add(poolOrClient);
  poolOrClient.on('error', (error: unknown) => {
    if (!firstErrors.has(poolOrClient)) firstErrors.set(poolOrClient, error);
  });
}

/** The first error that a client has emitted since {@link ignoreErrors}. */
export function getConnectionError(client: object): unknown {
  return firstErrors.get(client);
}

const firstErrors = new WeakMap<object, unknown>();
const withListener = new WeakSet<object>();

interface Emitter {
  on(event: string, listener: (...args: never[]) => void): unknown;
}

export function isEmitter(value: unknown): value is Emitter {
  return typeof value === 'object' && value !== null && typeof (value as Partial<Emitter>).on === 'function';
}
