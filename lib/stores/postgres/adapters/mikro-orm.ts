import { InvalidOptionError } from '../../../core/errors/options.js';
import { instrumentPgPool } from '../transactions/instrument-pool.js';
import { wrapKnexPool, wrapPgPool } from '../transactions/pools.js';
import type { PoolGetter } from '../transactions/pools.js';
import type { TransactionTracker } from '../transactions/transaction-tracker.js';
import { createAdapter, readPoolOption } from '../transactions/adapter.js';
import type { PoolOption, SqlRow, StanSql } from '../transactions/adapter.js';
import { configs, joinRequestContexts } from './mikro-orm-contexts.js';
import { transact } from '../transactions/transact.js';

/**
 * Adapter for `MikroORM` with `@mikro-orm/postgresql`. Handlers get a forked `EntityManager`, which is flushed before
 * the commit. An injected `EntityManager` joins the same transaction, and in a handler so do `@CreateRequestContext()`
 * and `@EnsureRequestContext()`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromMikroOrm<Manager extends object>(
  orm: MikroOrmLike<Manager>,
  options: PoolOption = {},
): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) => {
    assertSqlManager(manager);
    const given: unknown[] = [];
    // MikroORM uses positional `?` placeholders, so a value that is referenced twice is passed twice.
    const positional = text.replace(/\$(\d+)/g, (_, number: string) => {
      given.push(values[Number(number) - 1]);
      return '?';
    });
    return (await manager.execute(positional, given, 'all')) as readonly SqlRow[];
  };
  const { config } = orm as { readonly config?: unknown };
  // A stub has no `config`.
  const canJoin = config === undefined || joinRequestContexts(orm.em);
  const begin = <T>(steps: (manager: Manager) => Promise<T>, tracker: TransactionTracker): Promise<T> => {
    configs.set(tracker, config);
    return orm.em.fork().transactional(steps);
  };
  const source = readPoolOption(options.pool, 'fromMikroOrm()', createPoolGetter(orm));
  const getPool = Object.assign(() => source(), {
    load: () => source.load?.(),
    getWarning: () => source.getWarning?.() ?? (canJoin ? undefined : otherCopyWarning),
  });
  return createAdapter(getPool, {
    transaction: (work) => transact({ begin, query }, work),
    query,
  });
}

/** The types of `@mikro-orm/core` name no driver, so the compiler cannot check this. */
function assertSqlManager(manager: object): asserts manager is MikroOrmManagerLike {
  if (typeof (manager as Partial<MikroOrmManagerLike>).execute === 'function') return;
  throw new InvalidOptionError('orm', 'a MikroORM with the driver @mikro-orm/postgresql', manager.constructor.name, {
    owner: 'fromMikroOrm()',
  });
}

const otherCopyWarning =
  "fromMikroOrm() cannot load the app's copy of @mikro-orm/core, so methods with @CreateRequestContext() or " +
  "@EnsureRequestContext() do not join a handler's transaction: install that package in one version, and keep it out of a bundle";

/** MikroORM 6 runs on Knex, and MikroORM 7 on a pg `Pool`, which it replaces when it reconnects. */
function createPoolGetter(orm: { readonly em: object }): PoolGetter {
  const getConnection = () =>
    (orm.em as { getConnection?(type: 'write'): MikroOrmConnection }).getConnection?.('write');
  let pool: { readonly ending?: boolean } | undefined;
  const getPgPool = () => (pool?.ending === true ? undefined : wrapPgPool(pool));
  const onLoaded = (loaded: object): void => instrumentPgPool((pool = loaded));
  // It rejects if the app has passed its own Kysely dialect.
  const load = () =>
    getPgPool() === undefined
      ? getConnection()
          ?.getNativeClient?.()
          .then(onLoaded, () => undefined)
      : undefined;
  return Object.assign(() => getPgPool() ?? wrapKnexPool(getConnection()?.getKnex?.()), { load });
}

interface MikroOrmConnection {
  getKnex?(): unknown;
  getNativeClient?(): Promise<object>;
}

/** The part of the `EntityManager` of MikroORM's SQL drivers that `fromMikroOrm()` needs. @publicApi */
export interface MikroOrmManagerLike {
  execute(text: string, values: unknown[], method: 'all'): Promise<unknown>;
}

/** The part of a MikroORM instance that `fromMikroOrm()` needs. @publicApi */
export interface MikroOrmLike<Manager extends object> {
  readonly em: {
    fork(): {
      transactional<T>(work: (manager: Manager) => Promise<T>): Promise<T>;
    };
  };
}
