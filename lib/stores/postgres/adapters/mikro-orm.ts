import { wrapKnexPool } from '../pools.js';
import { createAdapter } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';
import { transact } from './transact.js';

/**
 * Adapter for `MikroORM` with `@mikro-orm/postgresql`. Handlers get a forked `EntityManager`, which is flushed before
 * the commit. An injected `EntityManager` joins the same transaction.
 * @publicApi
 */
export function fromMikroOrm<Manager extends MikroOrmManagerLike>(orm: MikroOrmLike<Manager>): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) => {
    const given: unknown[] = [];
    // MikroORM uses positional `?` placeholders, so a value that is referenced twice is passed twice.
    const positional = text.replace(/\$(\d+)/g, (_, number: string) => {
      given.push(values[Number(number) - 1]);
      return '?';
    });
    return (await manager.execute(positional, given, 'all')) as readonly SqlRow[];
  };
  // MikroORM 6 runs on Knex.
  const em = () => orm.em as { getConnection?(type: 'write'): { getKnex?(): unknown } };
  const begin = <T>(steps: (manager: Manager) => Promise<T>): Promise<T> =>
    // A literal, because importing the enum would load MikroORM.
    orm.em.fork().transactional(steps, { isolationLevel: 'read committed' as never });
  return createAdapter(() => wrapKnexPool(em().getConnection?.('write').getKnex?.()), {
    transaction: (work) => transact({ begin, query }, work),
    query,
  });
}

/** @publicApi */
export interface MikroOrmManagerLike {
  execute(text: string, values: unknown[], method: 'all'): Promise<unknown>;
}

/** @publicApi */
export interface MikroOrmLike<Manager extends MikroOrmManagerLike> {
  readonly em: {
    fork(): {
      transactional<T>(work: (manager: Manager) => Promise<T>, options: { isolationLevel: never }): Promise<T>;
    };
  };
}
