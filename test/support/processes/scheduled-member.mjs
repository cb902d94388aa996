// An instance of the service in outbox-schedules.spec.ts: `node scheduled-member.mjs '{"url":…}'`. It also runs on the last
// release, where the test sends it no edits. The handler records its effect in its transaction.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx } from '@nestjs/microservices';
import { StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

const { url, clusterId, broker, databaseUrl, release } = JSON.parse(process.argv[2]);

class Reports {
  async send(context) {
    await context.getTransaction().query('INSERT INTO effects VALUES ($1, $2)', [context.getEventId(), release]);
  }
}
Ctx()(Reports.prototype, 'send', 0);
const descriptor = Object.getOwnPropertyDescriptor(Reports.prototype, 'send');
StanEventPattern('report.due', { inbox: { id: 'header' } })(Reports.prototype, 'send', descriptor);
Controller()(Reports);

const store = new PostgresEventStore(fromPg(new pg.Pool({ connectionString: databaseUrl })), { sweepMs: 200 });
const stan = StanModule.forRoot({
  service: 'reports',
  servers: url,
  clusterId,
  driver: broker === 'jetstream' ? jetstream() : undefined,
  store,
  outbox: true,
  subscription: { ackWaitMs: 3_000 },
});
class AppModule {}
Module({ imports: [stan], controllers: [Reports] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
await startService(app);
const outbox = app.get(StanOutbox);

// Each message has the options of schedules to save. One without `cron` is cancelled.
process.on('message', async (edits) => {
  for (const options of edits)
    await store.transaction((tx) =>
      options.cron === undefined
        ? outbox.cancel(tx, 'report.due', options.id)
        : outbox.add(tx, 'report.due', {}, options),
    );
  process.send('saved');
});
process.once('disconnect', () => process.exit());
process.send('ready');
