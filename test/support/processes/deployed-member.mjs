// An instance of the service in rolling-deploy.spec.ts: `node deployed-member.mjs '{"url":…}'`. It runs on the last release
// and on this checkout, so it may use only what both have. Each handler records its effect in its transaction.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import {
  ClientStan,
  NonRetriableException,
  StanCron,
  StanEventPattern,
  StanModule,
  StanOutbox,
  startService,
} from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

const { url, clusterId, broker, databaseUrl, release } = JSON.parse(process.argv[2]);
const inbox = { id: 'header' };
const version = { stream: 'ticket', key: (ticket) => ticket.key, version: (ticket) => ticket.version };

class Handlers {}
Controller()(Handlers);

/** Adds a handler that calls `before` with its payload and transaction, and then records the effect. */
function addHandler(kind, decorate, before = () => undefined) {
  Handlers.prototype[kind] = async (data, context) => {
    const tx = context.getTransaction();
    await before(data, tx);
    await tx.query('INSERT INTO effects (kind, id, release) VALUES ($1, $2, $3)', [
      kind,
      data.id ?? data.dueAt,
      release,
    ]);
  };
  Payload()(Handlers.prototype, kind, 0);
  Ctx()(Handlers.prototype, kind, 1);
  decorate(Handlers.prototype, kind, Object.getOwnPropertyDescriptor(Handlers.prototype, kind));
}

addHandler('payment', StanEventPattern('payment', { inbox }), async (payment, tx) => {
  await app.get(StanOutbox).add(tx, 'receipt', payment);
  await app.get(StanOutbox).add(tx, 'reminder', payment, { delayMs: 3_000 });
});
for (const kind of ['receipt', 'reminder', 'expiry', 'mail']) addHandler(kind, StanEventPattern(kind, { inbox }));
addHandler('ticket', StanEventPattern('ticket', { version }));
addHandler('refund', StanEventPattern('refund', { inbox }), async ({ id }, tx) => {
  const { rowCount } = await tx.query('SELECT FROM approvals WHERE id = $1', [id]);
  if (rowCount === 0) throw new NonRetriableException(`not approved, says the ${release} release`);
});
addHandler('cron', StanCron('cron', '* * * * * *', { inbox }));

const stan = StanModule.forRoot({
  service: 'orders',
  servers: url,
  clusterId,
  driver: broker === 'jetstream' ? jetstream() : undefined,
  store: new PostgresEventStore(fromPg(new pg.Pool({ connectionString: databaseUrl }))),
  outbox: true,
  subscription: { ackWaitMs: 5_000 },
});
class AppModule {}
Module({ imports: [stan], controllers: [Handlers] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
await startService(app);

// The test sends the events that this instance is to publish.
process.on('message', async (events) => {
  for (const [subject, data, options] of events) await app.get(ClientStan).emitAsync(subject, data, options);
  process.send('published');
});
process.once('disconnect', () => process.exit());
process.send('ready');
