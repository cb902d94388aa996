// An instance with `inbox` and an outbox, from the built package: `node ledger-member.mjs '{"url":…}'`. For each order it adds
// events in one of several ways, and records them with its transaction's id. It locks no row, so only the outbox orders a key.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

const { url, clusterId, broker, service, input, output, databaseUrl, name, pipeline, prepare } = JSON.parse(
  process.argv[2],
);
const driver = broker === 'jetstream' ? (await import('nestjs-stan/jetstream')).jetstream() : undefined;
const keyCount = 6;

class Orders {
  async handle({ n }, context) {
    const [tx, outbox] = [context.getTransaction(), app.get(StanOutbox)];
    const [first, second] = [n, n * 5 + 1].map((number) => ({ id: randomUUID(), key: `k${number % keyCount}` }));
    const add = (event) => outbox.add(tx, output, event, event);
    const record = (...events) =>
      tx.query('INSERT INTO ledger VALUES ($1, $2, $3, CAST(pg_current_xact_id() AS xid))', [
        n,
        name,
        JSON.stringify(events),
      ]);
    const variant = n % 7;
    if (variant === 0) {
      await add(first);
      await record(first, second);
      await add(second);
    } else if (variant === 1) {
      await record(first, second);
      await outbox.addMany(
        tx,
        [first, second].map((event) => ({ subject: output, data: event, options: event })),
      );
    } else if (variant === 2) {
      await record(first);
      await tx.query('SAVEPOINT s');
      await add(second);
      await tx.query('ROLLBACK TO s');
      await add(first);
    } else {
      await record(first);
      await add(first);
    }
    if (Math.random() < 0.05) throw new Error('rolled back');
  }
}

const method = [Orders.prototype, 'handle'];
Payload()(...method, 0);
Ctx()(...method, 1);
const options = { inbox: { id: ({ n }) => String(n) }, ackWaitMs: 3_000, maxDeliveries: 1_000 };
StanEventPattern(input, options)(...method, Object.getOwnPropertyDescriptor(...method));
Controller()(Orders);

const pool = new pg.Pool({ connectionString: databaseUrl, max: 8, pipeline });
const store = new PostgresEventStore(fromPg(pool), { prepare });
const stan = StanModule.forRoot({ service, servers: url, clusterId, driver, store, outbox: true });
class AppModule {}
Module({ imports: [stan], controllers: [Orders] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['fatal'] });
await startService(app);
process.stdout.write('ready\n');
process.stdin.resume().once('end', () => process.exit());
