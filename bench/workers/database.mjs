// Services that write one row per event, exactly once.
import { setImmediate } from 'node:timers';

import { loadClient } from '../clients/index.mjs';
import { startMeter, uniqueName } from '../harness/meter.mjs';

const [size, concurrency] = [100, 2];
const inbox = { id: ({ id }) => id };
let database;
let closePrevious;
let burst;

/** Each returns the client, its options, and the handler. `onCommit` gets the number of events that were committed. */
const services = {
  async batch(db, _consumer, onCommit) {
    const { StanBatch } = await import('nestjs-stan');
    const batch = new StanBatch((views, tx) => db.insert(tx, views), { size, concurrency, inbox });
    const handle = async (view, context) => {
      await batch.add(view, context);
      onCommit(1);
    };
    return ['nestjs-stan', { handler: 'io', store: db.store, maxInFlight: 400 }, handle];
  },

  inbox: perEvent({ inbox }),

  version: perEvent({ version: { stream: 'view', key: ({ entity }) => entity, version: ({ version }) => version } }),

  rawBatch(db, consumer, onCommit) {
    const queue = [];
    let running = 0;
    const drain = async () => {
      while (queue.length > 0) {
        const entries = queue.splice(0, size);
        const views = entries.map(({ view }) => view);
        await db.rawTransaction(consumer, views);
        for (const { ack } of entries) ack();
        onCommit(entries.length);
      }
      running -= 1;
    };
    const handle = (view, ack) => {
      queue.push({ view, ack });
      if (running === concurrency) return;
      running += 1;
      setImmediate(drain);
    };
    return ['raw client', { handler: 'manual', maxInFlight: 400 }, handle];
  },

  rawInbox(db, consumer, onCommit) {
    const handle = async (view, ack) => {
      await db.rawTransaction(consumer, [view]);
      ack();
      onCommit(1);
    };
    return ['raw client', { handler: 'manual', maxInFlight: 64 }, handle];
  },
};

function perEvent(options) {
  return (db, _consumer, onCommit) => {
    const handle = async (view, context) => {
      await db.insert(context.getTransaction(), [view]);
      onCommit(1);
    };
    return ['nestjs-stan', { handler: 'io', store: db.store, maxInFlight: 64, concurrency: 32, ...options }, handle];
  };
}

/** Starts a new service on a backlog. */
export async function ingest({ count, ...setup }) {
  database ??= await openDatabase(setup.database);
  await expectBurst({ count });
  const close = await subscribeService(setup);
  const result = await awaitBurst();
  await closePrevious?.();
  closePrevious = close;
  return result;
}

/** Starts a service that runs until the case ends. */
export async function startService(setup) {
  database = await openDatabase(setup.database);
  await subscribeService(setup);
}

export async function expectBurst({ count }) {
  await database.clear();
  burst = { count, written: 0 };
  burst.done = new Promise((resolve) => (burst.finish = resolve));
  burst.result = measureBurst(burst);
}

export function awaitBurst() {
  return burst.result;
}

/** Measures from the first event's arrival until all rows are committed. */
async function measureBurst({ count, done }) {
  await done;
  // A handler with `inbox` returns before its commit.
  let rows = await database.countRows();
  while (rows < count) rows = await database.countRows();
  if (rows !== count) throw new Error(`${count} events were written as ${rows} rows`);
  return burst.stopMeter(count);
}

async function subscribeService({ service, broker, subject }) {
  const group = uniqueName();
  const onCommit = (events) => (burst.written += events) === burst.count && burst.finish();
  const [client, options, handle] = await services[service](database, `${group}/${subject}`, onCommit);
  const { subscribe } = await loadClient(client, broker);
  return subscribe(broker, { subjects: [subject], group, ...options }, (view, context) => {
    burst.stopMeter ??= startMeter();
    return handle(view, context);
  });
}

function openDatabase({ kind, url }) {
  return kind === 'postgres' ? openPostgres(url) : openMongoDb(url);
}

async function openPostgres(connectionString) {
  const { default: pg } = await import('pg');
  const { fromPg, PostgresEventStore } = await import('nestjs-stan/postgres');
  // The store leaves one connection free.
  const pool = new pg.Pool({ connectionString, max: 11, pipeline: true });
  const rawPool = new pg.Pool({ connectionString, max: 10, pipeline: true });
  const store = new PostgresEventStore(fromPg(pool), { schema: 'bench' });
  await store.prepare();
  await pool.query('CREATE TABLE IF NOT EXISTS bench.views (id text, page text, ms int)');

  const insert = (client, views) =>
    views.length === 1
      ? client.query('INSERT INTO bench.views VALUES ($1, $2, $3)', [views[0].id, views[0].page, views[0].ms])
      : client.query(
          'INSERT INTO bench.views SELECT * FROM unnest($1::text[], $2::text[], $3::int[])',
          ['id', 'page', 'ms'].map((column) => views.map((view) => view[column])),
        );
  const recordIds = async (client, consumer, ids) => {
    const [source, value] =
      ids.length === 1 ? ['VALUES ($1, $2, $3)', ids[0]] : ['SELECT $1, unnest($2::text[]), $3', ids];
    const text = `INSERT INTO bench.inbox (consumer, message_id, handled_at) ${source} ON CONFLICT DO NOTHING RETURNING message_id`;
    const { rows } = await client.query(text, [consumer, value, Date.now()]);
    return new Set(rows.map((row) => row.message_id));
  };
  return {
    store,
    insert,
    clear: () => pool.query('TRUNCATE bench.views, bench.inbox'),
    countRows: async () => Number((await pool.query('SELECT count(*) FROM bench.views')).rows[0].count),
    async rawTransaction(consumer, views) {
      const client = await rawPool.connect();
      const [, newIds] = await Promise.all([
        client.query('BEGIN ISOLATION LEVEL READ COMMITTED'),
        recordIds(client, consumer, views.map(({ id }) => id).sort()),
      ]);
      const newViews = views.filter(({ id }) => newIds.has(id));
      if (newViews.length > 0) await insert(client, newViews);
      await client.query('COMMIT');
      client.release();
    },
  };
}

async function openMongoDb(url) {
  const { MongoClient } = await import('mongodb');
  const { fromMongo, MongoEventStore } = await import('nestjs-stan/mongodb');
  const client = await new MongoClient(url).connect();
  const store = new MongoEventStore(fromMongo(client));
  await store.prepare();
  const name = uniqueName();
  let views;
  let round = 0;
  return {
    store,
    insert: (session, documents) => views.insertMany(documents, { session }),
    // A new collection is much faster than deleting the documents.
    clear: async () => (views = await client.db().createCollection(`${name}-${(round += 1)}`)),
    countRows: () => views.countDocuments(),
  };
}
