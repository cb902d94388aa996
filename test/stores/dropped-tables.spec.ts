import type { StanEventStore } from 'nestjs-stan';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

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

  it('works without the column for digests, and uses it once it is added', async () => {
    const schema = postgres.schema();
    const store = open(schema);
    await store.prepare();
    const entity = {
      consumer: 'orders',
      stream: 'ticket',
      key: 'a',
      first: 0,
      mode: 'every',
      unknownKey: 'first',
    } as const;
    const advance = (version: number) =>
      store.transaction((tx) => store.advance(tx, { ...entity, version, digest: `${version}:` }));
    await postgres.pool.query(`ALTER TABLE ${schema}.versions DROP COLUMN digest`);
    await expect(advance(0)).rejects.toThrow('digest');
    expect(await advance(0)).toBe('next');

    await open(schema).prepare();
    await store.dueParked(['orders'], 0, 1);
    expect(await advance(1)).toBe('next');
    expect(await store.transaction((tx) => store.readDigest(tx, { ...entity, version: 1 }))).toBe('1:');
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
