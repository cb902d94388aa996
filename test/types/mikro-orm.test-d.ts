import type { EntityManager, MikroORM } from '@mikro-orm/core';
import type { EntityManager as PostgresManager, MikroORM as PostgresOrm } from '@mikro-orm/postgresql';
import { fromMikroOrm, PostgresEventStore } from 'nestjs-stan/postgres';
import { expectTypeOf } from 'vitest';

/** `@mikro-orm/nestjs` provides the instance under both classes. */
export async function takesEitherMikroOrm(core: MikroORM, postgres: PostgresOrm): Promise<void> {
  await new PostgresEventStore(fromMikroOrm(core)).transaction((tx) => {
    expectTypeOf(tx).toExtend<EntityManager>();
    return tx.flush();
  });
  await new PostgresEventStore(fromMikroOrm(postgres)).transaction((tx) => {
    expectTypeOf(tx).toExtend<PostgresManager>();
    return tx.execute('SELECT 1');
  });
  // @ts-expect-error an EntityManager is not the instance
  fromMikroOrm(core.em);
}
