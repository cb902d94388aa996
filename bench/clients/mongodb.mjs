// MongoDB for workers/service.mjs, with the same members as the Postgres libraries.

/** The options of the store's transactions. */
const transactionOptions = { readConcern: { level: 'snapshot' }, writeConcern: { w: 'majority' } };

export async function openMongoDb(url, name) {
  const { MongoClient } = await import('mongodb');
  const client = await new MongoClient(Object.assign(new URL(url), { pathname: name }).href).connect();
  const database = client.db();
  const [orders, inbox] = ['orders', 'inbox'].map((collection) => database.collection(collection));
  return {
    database,
    async createStore() {
      const { fromMongo, MongoEventStore } = await import('nestjs-stan/mongodb');
      return new MongoEventStore(fromMongo(client));
    },
    createOrders: () => database.createCollection('orders'),
    countOrders: () => orders.countDocuments(),
    transaction: (work) => client.withSession((session) => session.withTransaction(work, transactionOptions)),
    insertOrder: (session, { id, customer, price }) => orders.insertOne({ _id: id, customer, price }, { session }),
    async recordInbox(session, consumer, id) {
      const change = { $setOnInsert: { handledAt: Date.now() } };
      return (await inbox.updateOne({ _id: { consumer, id } }, change, { session, upsert: true })).upsertedCount === 1;
    },
    drop: () => database.dropDatabase(),
    close: () => client.close(),
  };
}
