// An instance with a schedule, a backoff and a rate limit, from the built package: `node billing-member.mjs '{"url":…}'`.
// Each second's job adds three charges: one succeeds, one fails in its first delivery, and one always fails. Prints each run.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { StanCron, StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';
import { RateLimiterPostgres } from 'rate-limiter-flexible';

const { url, clusterId, broker, service, databaseUrl, schema, perSecond } = JSON.parse(process.argv[2]);
const driver = broker === 'jetstream' ? (await import('nestjs-stan/jetstream')).jetstream() : undefined;
const pool = new pg.Pool({ connectionString: databaseUrl, max: 10 });
const print = (line) => process.stdout.write(`${JSON.stringify(line)}\n`);

class Billing {
  async run({ dueAt }, context) {
    const tx = context.getTransaction();
    await tx.query(`INSERT INTO ${schema}.jobs VALUES ($1)`, [dueAt]);
    for (const kind of ['good', 'flaky', 'bad'])
      await app.get(StanOutbox).add(tx, `${service}.charge`, { kind }, { id: `${dueAt}/${kind}` });
  }

  async charge({ kind }, context) {
    const id = context.getEventId();
    print({ id, kind, atMs: Date.now() });
    const hasFailed = kind === 'bad' || (kind === 'flaky' && !context.isRedelivered());
    if (hasFailed && !context.isLastAttempt()) throw new Error('the provider has declined');
    const outcome = hasFailed ? 'compensated' : 'paid';
    await context.getTransaction().query(`INSERT INTO ${schema}.charges VALUES ($1, $2)`, [id, outcome]);
  }
}

const common = { inbox: { id: 'header' }, ackWaitMs: 3_000 };
// STAN has no backoff, so the same number of deliveries follow each other by the ack wait.
const deliveries = driver === undefined ? { maxDeliveries: 3, sparesOutages: false } : { backoffMs: [1_000, 2_000] };
const decorators = {
  run: StanCron(`${service}.job`, '* * * * * *', common),
  charge: StanEventPattern(`${service}.charge`, { ...common, ...deliveries, retry: false, rateLimit: 'provider' }),
};
for (const [method, decorate] of Object.entries(decorators)) {
  Payload()(Billing.prototype, method, 0);
  Ctx()(Billing.prototype, method, 1);
  decorate(Billing.prototype, method, Object.getOwnPropertyDescriptor(Billing.prototype, method));
}
Controller()(Billing);

const table = { schemaName: schema, tableName: 'quota', tableCreated: true };
const provider = new RateLimiterPostgres({ storeClient: pool, ...table, points: 1, duration: 1 / perSecond });
const store = new PostgresEventStore(fromPg(pool), { schema });
const stan = StanModule.forRoot({
  service,
  servers: url,
  clusterId,
  driver,
  store,
  outbox: true,
  rateLimiters: { provider },
});
class AppModule {}
Module({ imports: [stan], controllers: [Billing] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['fatal'] });
await startService(app);
print('ready');
process.stdin.resume().once('end', () => process.exit());
