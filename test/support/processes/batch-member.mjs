// A member of a service that writes one row per event with a StanBatch: `node batch-member.mjs '{"url":…}'`.
// Prints "ready" once it listens. A line `{"step":"insert","signal":"SIGKILL"}` on stdin makes it send itself that signal
// after the next insert (before its commit); the step "commit" is after a commit and before its acks.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { durableQueue, ServerStan, StanBatch, StanEventPattern } from 'nestjs-stan';
import { createInterface } from 'node:readline';

const { url, clusterId, clientId, subject, group, database, hasInbox, broker } = JSON.parse(process.argv[2]);
const driver = broker === 'jetstream' ? (await import('nestjs-stan/jetstream')).jetstream() : undefined;
const { store, insert } = await { postgres: openPostgres, mongodb: openMongo }[database.kind](database);

async function openPostgres({ url: connectionString, schema }) {
  const { fromPg, PostgresEventStore } = await import('nestjs-stan/postgres');
  const { default: pg } = await import('pg');
  const pool = new pg.Pool({ connectionString });
  return {
    store: new PostgresEventStore(fromPg(pool), { schema }),
    insert: (ids, client = pool) =>
      client.query(`INSERT INTO ${schema}.effects (key, version) SELECT unnest($1::text[]), 0`, [ids]),
  };
}

async function openMongo({ url: address, name }) {
  const { fromMongo, MongoEventStore } = await import('nestjs-stan/mongodb');
  const { MongoClient } = await import('mongodb');
  const client = new MongoClient(address);
  const effects = client.db(name).collection('effects');
  const push = (_id) => ({ updateOne: { filter: { _id }, update: { $push: { versions: 0 } }, upsert: true } });
  return {
    store: new MongoEventStore(fromMongo(client, name)),
    insert: (ids, session) => effects.bulkWrite(ids.map(push), { session }),
  };
}

let armed;
createInterface({ input: process.stdin })
  .on('line', (line) => {
    armed = JSON.parse(line);
    console.log('armed');
  })
  .on('close', () => process.exit());

function reach(step) {
  if (armed?.step !== step) return;
  process.kill(process.pid, armed.signal);
  armed = undefined;
}

const batch = new StanBatch(
  async (events, tx) => {
    await insert(
      events.map(({ id }) => id),
      tx,
    );
    reach('insert');
  },
  hasInbox ? { inbox: { id: ({ id }) => id } } : {},
);

class Listener {
  async handle(event, context) {
    await batch.add(event, context);
    reach('commit');
  }
}
const method = [Listener.prototype, 'handle'];
Payload()(...method, 0);
Ctx()(...method, 1);
const options = { ...durableQueue(group), startAt: 'first', ackWaitMs: 2_000, maxInFlight: 400 };
StanEventPattern(subject, options)(...method, Object.getOwnPropertyDescriptor(...method));
Controller()(Listener);

class Service {}
Module({ controllers: [Listener] })(Service);

const strategy = new ServerStan({ clusterId, clientId, servers: url, store, driver });
const app = await NestFactory.createMicroservice(Service, { strategy, logger: ['error', 'fatal'] });
app.enableShutdownHooks();
await app.listen();
console.log('ready');
