// An instance of the service in outbox-schedules.spec.ts: `node scheduled-member.mjs '{"url":…}'`. It also runs on the last
// release, where the test saves only plain cron schedules. The handler records its effect in its transaction.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx } from '@nestjs/microservices';
import { StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

const { url, clusterId, broker, databaseUrl, release } = JSON.parse(process.argv[2]);

const inbox = { id: 'header' };
const inOrder = broker === 'jetstream' && { lane: ({ plan }) => plan, singleActive: true };
class Reports {}
for (const [subject, options] of Object.entries({ 'report.due': { inbox }, 'renewal.due': { inbox, ...inOrder } })) {
  Reports.prototype[subject] = (context) =>
    context.getTransaction().query('INSERT INTO effects VALUES ($1, $2)', [context.getEventId(), release]);
  Ctx()(Reports.prototype, subject, 0);
  StanEventPattern(subject, options)(
    Reports.prototype,
    subject,
    Object.getOwnPropertyDescriptor(Reports.prototype, subject),
  );
}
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

function apply(tx, options) {
  if (options.every !== undefined)
    return outbox.add(tx, 'renewal.due', { plan: options.id }, { ...options, from: new Date(options.from) });
  return options.cron === undefined
    ? outbox.cancel(tx, 'report.due', options.id)
    : outbox.add(tx, 'report.due', {}, options);
}

// Each message has the options of schedules to save. One with only an id is cancelled.
process.on('message', async (edits) => {
  for (const options of edits) await store.transaction((tx) => apply(tx, options));
  process.send('saved');
});
process.once('disconnect', () => process.exit());
process.send('ready');
