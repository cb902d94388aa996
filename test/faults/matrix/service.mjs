// The service under test in one cell of the fault matrix, set up as the manual shows. `cell.ts` controls it over IPC.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import {
  ClientStan,
  ServerStan,
  StanBatch,
  StanEventPattern,
  StanHealthIndicator,
  StanModule,
  StanOutbox,
  startService,
} from 'nestjs-stan';

const { role, name, database, options } = JSON.parse(process.argv[2]);
const poolSize = 10;
const log = [];
const record = (text) => void log.push(String(text).slice(0, 400));
const logger = { log: record, warn: (text) => record((lastWarning = String(text))), error: record };
const handled = new Set();
const acked = [];
const db = await { postgres: openPostgres, mongodb: openMongo, none: () => undefined }[database.kind]();
let app;
let startError;
let lastWarning;

async function openPostgres() {
  const { default: pg } = await import('pg');
  const { fromPg, PostgresEventStore } = await import('nestjs-stan/postgres');
  const pool = new pg.Pool({ connectionString: database.url, max: poolSize });
  pool.on('error', () => undefined);
  let held = [];
  return {
    createStore: () => new PostgresEventStore(fromPg(pool)),
    insert: (ids, tx) => tx.query('INSERT INTO effects (id) SELECT unnest($1::int[])', [ids]),
    exhaust: () => (held = Array.from({ length: poolSize }, () => pool.connect())),
    release: () => held.forEach((client) => client.then((connected) => connected.release())),
  };
}

async function openMongo() {
  const { MongoClient } = await import('mongodb');
  const { fromMongo, MongoEventStore } = await import('nestjs-stan/mongodb');
  const client = new MongoClient(database.url, { maxPoolSize: poolSize, appName: name });
  const effects = client.db(name).collection('effects');
  const sleepOnServer = () => client.db('admin').command({ sleep: 1, secs: 3_600, lock: 'none', comment: name });
  return {
    createStore: () => new MongoEventStore(fromMongo(client, name)),
    insert: (ids, session) =>
      effects.insertMany(
        ids.map((id) => ({ id })),
        { session },
      ),
    // The test ends these operations on the server.
    exhaust: () => Array.from({ length: poolSize }, () => sleepOnServer().catch(() => undefined)),
    release: () => undefined,
  };
}

function createController() {
  const inbox = { id: 'header' };
  class Listener {
    batch = role === 'batch' ? new StanBatch(db.insert, { inbox }) : undefined;

    async handle(id, context) {
      if (role === 'inbox') await db.insert([id], context.getTransaction());
      else if (role === 'batch') await this.batch.add(id, context);
      else handled.add(id);
    }
  }
  Reflect.defineMetadata('design:paramtypes', [Object, Object], Listener.prototype, 'handle');
  Payload()(Listener.prototype, 'handle', 0);
  Ctx()(Listener.prototype, 'handle', 1);
  const descriptor = Object.getOwnPropertyDescriptor(Listener.prototype, 'handle');
  StanEventPattern(name, role === 'inbox' ? { inbox } : {})(Listener.prototype, 'handle', descriptor);
  Controller()(Listener);
  return Listener;
}

/** A start that fails is repeated with a new app, as an orchestrator would restart the pod. */
async function start() {
  for (;;) {
    class AppModule {}
    const stan = StanModule.forRoot({
      ...options,
      service: name,
      ...(db !== undefined && { store: db.createStore() }),
      publishOnly: role === 'publisher',
      outbox: role === 'relay',
    });
    Module({ imports: [stan], controllers: role === 'relay' ? [] : [createController()] })(AppModule);
    app = await NestFactory.create(AppModule, { logger, abortOnError: false });
    try {
      await startService(app, { port: 0, hostname: '127.0.0.1', enableShutdownHooks: false });
      startError = undefined;
      return;
    } catch (error) {
      startError = error.message;
      await app.close();
      await sleep(options.reconnect?.firstConnectTimeoutMs ?? 10_000);
    }
  }
}

/** What a readiness probe gets, with the causes of its problems. Before the service listens, an operator has only the log. */
async function probe() {
  if (app?.getHttpServer().listening !== true) return { status: 'down', start: startError ?? lastWarning };
  const { stan } = await app.get(StanHealthIndicator).check();
  if (stan.problems === undefined) return stan;
  const sources = [ClientStan, role === 'relay' ? StanOutbox : ServerStan];
  return { ...stan, causes: sources.flatMap((source) => app.get(source).problems()) };
}

process.on('message', async (message) => {
  if (message === 'exhaust' || message === 'release') db[message]();
  else if (message === 'status') {
    const { user, system } = process.cpuUsage();
    process.send({
      health: await probe(),
      handled: [...handled],
      acked,
      log: log.splice(0),
      cpuMs: (user + system) / 1_000,
    });
  } else if (app?.getHttpServer().listening === true) {
    const { emit: id } = message;
    // A rejected publish is not lost: its caller knows.
    await app
      .get(ClientStan)
      .emitAsync(name, id, { id: String(id) })
      .then(
        () => acked.push(id),
        () => undefined,
      );
  }
});
process.on('disconnect', () => process.exit());
process.send('loaded');
await start();
