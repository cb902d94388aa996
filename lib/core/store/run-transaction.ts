import { isUnfinished } from '../errors/delivery.js';
import type { UnfinishedHandlerError } from '../errors/delivery.js';
import { TransactionRolledBackError } from '../errors/stores-and-tools.js';
import { isPromise } from '../util/is-promise.js';
import { withOutboxCalls } from './outbox-calls.js';

/**
 * Runs `work` in a transaction of the app's database library. Every store goes through here, for two rules:
 *
 * 1. It resolves only if the work and its outbox calls have finished, and the transaction is known to be committed. The
 *    library's own result proves neither: Knex resolves at a `rollback()`, and most libraries ignore that Postgres has
 *    turned a COMMIT into a rollback.
 * 2. Once the work has failed, nothing that is sent through the transaction takes effect, such as the next statement of
 *    another branch of `Promise.all()`.
 *
 * To end a transaction whose handler is still running, reject `work` with an `UnfinishedHandlerError`. This then rejects
 * without waiting for the handler or its statement.
 * @param begin - the library's `transaction()`
 * @param lifecycle - missing for an unknown library, which then has to keep rule 2 itself
 * @throws TransactionRolledBackError (STAN_TRANSACTION_ROLLED_BACK)
 */
export function runTransaction<Tx, T>(
  begin: (steps: (tx: Tx) => Promise<T>) => Promise<unknown>,
  work: (tx: Tx) => Promise<T>,
  lifecycle?: TransactionLifecycle<Tx>,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let attempt: Promise<T> | undefined;
    let isRunning = false;
    const steps = async (tx: Tx): Promise<T> => {
      isRunning = true;
      try {
        const result = await withOutboxCalls(tx, work);
        await lifecycle?.finish(tx);
        return result;
      } catch (error) {
        await lifecycle?.revoke(tx, error);
        // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- the work's error is passed on as it is
        if (lifecycle?.isAbandoned === true) reject(error);
        if (lifecycle !== undefined && isUnfinished(error)) {
          reject(error);
          await lifecycle.whenSafeToEnd(error);
        }
        throw error;
      } finally {
        isRunning = false;
      }
    };
    const onResolved = async (): Promise<T> => {
      const hasEndedEarly = isRunning;
      const result = await attempt;
      const seen = attempt === undefined ? false : lifecycle?.isCommitted?.();
      if (!((isPromise(seen) ? await seen : seen) ?? !hasEndedEarly)) throw new TransactionRolledBackError();
      return result as T;
    };
    const onRejected = async (error: unknown): Promise<never> => {
      // If the rollback fails too, some libraries report only that. A custom adapter may translate errors on purpose.
      await (lifecycle === undefined ? attempt?.catch(() => undefined) : attempt);
      throw error;
    };
    begin((tx) => (attempt = steps(tx)))
      .then(onResolved, onRejected)
      .then(resolve, reject);
  });
}

/** What a database has to do for the rules of {@link runTransaction}. */
export interface TransactionLifecycle<Tx> {
  /** True if the connection was closed instead of a rollback. The library may then never end the transaction. */
  readonly isAbandoned?: boolean;
  /** Called when the work has returned. Rejects if the transaction cannot commit. */
  finish(tx: Tx): Promise<void>;
  /** Called when the work has failed. From this call on, nothing that is sent through `tx` may take effect. Never rejects. */
  revoke(tx: Tx, error: unknown): Promise<void>;
  /** Resolves when the library may clean up, although a given-up handler may still be using `tx`. */
  whenSafeToEnd(error: UnfinishedHandlerError): Promise<void>;
  /** Asked when the library has resolved. Undefined if the commit could not be seen. Omitted if `finish()` commits. */
  isCommitted?(): boolean | undefined | Promise<boolean>;
}
