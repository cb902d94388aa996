import { once } from 'node:events';
import { MongoClient } from 'mongodb';
import { StanAdmin } from 'nestjs-stan/admin';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { describe, expect, it, vi } from 'vitest';
import { openDatabase } from '../../lib/cli/shared/database.js';
import { isDoneWithin } from '../../lib/core/util/clock.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { checkStoreAdmin } from '../support/store-admin.js';
import { startTcpProxy } from '../support/tcp-proxy.js';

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

  it.each([
    ['outbox.list()', (admin) => admin.outbox.list()],
    ['parked.list()', (admin) => admin.parked.list()],
  ])("ends %s on a silent connection of the app's client, so that it cannot block later calls", async (_name, list) => {
    const proxy = await startTcpProxy(() => Number(new URL(mongo.server.url).port));
    const client = new MongoClient(`mongodb://127.0.0.1:${proxy.port}/?directConnection=true&retryReads=false`);
    cleanUpAfterTest(() => (proxy.restore(), client.close()));
    await client.db('admin').command({ ping: 1 });
    const admin = new StanAdmin({ stores: [new MongoEventStore(fromMongo(client, mongo.database()))], timeoutMs: 50 });
    const closed = once(client, 'connectionClosed');

    proxy.swallow();
    await expect(list(admin)).rejects.toMatchObject({ code: 'STAN_UNAVAILABLE' });
    expect(await isDoneWithin(8_000, closed)).toBe(true);
  });

  it('limits the queries of --database, and closes it while the server is silent', async () => {
    const name = mongo.database();
    await new MongoEventStore(fromMongo(mongo.client, name)).prepare();
    const proxy = await startTcpProxy(() => Number(new URL(mongo.server.url).port));
    const connect = vi.spyOn(MongoClient.prototype, 'connect');
    cleanUpAfterTest(() => connect.mockRestore());
    const url = `mongodb://127.0.0.1:${proxy.port}/${name}?directConnection=true`;
    const database = await openDatabase({ url, schema: 'nestjs_stan' });
    expect(await database.openAdmin().countParked()).toBe(0);
    expect(connect.mock.contexts[0]).toHaveProperty('options.socketTimeoutMS', 10_000);

    proxy.swallow();
    expect(await isDoneWithin(8_000, database.close())).toBe(true);
  });
});
