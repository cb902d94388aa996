import { isUnfinished, waitForHandler } from '../../../core/errors/delivery.js';
import { ignoreErrors } from '../pool-guards.js';
import { findPoolGetter, registerPool } from '../pools.js';
import { withoutQueueing } from '../spare-connection.js';
import { createAdapter } from './adapter.js';
import type { StanSql } from './adapter.js';
import { guardKyselyConnection } from './kysely-without-pool.js';
import { transact } from './transact.js';

/**
 * Adapter for a `TransactionHost` of @nestjs-cls/transactional. Providers that inject the host join the transaction
 * implicitly.
 * @param host - must use the event store's database, at READ COMMITTED
 * @param query - runs one statement in the host's `tx`, such as `fromTypeOrm(dataSource).query`
 * @publicApi
 */
export function fromTransactionHost<Tx>(host: TransactionHostLike<Tx>, query: StanSql<Tx>['query']): StanSql<Tx> {
  const getPool = findPoolGetter(query);
  const begin = <T>(steps: (tx: Tx) => Promise<T>): Promise<T> =>
    host.withTransaction(async () => {
      const { tx } = host;
      // No adapter may have seen the host's pool, so its connections may lack an error listener.
      if (getPool() === undefined) await guardKyselyConnection(tx);
      ignoreErrors(tx);
      try {
        return await steps(tx);
      } catch (error) {
        // After this callback `host.tx` is the app's plain connection, where the handler's writes would autocommit.
        if (isUnfinished(error)) await waitForHandler(error);
        throw error;
      }
    });
  const queued = createAdapter<Tx>(getPool, {
    transaction: (work) => transact(begin, work, query),
    query: (tx, text, values) => query(tx, text, values),
  });
  const isActive = () => (host as { isTransactionActive?(): boolean }).isTransactionActive?.() === true;
  // A call that joins the app's transaction already has a connection, for which the holders of the slots may be waiting.
  const transaction: StanSql<Tx>['transaction'] = (work) =>
    isActive() ? withoutQueueing(() => queued.transaction(work)) : queued.transaction(work);
  return registerPool({ ...queued, transaction }, getPool);
}

/** @publicApi */
export interface TransactionHostLike<Tx> {
  readonly tx: Tx;
  withTransaction<T>(work: () => Promise<T>): Promise<T>;
}
