// After `npm run build`: stages an incident on a real nats-server and Postgres, and saves the dashboard's overview as
// docs/dashboard.png. With `--all FOLDER` it saves every screen there instead: light, dark and 375 px wide.
import 'reflect-metadata';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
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
import { StanAdmin } from 'nestjs-stan/admin';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';
import { chromium } from 'playwright-core';
import { Environment } from '../bench/harness/environment.mjs';

const { all: folder } = parseArgs({ options: { all: { type: 'string' } } }).values;
const env = new Environment({});
try {
  const url = await stageIncident();
  const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
  const browser = await chromium.launch({ executablePath, args: ['--no-sandbox', '--disable-background-networking'] });
  env.defer(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1360, height: 600 }, timezoneId: 'UTC' });
  await page.goto(url);
  // Trends and the chart need some samples.
  await sleep(120_000);
  for (const text of ['Open dead letters', 'Open parked events', 'Done in about'])
    await page.getByText(text).first().waitFor({ timeout: 180_000 });
  if (folder === undefined) await save(page, join(import.meta.dirname, '..', 'docs', 'dashboard.png'));
  else await saveEveryScreen(page, url);
} finally {
  await env.close();
}
process.exit();

/** Starts a shop in which several things go wrong at once, and returns the URL of its dashboard. */
async function stageIncident() {
  const [{ connection }, postgres] = [await env.broker('jetstream'), await env.postgres()];
  const pool = new pg.Pool({ connectionString: postgres.url }).on('error', () => undefined);
  const store = new PostgresEventStore(fromPg(pool));
  const start = (service, handlers, options, imports) =>
    startApp({ ...connection, service, clientId: `${service}-0`, ...options }, handlers, imports);
  const succeed = () => undefined;
  const version = { stream: 'ticket', key: ({ id }) => id, version: (event) => event.version };

  await start('billing', { 'order.created': [createInvoice, { maxDeliveries: 1, sparesOutages: false }] });
  await start('fraud', { 'order.created': [checkFraud] });
  const perKey = { key: ({ customer }) => customer };
  await start('hooks', { 'webhook.due': [callPartner, { backoffMs: [3_600_000, 86_400_000], perKey }] });
  const jobs = {
    'report.build': [succeed, '*/30 * * * * *'],
    'rates.fetch': [fetchRates, '0 6 * * *'],
    'report.export': [exportReport, { timeoutMs: 3_600_000 }],
  };
  // The next release no longer has this handler.
  await (await start('reports', { ...jobs, 'report.archive': [succeed] })).close();
  await start('reports', jobs, { drainTimeoutMs: 100 });
  await start('mail', { 'order.paid': [succeed] });
  await start('search', { 'product.updated': [() => sleep(250), { concurrency: 1, maxInFlight: 16 }] });
  await start('orders', { 'ticket.updated': [succeed, { version }], 'payment.received': [succeed] }, { store });
  await (await start('shipping', { 'order.paid': [succeed] })).close();
  const traceUrl = 'https://traces.example/trace/{traceId}';
  const options = { auth: 'none', readOnly: false, label: 'production', user: () => 'on-call', traceUrl };
  const tickets = await start('tickets', {}, { store, outbox: true }, [StanDashboardModule.forRoot(options)]);

  const admin = new StanAdmin(connection);
  await admin.pause({ service: 'mail', subject: 'order.paid', forMs: 3_600_000, by: 'on-call' });
  await admin.schedules.run({ subject: 'rates.fetch' });
  await admin.close();
  await publishEvents(tickets.get(ClientStan));
  const outbox = tickets.get(StanOutbox);
  await store.transaction(async (tx) => {
    for (const id of ['tkt_301', 'tkt_302']) await outbox.add(tx, 'ticket.created', { id }, { id, key: 'arena' });
    await outbox.add(tx, 'ticket.expired', { id: 'tkt_17' }, { id: 'expire-tkt_17', delayMs: 900_000 });
    // As if the broker's limit had been lowered after the commit.
    await tx.query(`UPDATE nestjs_stan.outbox SET payload = $1 WHERE id = 'tkt_301'`, [Buffer.alloc(1_400_000, '1')]);
  });
  return `${await tickets.getUrl()}/stan`;
}

function createInvoice(order) {
  if (order.total < 0) throw new NonRetriableException('amount must be a positive number');
  if (order.address === undefined)
    throw new NonRetriableException(`customer ${order.customerId} has no billing address`);
  return order.price.currency;
}

function callPartner({ id, customer }) {
  if (customer === 'acme') throw new Error('the partner responded with 503');
  if (id % 7 === 0) throw new Error(`no response to webhook ${id} within 10s`);
}

function fetchRates() {
  throw new NonRetriableException('the bank has rejected the API key');
}

function exportReport(_report, { signal }) {
  return sleep(3_600_000, undefined, { signal });
}

function checkFraud({ id }) {
  if (id === 'ord_88412') throw new Error('the scoring service rejected the request');
}

async function publishEvents(client) {
  const repeat = (count, emit) => Promise.all(Array.from({ length: count }, (_, index) => emit(index)));
  const headers = { traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01' };
  await repeat(1_248, (index) => {
    const [id, customerId] = [`ord_${87_165 + index}`, 5_000 + index];
    const order = { id, customerId, total: index % 300 === 9 ? -1 : 129.9, paymentToken: 'tok_1' };
    const address = index % 43 === 7 ? undefined : '1 Main Street';
    return client.emitAsync('order.created', { ...order, address }, { id, key: `customer-${customerId}`, headers });
  });
  const url = 'https://partner.example/hook?token=1';
  const sendWebhook = (id, customer) => client.emitAsync('webhook.due', { id, customer, url });
  await repeat(550, (id) => sendWebhook(id, 'acme'));
  await repeat(2, (id) => client.emitAsync('report.export', { id }));
  await repeat(1_900, (id) => client.emitAsync('product.updated', { id }));
  await repeat(4_210, (id) => client.emitAsync('order.paid', { id }));
  for (const version of [0, 2, 3, 4]) await client.emitAsync('ticket.updated', { id: 'tkt_17', version });
  await client.emitAsync('order.expired', { id: 'ord_88412' }, { id: 'ord_88412', delayMs: 600_000 });
  let tick = 0;
  const timer = setInterval(() => {
    tick += 1;
    client.emit('order.paid', {});
    void sendWebhook(tick, ['globex', 'initech', 'umbrella'][tick % 3]);
    const payments = 12 + 7 * Math.sin(tick / 25) + 3 * Math.sin(tick / 6);
    for (let count = 0; count < payments; count += 1) client.emit('payment.received', {});
  }, 400);
  env.defer(() => clearInterval(timer));
}

/** @param handlers - `[handle, options]` or `[handle, cron expression]` by subject */
async function startApp(options, handlers, imports = []) {
  const name = `${options.service[0].toUpperCase()}${options.service.slice(1)}Listener`;
  const Listener = { [name]: class {} }[name];
  for (const [subject, [handle, subscription]] of Object.entries(handlers)) {
    const method = subject.split('.')[1];
    const descriptor = { value: { [method]: (data, context) => handle(data, context) }[method], configurable: true };
    Object.defineProperty(Listener.prototype, method, descriptor);
    [Payload(), Ctx()].forEach((decorate, index) => decorate(Listener.prototype, method, index));
    (typeof subscription === 'string' ? StanCron : StanEventPattern)(subject, subscription)(
      Listener.prototype,
      method,
      descriptor,
    );
  }
  Controller()(Listener);
  class AppModule {}
  Module({ imports: [StanModule.forRoot(options), ...imports], controllers: [Listener] })(AppModule);
  const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false });
  await startService(app, { port: 0, hostname: '127.0.0.1', enableShutdownHooks: false });
  return app;
}

async function saveEveryScreen(page, url) {
  const screens = {
    overview: '',
    subscription: 'subscription?service=hooks&subject=webhook.due',
    schedule: 'subscription?service=reports&subject=report.build',
    'dead-letters': 'dead-letters',
    search: 'dead-letters?service=billing&q=address',
    waiting: 'waiting',
    'retries-by-key': 'waiting?by=key',
    retries: 'waiting?by=event',
    schedules: 'schedules',
    leftover: 'subscription?service=reports&subject=report.archive',
    find: 'find?subject=order.created&id=ord_88412',
    replay: 'dead-letters',
    'retry-group': 'waiting',
    cancel: 'subscription?service=reports&subject=report.export',
    forget: 'subscription?service=reports&subject=report.archive',
  };
  const dialogs = { replay: /^Replay \d/, 'retry-group': /^Retry 550/, cancel: /^Cancel/, forget: /^Forget/ };
  for (const [name, hash] of Object.entries(screens)) {
    await page.goto(`${url}#/${hash}`);
    await sleep(3_000);
    await page.getByText('Loading…').first().waitFor({ state: 'detached' });
    if (name in dialogs) await page.getByRole('button', { name: dialogs[name] }).first().click();
    for (const [variant, width, colorScheme] of [
      ['dark', 1360, 'dark'],
      ['phone', 375, 'light'],
      ['light', 1360, 'light'],
    ]) {
      await page.setViewportSize({ width, height: 600 });
      await page.emulateMedia({ colorScheme });
      await save(page, join(folder, `${name}-${variant}.png`));
    }
    await page.keyboard.press('Escape');
  }
}

async function save(page, path) {
  await page.screenshot({ path, fullPage: true });
  console.log(path);
}
