import { Module } from '@nestjs/common';
import { StanModule } from 'nestjs-stan';
import type { StanEventStore } from 'nestjs-stan';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { listenerFor } from '../support/contract.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { ticketVersions } from '../support/versioned-service.js';

async function start(store: StanEventStore): Promise<void> {
  await store.prepare();
  await store.openOutbox!('orders', () => undefined).prepare();
}

const failure = (text: string) => ({ code: 'STAN_STORE_SCHEMA', message: expect.stringContaining(text) });

describe('a Postgres store', () => {
  const postgres = usePostgres();
  const open = (schema: string, migrate?) => new PostgresEventStore(fromPg(postgres.pool), { schema, migrate });

  it.each([
    [['migrations', 'inbox', 'versions', 'parked'], '"inbox", "parked", "versions" were dropped'],
    [['inbox'], '"inbox" was dropped'],
    [['outbox', 'outbox_relays'], '"outbox" was dropped'],
  ])('fails to start if %j were dropped, until migrationSql() has run', async (tables, text) => {
    const schema = postgres.schema();
    await start(open(schema));
    await postgres.pool.query(`DROP TABLE ${tables.map((table) => `${schema}.${table}`).join(', ')}`);
    for (const migrate of ['auto', 'auto', 'check'])
      await expect(start(open(schema, migrate))).rejects.toMatchObject(failure(text));
    await postgres.pool.query(PostgresEventStore.migrationSql({ schema, outbox: true }));
    await start(open(schema));
  });

  it('starts if only the table without records was dropped', async () => {
    const schema = postgres.schema();
    await start(open(schema));
    await postgres.pool.query(`DROP TABLE ${schema}.migrations`);
    await expect(start(open(schema))).resolves.toBeUndefined();
  });

  it('without the column for digests, fails the start of a handler with version, but not of one with inbox', async () => {
    const schema = postgres.schema();
    await open(schema).prepare();
    await postgres.pool.query(`ALTER TABLE ${schema}.versions DROP COLUMN digest`);
    const startHandler = async (options: object, migrate: 'auto' | 'check' | 'off') => {
      const store = new PostgresEventStore(fromPg(postgres.pool), { schema, migrate });
      @Module({
        imports: [StanModule.forRoot({ service: 'orders', store })],
        controllers: [listenerFor('updated', options, () => undefined)],
      })
      class AppModule {}
      await (await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 })).close();
    };
    for (const migrate of ['check', 'off'] as const)
      await expect(startHandler({ version: ticketVersions }, migrate)).rejects.toThrow('lacks the column "digest"');
    await startHandler({ inbox: { id: 'header' } }, 'check');
    await startHandler({ version: ticketVersions }, 'auto');
  });

  it('has no parked events before its tables exist', async () => {
    expect(await open(postgres.schema()).parkedByStream(['orders'])).toEqual([]);
  });
});

describeWithMongo('a MongoDB store', () => {
  const mongo = useMongo();

  it.each([
    ['inbox', 'migrations'],
    ['versions', 'migrations'],
    ['outbox', 'outbox_relays'],
  ])('fails to start if its %s was dropped, until %s is dropped too', async (name, marker) => {
    const database = mongo.database();
    const open = () => new MongoEventStore(fromMongo(mongo.client, database));
    await start(open());
    await mongo.client.db(database).dropCollection(`nestjs_stan.${name}`);
    await expect(start(open())).rejects.toMatchObject(failure(`"nestjs_stan.${name}" was dropped`));
    await expect(start(open())).rejects.toMatchObject(failure(`drop "nestjs_stan.${marker}"`));
    await mongo.client.db(database).dropCollection(`nestjs_stan.${marker}`);
    await start(open());
  });
});
