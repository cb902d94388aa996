import { isUnfinished, waitForHandler } from '../../../core/errors/delivery.js';
import { withStoreTimeout } from '../../../core/store/store-timeout.js';
import { isConnectionGone } from '../transaction-timeouts.js';
import type { StanSql } from './adapter.js';

/**
 * Runs `work` in a transaction of the app's library, and checks before the commit that it has not been aborted. After a
 * failed statement Postgres turns COMMIT into a silent rollback, so a handler that swallowed the error would have its
 * event acked and its writes lost.
 *
 * If the handler is given up, the library's callback lasts until the connection is closed or the handler has ended, even after
 * this has rejected: a statement that the handler queued behind the library's ROLLBACK would autocommit.
 * @param check - runs any statement, which fails in an aborted transaction
 */
export function transact<Tx, T>(
  begin: (steps: (tx: Tx) => Promise<T>) => Promise<T>,
  work: (tx: Tx) => Promise<T>,
  query: StanSql<Tx>['query'],
  check = (tx: Tx): Promise<unknown> => query(tx, 'SELECT 1 AS sound', []),
): Promise<T> {
  return new Promise<T>((resolve, reject: (error: unknown) => void) => {
    let failure: { readonly error: unknown } | undefined;
    const steps = async (tx: Tx): Promise<T> => {
      try {
        const result = await work(tx);
        await check(tx);
        return result;
      } catch (error) {
        failure = { error };
        if (!isUnfinished(error)) throw error;
        // The store ends the session from another connection, which may not be available. This statement needs none.
        const isClosed = query(tx, 'SELECT pg_terminate_backend(pg_backend_pid())', []).then(
          () => true,
          isConnectionGone,
        );
        await withStoreTimeout(() => isClosed).catch(() => undefined);
        reject(error);
        if (!(await isClosed)) await waitForHandler(error);
        throw error;
      }
    };
    // If the rollback fails too, some libraries report only the rollback's error.
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- what was thrown, unchanged
    begin(steps).then(resolve, (error: unknown) => reject(failure === undefined ? error : failure.error));
  });
}
