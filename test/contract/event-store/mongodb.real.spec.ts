// @module-tag starts-first
import type { Type } from '@nestjs/common';
import { Controller, Logger } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { MongoClient } from 'mongodb';
import type { ClientSession } from 'mongodb';
import mongoose from 'mongoose';
import type { StanEventStore } from 'nestjs-stan';
import { StanEventPattern, StanParked, StanTransaction, UnfinishedHandlerError, durableQueue } from 'nestjs-stan';
import { MongoEventStore, fromMongo, fromMongoose } from 'nestjs-stan/mongodb';
import type { MongoEventStoreOptions, StanMongo } from 'nestjs-stan/mongodb';
import { eventStoreContract, outboxContract } from 'nestjs-stan/testing';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { withRunningHandler } from '../../../lib/core/errors/delivery.js';
import { runCli } from '../../../lib/cli/run-cli.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import type { TicketEvent } from '../../support/versioned-service.js';
import { ticketVersions } from '../../support/versioned-service.js';
import { fresh } from '../../support/fresh.js';
import { MongoServer, describeWithMongo, useMongo } from '../../support/mongodb/use-mongodb.js';
import { runCommand } from '../../support/run-command.js';
import { checkSharedInbox } from '../../support/shared-inbox.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { testIo } from '../../support/test-io.js';
import { eventually, latch, quietFor, withDeadline } from '../../support/wait.js';

const rules = { stream: 'ticket', key: 'k', first: 0, mode: 'every', unknownKey: 'first' } as const;
const parkedFacts = {
  handler: 'updated',
  subject: 'ticket:updated',
  sequence: 1,
  timestampNs: 0,
  headerText: '',
  payload: Buffer.from('{}'),
  parkedAtMs: 0,
  attempts: 0,
  notBeforeMs: 0,
  lastError: undefined,
};

describeWithMongo('MongoEventStore', () => {
  const mongo = useMongo();

  const connect = async (options: object = {}, url = mongo.server.url) => {
    const client = await new MongoClient(url, options).connect();
    cleanUpAfterTest(() => client.close());
    return client;
  };
  const storeOn = async (adapter: StanMongo<ClientSession>, options?: MongoEventStoreOptions) => {
    const store = new MongoEventStore(adapter, options);
    await store.prepare();
    return store;
  };
  /** A store, and a collection that its handlers write to. */
  const createFixture = async (options?: MongoEventStoreOptions) => {
    const name = mongo.database();
    const effects = await mongo.client.db(name).createCollection<{ _id: string }>('effects');
    return { name, effects, store: await storeOn(fromMongo(mongo.client, name), options) };
  };

  const atEnd: (() => Promise<unknown>)[] = [];
  afterAll(async () => {
    for (const close of atEnd) await close();
  });
  const adapters: Record<string, () => StanMongo<ClientSession>> = {
    mongodb: () => fromMongo(mongo.client, mongo.database()),
    'a client that leaves numbers and bytes as BSON': () => {
      const client = new MongoClient(mongo.server.url, { promoteValues: false, promoteLongs: false });
      atEnd.push(() => client.close());
      return fromMongo(client, mongo.database());
    },
    'mongoose, from the moment it begins to connect': () => {
      const connection = mongoose.createConnection(`${mongo.server.url}${mongo.database()}`);
      atEnd.push(() => connection.close());
      return fromMongoose(connection);
    },
  };
  for (const [name, adapter] of Object.entries(adapters)) {
    describe(`over ${name}`, () => {
      let made: Promise<StanEventStore> | undefined;
      for (const { title, run } of eventStoreContract(() => (made ??= storeOn(adapter())))) it(title, run);
      for (const { title, run } of outboxContract(() => (made ??= storeOn(adapter())))) it(`outbox: ${title}`, run);
    });
  }

  it.each([true, false])('warns at startup only if the strict server API restricts it (strict: %s)', async (strict) => {
    const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    cleanUpAfterTest(() => warn.mockRestore());
    await storeOn(fromMongo(await connect({ serverApi: { version: '1', strict } }), mongo.database()));
    expect(warn.mock.calls).toEqual(strict ? [[expect.stringMatching(/serverApi\.strict.*killed process/)]] : []);
  });

  it('never interprets a key as a query operator', async () => {
    const { store } = await createFixture();
    const entity = { consumer: 'orders', stream: 'ticket', key: '17', version: 2 };
    await store.transaction((session) => store.park(session, { ...entity, ...parkedFacts }, 0));
    const hostile = { ...entity, key: { $ne: '' } as never };
    const calls = [
      () => store.listParked('orders', { key: hostile.key, limit: 10 }),
      () => store.listParked(hostile.key, { limit: 10 }),
      () => store.transaction((session) => store.skip(session, hostile)),
      () => store.transaction((session) => store.retryParked(session, hostile)),
      () => store.transaction((session) => store.takeParked(session, hostile)),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
    expect(await new StanParked(store, 'orders').list({ key: 17 as never })).toHaveLength(1);
  });

  it('rejects a server without transactions, and explains how to enable them', async () => {
    const standalone = await MongoServer.start({ as: 'standalone' });
    cleanUpAfterTest(() => standalone.close());
    const store = new MongoEventStore(fromMongo(await connect({}, standalone.url)));
    await expect(store.prepare()).rejects.toMatchObject({ code: 'STAN_NO_REPLICA_SET', found: 'standalone' });
  });

  it.each(['', '?directConnection=true'])(
    'rejects a replica set that was not initiated, with the URL %j',
    async (query) => {
      const server = await MongoServer.start({ as: 'notInitiated' });
      cleanUpAfterTest(() => server.close());
      const client = new MongoClient(`${server.url}${query}`, { serverSelectionTimeoutMS: 2_000 });
      cleanUpAfterTest(() => client.close());
      const prepared = new MongoEventStore(fromMongo(client)).prepare();
      await expect(prepared).rejects.toMatchObject({ code: 'STAN_NO_REPLICA_SET', found: 'notInitiated' });
    },
  );

  it('rejects a value that is not a client, and a connection that was never opened', async () => {
    expect(() => fromMongo('mongodb://localhost' as never)).toThrow(/expected a MongoClient/);
    expect(() => fromMongoose(undefined as never)).toThrow(/expected a Connection/);
    const unopened = new MongoEventStore(fromMongoose(mongoose.createConnection()));
    await expect(unopened.prepare()).rejects.toThrow(/await mongoose.connect\(url\) first/);
  });

  it('rejects collections created by a newer release', async () => {
    const { name, store } = await createFixture();
    await mongo.client.db(name).collection<{ _id: number }>('nestjs_stan.migrations').insertOne({ _id: 2 });
    await store.prepare();
    const again = new MongoEventStore(fromMongo(mongo.client, name));
    await expect(again.prepare()).rejects.toMatchObject({ code: 'STAN_STORE_SCHEMA', found: 2 });
  });

  it('recreates dropped indexes, so that polling for due events reads no payloads', async () => {
    const { name, store } = await createFixture();
    const parked = mongo.client.db(name).collection('nestjs_stan.parked');
    await parked.dropIndexes();
    await new MongoEventStore(fromMongo(mongo.client, name)).prepare();
    expect(await parked.indexes()).toHaveLength(4);
    await parked.insertMany(
      Array.from({ length: 50 }, (_, version) => ({
        ...parkedFacts,
        consumer: 'orders',
        stream: 'ticket',
        key: 'k',
        version,
        due: version < 3,
      })),
    );
    const commands: object[] = [];
    const client = await connect({ monitorCommands: true });
    client.on('commandStarted', ({ commandName, command }) => {
      if (commandName === 'find') commands.push(command);
    });
    const poller = new MongoEventStore(fromMongo(client, name));
    expect(await poller.dueParked(['orders', 'mails'], 1, 10)).toHaveLength(3);
    expect(await store.dueParked(['orders'], 1, 10, ['ticket:updated'])).toEqual([]);
    const { filter, projection, sort } = commands.at(-1) as Record<string, never>;
    const plan = await parked.find(filter, { projection }).sort(sort).explain('executionStats');
    expect(plan['executionStats']).toMatchObject({ nReturned: 3, totalDocsExamined: 0 });
  });

  it('rejects a secondary of a replica set', async () => {
    const [first, second] = [await MongoServer.start(), await MongoServer.start({ as: 'notInitiated' })];
    cleanUpAfterTest(() => Promise.all([first.close(), second.close()]));
    const admin = (await connect({}, first.url)).db('admin');
    const { config } = await admin.command({ replSetGetConfig: 1 });
    const member = { _id: 1, host: `127.0.0.1:${second.port}`, priority: 0, votes: 0 };
    const changed = { ...config, version: config.version + 1, members: [...config.members, member] };
    await admin.command({ replSetReconfig: changed });
    const client = await connect({}, `${second.url}?directConnection=true`);
    const hasPrimary = async () => (await client.db('admin').command({ hello: 1 }))['primary'] !== undefined;
    await eventually(async () => expect(await hasPrimary()).toBe(true), { timeoutMs: 60_000 });
    await expect(new MongoEventStore(fromMongo(client)).prepare()).rejects.toMatchObject({
      code: 'STAN_STORE_READ_ONLY',
    });
  });

  it('retries a transaction after a write conflict, and keeps only its last run', async () => {
    const { store, effects } = await createFixture();
    await effects.insertOne({ _id: 'counter' });
    let runs = 0;
    const count = () =>
      store.transaction(async (session) => {
        runs += 1;
        await effects.updateOne({ _id: 'counter' }, { $inc: { events: 1 } }, { session });
      });
    await Promise.all(Array.from({ length: 10 }, count));
    expect(await effects.findOne()).toEqual({ _id: 'counter', events: 10 });
    expect(runs).toBeGreaterThan(10);
  });

  it('gives up after lockWaitMs', async () => {
    const { store, effects } = await createFixture({ lockWaitMs: 200 });
    await effects.insertOne({ _id: 'counter' });
    const write = (session: ClientSession) =>
      effects.updateOne({ _id: 'counter' }, { $inc: { events: 1 } }, { session });
    await store.transaction(async (session) => {
      await write(session);
      const error: unknown = await store.transaction(write).catch((thrown: unknown) => thrown);
      // Otherwise the transport would repeat it for another `lockWaitMs`.
      expect([error, store.isConflict(error)]).toMatchObject([{ code: 112 }, false]);
    });
  });

  it('rejects with the causes, without a retry, if the callback has swallowed a database error', async () => {
    const { store, effects } = await createFixture();
    await effects.insertOne({ _id: 'a' });
    let runs = 0;
    const outcome = store.transaction(async (session) => {
      runs += 1;
      await effects.insertOne({ _id: 'b' }, { session });
      await effects.insertOne({ _id: 'a' }, { session }).catch(() => undefined);
    });
    await expect(outcome).rejects.toThrow(/caught an error of the database.*transactionLifetimeLimitSeconds/);
    expect(runs).toBe(1);
    expect(await effects.countDocuments()).toBe(1);
  });

  it("names the time limit after which the server aborted a handler's transaction", async () => {
    const server = await MongoServer.start({ args: ['--setParameter', 'transactionLifetimeLimitSeconds=1'] });
    cleanUpAfterTest(() => server.close());
    const client = await connect({}, server.url);
    const store = await storeOn(fromMongo(client, 'shop'));
    const limit = { setting: 'transactionLifetimeLimitSeconds', value: '1 s' };
    expect(await store.transactionLimit()).toEqual({ ...limit, ms: 1_000 });
    const effects = await client.db('shop').createCollection('effects');
    const outcome = store.transaction(async (session) => {
      await effects.insertOne({}, { session });
      // An operation that is running at the abort fails with MongoDB's own error instead.
      await eventually(async () => (await client.db().admin().serverStatus()).transactions.currentOpen === 0);
      await effects.insertOne({}, { session });
    });
    await expect(outcome).rejects.toMatchObject({ code: 'STAN_TRANSACTION_TIMEOUT', ...limit });
  });

  it('retries a transaction that the server lost in a restart', async () => {
    // On a busy machine the restart outlasts the defaults of both limits.
    const server = await MongoServer.start({ args: ['--setParameter', 'transactionLifetimeLimitSeconds=120'] });
    cleanUpAfterTest(() => server.close());
    const store = await storeOn(fromMongo(await connect({}, server.url), 'orders'), { lockWaitMs: 120_000 });
    let runs = 0;
    const isFirst = await store.transaction(async (session) => {
      runs += 1;
      const isNew = await store.recordInbox(session, 'orders', 'e1', 0);
      if (runs === 1) await server.restart();
      return isNew;
    });
    expect([isFirst, runs]).toEqual([true, 2]);
  }, 180_000);

  it("waits for a server that is down for longer than mongoose's bufferTimeoutMS", async () => {
    const proxy = await startTcpProxy(() => mongo.server.port);
    const url = `mongodb://127.0.0.1:${proxy.port}/${mongo.database()}?directConnection=true&heartbeatFrequencyMS=500`;
    const connection = await new mongoose.Mongoose({ bufferTimeoutMS: 50 }).createConnection(url).asPromise();
    cleanUpAfterTest(() => connection.close());
    const store = await storeOn(fromMongoose(connection));
    proxy.refuse();
    proxy.cut();
    await eventually(() => connection.readyState === mongoose.ConnectionStates.disconnected);
    const recorded = store.transaction((session) => store.recordInbox(session, 'orders', 'e1', 0));
    await quietFor(200);
    proxy.restore();
    expect(await recorded).toBe(true);
  });

  it('sweeps the outbox on a server that is too slow for the write timeout', async () => {
    const server = await MongoServer.start({ args: ['--setParameter', 'enableTestCommands=1'] });
    cleanUpAfterTest(() => server.close());
    const client = await connect({}, server.url);
    // The fail point expires every limit, whereas a slow server exceeds only the short one.
    const dropLongLimit = (argument) =>
      argument?.maxTimeMS >= 1_000 ? { ...argument, maxTimeMS: undefined } : argument;
    const database = client.db('orders');
    const getCollection = database.collection.bind(database);
    database.collection = (name, options) => {
      const collection = getCollection(name, options);
      for (const method of ['find', 'findOne', 'aggregate', 'updateOne', 'updateMany']) {
        const call = collection[method].bind(collection);
        collection[method] = (...args) => call(...args.map(dropLongLimit));
      }
      return collection as never;
    };
    const store = await storeOn({ ...fromMongo(client), connect: async () => ({ client, database }) });
    await client.db('admin').command({ configureFailPoint: 'maxTimeAlwaysTimeOut', mode: 'alwaysOn' });
    const sweeps = outboxContract(() => store).filter(({ title }) => title.includes('sweep'));
    expect(sweeps).toHaveLength(3);
    for (const { run } of sweeps) await run();
  });

  it("aborts transactions that a dead process left open, whatever the client's read concern", async () => {
    const name = mongo.database();
    const store = await storeOn(fromMongo(await connect({ readConcernLevel: 'majority' }), name));
    const proxy = await startTcpProxy(() => mongo.server.port);
    const dying = await connect({ directConnection: true }, `mongodb://127.0.0.1:${proxy.port}/`);
    const member = new MongoEventStore(fromMongo(dying, name), { lockWaitMs: 0 });
    const event = { ...rules, consumer: 'orders', version: 0 };
    const [hasLock, isOver] = [latch(), latch()];
    const dead = member.transaction(async (session) => {
      await member.advance(session, event);
      hasLock.open();
      await isOver.promise;
    });
    await hasLock.wait();
    // Drop the connection silently, as if the machine had died.
    await proxy.close();
    expect(await store.transaction((session) => store.advance(session, event))).toBe('next');
    isOver.open();
    await expect(dead).rejects.toThrow();
  });

  it('removes its records if a handler commits the transaction itself and then fails', async () => {
    const { store } = await createFixture();
    const event = { ...rules, ...parkedFacts, consumer: 'orders', version: 1 };
    await store.transaction((session) => store.advance(session, { ...event, version: 0 }));
    const next = { ...event, version: 2 };
    await store.transaction((session) => store.park(session, next, 0));
    const failure = new Error('fails after its commit');
    const run = (end: (session: ClientSession) => unknown) =>
      store.transaction(async (session) => {
        const found = [
          (await store.takeParked(session, next))?.payload.toString(),
          await store.recordInbox(session, event.consumer, 'id', 0),
          await store.advance(session, event),
        ];
        expect(found).toEqual(['{}', true, 'nextAndParked']);
        await end(session);
        throw failure;
      });
    const early = { code: 'STAN_EARLY_COMMIT', cause: failure };
    await expect(run((session) => session.commitTransaction())).rejects.toMatchObject(early);
    const commitAndBegin = async (session: ClientSession) => {
      await session.commitTransaction();
      session.startTransaction();
    };
    await expect(run(commitAndBegin)).rejects.toMatchObject(early);
    await expect(run(() => undefined)).rejects.toBe(failure);
    await expect(run((session) => session.abortTransaction())).rejects.toBe(failure);
    await expect(run((session) => session.commitTransaction())).rejects.toMatchObject(early);
  });

  it('commits the second transaction of a handler that has committed the first itself', async () => {
    const { store, effects } = await createFixture();
    await store.transaction(async (session) => {
      await store.recordInbox(session, 'orders', 'e1', 0);
      await session.commitTransaction();
      session.startTransaction();
      await effects.insertOne({ _id: 'a' }, { session });
    });
    expect(await effects.countDocuments()).toBe(1);
  });

  it('releases the locks of a handler whose run was given up, and rejects its later writes', async () => {
    const connection = await mongoose.createConnection(`${mongo.server.url}${mongo.database()}`).asPromise();
    cleanUpAfterTest(() => connection.close());
    const Order = connection.model('Order', new mongoose.Schema({ _id: String, paid: Number }));
    await Order.create({ _id: 'a', paid: 0 });
    const store = await storeOn(fromMongoose(connection), { lockWaitMs: 500 });
    const failure = new UnfinishedHandlerError('order:paid', 1, 1_000);
    const lateWrites: (() => Promise<unknown>)[] = [];
    const run = store.transaction(async (session) => {
      await store.recordInbox(session, 'orders', 'e1', 0);
      const order = await Order.findById('a').session(session).orFail();
      lateWrites.push(
        () => order.$inc('paid', 1).save(),
        () => order.updateOne({ $inc: { paid: 1 } }).exec(),
        () => order.deleteOne().exec(),
        () => Order.collection.insertOne({ paid: 1 }, { session }),
      );
      throw failure;
    });
    await expect(run).rejects.toBe(failure);
    expect(await store.transaction((session) => store.recordInbox(session, 'orders', 'e1', 0))).toBe(true);
    for (const write of lateWrites) await expect(write()).rejects.toThrow();
    expect(await Order.find().lean()).toMatchObject([{ _id: 'a', paid: 0 }]);
  });

  it('frees the locks of a handler that is given up during an operation, and ends its session when it returns', async () => {
    const { store, effects } = await createFixture();
    await effects.insertOne({ _id: 'a' });
    const returned = latch();
    let used: ClientSession | undefined;
    const slow = { $where: 'sleep(100000) || true' };
    const run = store.transaction(async (session) => {
      used = session;
      await store.recordInbox(session, 'orders', 'e1', 0);
      const insert = () => effects.insertOne({ _id: 'late' }, { session });
      const handler = effects.findOne(slow, { session }).then(insert, insert);
      const ended = expect(handler)
        .rejects.toThrow()
        .then(() => returned.promise);
      const running = [{ $currentOp: {} }, { $match: { 'command.find': 'effects' } }];
      await eventually(() => mongo.client.db('admin').aggregate(running).hasNext());
      throw withRunningHandler(new UnfinishedHandlerError('order:paid', 1, 1_000), ended);
    });
    await expect(withDeadline(run)).rejects.toBeInstanceOf(UnfinishedHandlerError);
    expect(await store.transaction((session) => store.recordInbox(session, 'orders', 'e1', 0))).toBe(true);
    expect(used?.hasEnded).toBe(false);
    returned.open();
    await eventually(() => used?.hasEnded === true);
    expect(await effects.countDocuments()).toBe(1);
  });

  it('leaves the ids of services with a longer retention when it prunes', async () => {
    const adapter = fromMongo(mongo.client, mongo.database());
    await checkSharedInbox((retentionMs) => storeOn(adapter, { retentionMs }));
  });

  it('reports the transaction of a run that was given up as ended, so that the relay stops polling for it', async () => {
    const { store } = await createFixture();
    let handle: unknown;
    const outbox = store.openOutbox('orders', (ended?: unknown) => (handle = ended));
    await outbox.prepare();
    const failure = new UnfinishedHandlerError('order:paid', 1, 1_000);
    const event = { subject: 'order:shipped', id: 'e1', headerText: '', payload: Buffer.from('{}'), addedAtMs: 0 };
    const run = store.transaction(async (session) => {
      await outbox.add(session, { ...event, key: undefined, ttlMs: undefined, dueAtMs: undefined });
      throw failure;
    });
    await expect(run).rejects.toBe(failure);
    const { ended } = await outbox.round((round) => round.inspect('relay', [handle]));
    expect(ended).toHaveLength(1);
  });

  it("records in the app's own transaction, and leaves it intact on a conflict with another", async () => {
    const { store, effects } = await createFixture();
    const event = { ...rules, ...parkedFacts, consumer: 'orders', version: 1 };
    await mongo.client.withSession((session) =>
      session.withTransaction(async () => {
        await effects.insertOne({ _id: 'a' }, { session });
        expect(await store.recordInbox(session, 'orders', 'e1', 0)).toBe(true);
        expect(await store.park(session, event, 0)).toBe(true);
        await expect(store.transaction((other) => store.takeParked(other, event))).resolves.toBe(undefined);
      }),
    );
    expect(await effects.countDocuments()).toBe(1);
    expect(await store.listParked('orders', { limit: 2 })).toHaveLength(1);
  });

  it("imports a service's existing versions with the statement from the docs", async () => {
    const { name, store } = await createFixture();
    const tickets = mongo.client.db(name).collection('tickets');
    const { insertedId } = await tickets.insertOne({ version: 4 });
    const page = await readFile(join(import.meta.dirname, '../../../docs/consistency/mongodb.md'), 'utf8');
    const [, statement = ''] = /```js\n([^`]*)```/.exec(page.split('### Importing existing versions')[1]!) ?? [];
    const pipeline = runInNewContext(statement, { db: { tickets: { aggregate: JSON.stringify } } }) as string;
    const entity = { ...rules, consumer: 'orders', key: String(insertedId) };
    const advance = (version: number) => store.transaction((session) => store.advance(session, { ...entity, version }));
    const takeOver = () => tickets.aggregate(JSON.parse(pipeline) as object[]).toArray();
    await takeOver();
    expect([await advance(4), await advance(6), await advance(5)]).toEqual(['stale', 'early', 'next']);
    // Running the statement again keeps the versions that were applied in the meantime.
    await takeOver();
    expect(await advance(5)).toBe('stale');
  });

  contract('the handlers of a service with mongoose', (t) => {
    it.each([false, true])(
      'are named at the start if they cannot get the session (transactionAsyncLocalStorage: %s)',
      async (transactionAsyncLocalStorage) => {
        const own = new mongoose.Mongoose({ transactionAsyncLocalStorage });
        const connection = await own.createConnection(`${mongo.server.url}${mongo.database()}`).asPromise();
        cleanUpAfterTest(() => connection.close());
        const inbox = { id: 'header' } as const;
        @Controller()
        class Payments {
          @StanEventPattern(fresh('a'), { inbox })
          payloadOnly(@Payload() _event: unknown) {}
          @StanEventPattern(fresh('b'), { inbox })
          undecorated(_event: unknown) {}
          @StanEventPattern(fresh('c'), { inbox })
          withSession(@Payload() _event: unknown, @StanTransaction() _session: unknown) {}
          @StanEventPattern(fresh('d'), { inbox })
          withContext(@Ctx() _context: unknown) {}
          @StanEventPattern(fresh('e'))
          withoutInbox(@Payload() _event: unknown) {}
        }
        const store = new MongoEventStore(fromMongoose(connection));
        const { log } = await t.app({ controllers: [Payments], server: { store, subscription: durableQueue('shop') } });
        const warning = /Payments.payloadOnly and 1 more take neither .*transactionAsyncLocalStorage/;
        expect(log.filter(({ level }) => level === 'warn').map(({ text }) => text)).toEqual(
          transactionAsyncLocalStorage ? [] : [expect.stringMatching(warning)],
        );
      },
    );

    it('fail the start if transactionAsyncLocalStorage is not set, and leave it unset', async () => {
      const own = new mongoose.Mongoose();
      const store = new MongoEventStore(fromMongoose(own.createConnection()));
      @Controller()
      class Payments {
        @StanEventPattern(fresh('a'), { inbox: { id: 'header' } })
        paid(@Ctx() _context: unknown) {}
      }
      const starting = t.app({ controllers: [Payments], server: { store, subscription: durableQueue('shop') } });
      await expect(starting).rejects.toThrow(/transactionAsyncLocalStorage/);
      expect(own.get('transactionAsyncLocalStorage')).toBeUndefined();
    });

    it("write in their event's transaction without being passed a session, and find --database finds the event", async () => {
      const own = new mongoose.Mongoose();
      own.set('transactionAsyncLocalStorage', true);
      const url = `${mongo.server.url}${mongo.database()}`;
      const connection = await own.createConnection(url).asPromise();
      cleanUpAfterTest(() => connection.close());
      const Ticket = connection.model('Ticket', new own.Schema({ _id: String, version: Number }));
      await Ticket.createCollection();
      const [subject, service] = [fresh('ticket'), fresh('orders')];
      const store = new MongoEventStore(fromMongoose(connection), { sweepMs: 100 });
      const failures: unknown[] = [];
      let runs = 0;
      const controller = listener(subject, async ({ id, version }) => {
        runs += 1;
        await new Ticket({ _id: `${id}.${version}`, version: runs }).save();
        if (runs === 1) throw new Error('fails after its write');
      });
      const { server } = await t.app({
        controllers: [controller],
        server: { store: () => store, subscription: durableQueue(service) },
      });
      server.on('handlerError', ({ error }) => failures.push(error));
      const client = await t.client();
      for (const version of [0, 1, 3]) await client.emitAsync(subject, { id: 'a', version }, { id: `a.${version}` });
      const parked = new StanParked(store, service);
      await t.eventually(async () => (await Ticket.countDocuments()) === 2 && (await parked.list()).length === 1);
      // The first run left neither its ticket nor its version; otherwise the second run would have been stale.
      expect(await Ticket.find().sort({ version: 1 }).lean()).toMatchObject([{ _id: 'a.0' }, { _id: 'a.1' }]);
      expect(failures).toHaveLength(1);

      const find = async (id: string, ...flags: string[]) => {
        const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl, cliEnv } = t.broker;
        const io = testIo({ env: { NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL: monitoringUrl, ...cliEnv } });
        const exitCode = await runCli(['find', subject, '--id', id, '--database', url, '--json', ...flags], io);
        return { exitCode, err: io.err(), records: exitCode === 0 ? JSON.parse(io.out())[0].eventStore : undefined };
      };
      expect((await find('a.1')).records).toEqual([{ service, state: 'handled as version 1 of ticket a' }]);
      expect((await find('a.3')).records).toEqual([
        { service, state: expect.stringMatching(/^parked since 2\S+Z, as version 3 of ticket a$/) },
        { service, state: 'version 3 is not handled yet: ticket a is at 1' },
      ]);
      await store.transaction((session) => store.recordInbox(session, `${service}/${subject}`, 'a.1', 0));
      expect((await find('a.1')).records[0]).toEqual({ service, state: expect.stringMatching(/^handled .*as a.1$/) });
      const elsewhere = await find('a.1', '--schema', 'other');
      expect(elsewhere).toMatchObject({ exitCode: 2, err: expect.stringContaining('begin with "other"') });

      const others = [`${service}-v2/${subject}`, `${service}/eu/${subject}`];
      for (const other of others)
        await store.transaction((session) => store.recordInbox(session, other, 'a.1', Date.now()));
      await store.transaction((session) => store.recordInbox(session, `${service}/paid`, 'a.1', Date.now()));
      await store.transaction((session) => store.recordRun(session, `${service}/paid#runs`, 'a.1#1', Date.now()));
      await server.close();
      await t.eventually(async () => {
        const { out, err } = await runCommand(t.broker, 'forget', service, '--database', url, '--yes');
        expect(out + err).toMatch(/1 version, 2 inbox ids, 1 parked event, \d+ run record/);
      });
      const left = async (name: string) =>
        connection
          .collection(`nestjs_stan.${name}`)
          .distinct('_id.consumer', { '_id.consumer': { $ne: '_retention' } });
      expect([await left('inbox'), await left('versions'), await parked.list()]).toEqual([others, [], []]);
    });
  });
});

function listener(subject: string, handle: (event: TicketEvent) => Promise<void>): Type {
  @Controller()
  class Tickets {
    @StanEventPattern(subject, { version: ticketVersions, retry: { delayMs: 1, attempts: 2 }, ackWaitMs: 5_000 })
    async updated(@Payload() event: TicketEvent) {
      await handle(event);
    }
  }
  return Tickets;
}
