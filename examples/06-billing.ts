/*
 * Subscription billing on two instances (see billing/billing.module.ts): a nightly run, monthly renewals, a provider that
 * allows five requests a second, retries after an hour and a day, and a suspended account if all of them fail. A request to
 * pay an overdue invoice fails with a typed error (see billing/payments.ts).
 */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { NestFactory } from '@nestjs/core';
import { ClientStan, ServerStan, StanOutbox, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { RateLimiterMemory } from 'rate-limiter-flexible';
import { BillingModule } from './billing/billing.module.js';
import { payments } from './billing/payments.js';
import { Renewals } from './billing/renewals.js';
import { Accounts, PaymentProvider } from './billing/stand-ins.js';
import { Statements } from './billing/statements.js';

const broker = await StanBroker.start({ port: 0, jetstream: true, clock: 'virtual' });
const customers = ['ada', 'ben', 'cleo', 'dan', 'eve', 'finn', 'gus', 'hana'];
const accounts = new Accounts(new Map(customers.map((customer) => [customer, new Date()])));
const provider = new PaymentProvider({ ben: 1, cleo: 2, dan: Infinity });

// In production these are a PostgresEventStore and a RateLimiterPostgres, which separate processes can share.
const store = new MemoryEventStore();
const rateLimiters = { provider: new RateLimiterMemory({ points: 1, duration: 0.2 }) };

let chargeCount = 0;

async function startInstance() {
  const module = BillingModule.register({ servers: broker.url, store, rateLimiters, accounts, provider });
  const app = await NestFactory.create(module, { logger: false });
  const count = ({ subject }: { subject: string }): void => {
    if (subject === 'invoice.created') chargeCount += 1;
  };
  app.get(ServerStan).on('handled', count);
  app.get(ServerStan).on('handlerError', count);
  await startService(app);
  return app;
}

async function report(title: string, untilCount: number): Promise<void> {
  while (chargeCount < untilCount) await sleep(20);
  console.log(`${title}: ${accounts.paid.length} paid, suspended: ${accounts.suspended.join(', ') || 'none'}`);
}

const first = await startInstance();
const second = await startInstance();

// A schedule per customer: see billing/statements.ts.
await store.transaction((tx) => first.get(Statements).choose(tx, 'ada', '0 9 * * MON', 'Europe/Berlin'));
const schedule = await second.get(StanOutbox).getSchedule('statement.due', 'ada');
console.log(`ada's next statement is due at ${schedule?.nextDueAt.toISOString()}`);

// Twelve monthly instalments: see billing/renewals.ts.
const start = Temporal.Now.zonedDateTimeISO('Europe/Berlin').add({ years: 1 }).with({ month: 1, day: 31 }).startOfDay();
await store.transaction((tx) => first.get(Renewals).subscribe(tx, 'ivy', start));
const dates = await second.get(StanOutbox).previewSchedule({ every: { months: 1 }, from: start }, 3);
const format = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'long', timeZone: start.timeZoneId });
console.log(`ivy's first instalments are due on ${dates.map((date) => format.format(date)).join(', ')}`);

// Runs the nightly job now instead of at 2:00.
const dueAt = new Date().toISOString();
const startedAtMs = Date.now();
await first.get(ClientStan).emitAsync('billing.nightly', { dueAt }, { id: dueAt });
await report('the nightly run', 8);
console.log(`8 requests took ${((Date.now() - startedAtMs) / 1_000).toFixed(1)} s`);
await broker.advance('1h');
await report('an hour later', 11);
await broker.advance('1d');
await report('a day later', 13);

for (const customer of ['ada', 'dan'])
  try {
    await first.get(ClientStan).sendAsync('overdue.pay', { customer });
  } catch (error) {
    if (!payments.isError(error, 'overdue.pay')) throw error;
    console.log(`${customer} pays now: ${error.code === 'DECLINED' ? error.data.reason : 'nothing is overdue'}`);
  }

await first.close();
await second.close();
await broker.close();
