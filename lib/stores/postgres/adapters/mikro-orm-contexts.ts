import { createRequire } from 'node:module';
import { join } from 'node:path';

import { transactionContext } from '../transactions/transaction-context.js';

/**
 * Makes `@CreateRequestContext()` and `@EnsureRequestContext()` join the transaction of a running handler. Both pass a new fork,
 * which has no transaction, to `TransactionContext.create()`. MikroORM has no hook for that, nor for the end of the decorated
 * call, so this wraps the method. Calls outside of a handler pass unchanged. Idempotent.
 * @returns false if the app's copy of `@mikro-orm/core` cannot be found
 */
export function joinRequestContexts(em: object): boolean {
  const TransactionContext = findCore(em)?.TransactionContext;
  if (TransactionContext === undefined) return false;
  if (patched.has(TransactionContext)) return true;
  patched.add(TransactionContext);
  const create = TransactionContext.create.bind(TransactionContext);
  TransactionContext.create = (fork, next) => {
    const watch = transactionContext.getStore()?.watch;
    // The decorators' fork follows the current context. A fork of `transactional()` does not, and has no transaction yet.
    const joins = watch?.isRunning === true && configs.get(watch.tracker) === fork.config && fork.isInTransaction();
    if (!joins) return create(fork, next);
    const call = Promise.resolve(next());
    watch.join(call);
    return call;
  };
  return true;
}

/** Not imported, so that a bundler does not look for the package in apps that lack it. */
function findCore(em: object): MikroOrmCore | undefined {
  for (const from of [import.meta.url, join(process.cwd(), 'package.json')]) {
    try {
      const core = createRequire(from)('@mikro-orm/core') as MikroOrmCore;
      if (em instanceof core.EntityManager) return core;
    } catch {
      // It is not installed there.
    }
  }
  return undefined;
}

/** By the tracker of a transaction: the configuration of its MikroORM instance, since an app may have several. */
export const configs = new WeakMap<object, unknown>();

const patched = new WeakSet<object>();

interface MikroOrmCore {
  readonly EntityManager: new () => unknown;
  readonly TransactionContext: {
    create: (fork: { readonly config: unknown; isInTransaction(): boolean }, next: () => unknown) => unknown;
  };
}
