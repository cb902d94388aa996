import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { describe, it } from 'vitest';
import { openDatabase } from '../../lib/cli/shared/database.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { checkStoreAdmin } from '../support/store-admin.js';

async function open(url: string, schema: string) {
  const database = await openDatabase({ url, schema });
  cleanUpAfterTest(() => database.close());
  return [database];
}

describe('StanAdmin on Postgres', () => {
  const postgres = usePostgres();

  it('lists and changes waiting events through --database', async () => {
    const schema = postgres.schema();
    await checkStoreAdmin(new PostgresEventStore(fromPg(postgres.pool), { schema }), await open(postgres.url, schema));
  });
});

describeWithMongo('StanAdmin on MongoDB', () => {
  const mongo = useMongo();

  it("lists and changes waiting events through the app's store", async () => {
    await checkStoreAdmin(new MongoEventStore(fromMongo(mongo.client, mongo.database())));
  });

  it('lists and changes waiting events through --database', async () => {
    const url = new URL(mongo.server.url);
    const name = mongo.database();
    url.pathname = `/${name}`;
    await checkStoreAdmin(new MongoEventStore(fromMongo(mongo.client, name)), await open(url.href, 'nestjs_stan'));
  });
});
