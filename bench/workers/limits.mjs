import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, StanEventPattern, StanModule, startService } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';

import { uniqueName } from '../harness/meter.mjs';

const key = ({ customer }) => customer;

/** The first of the other events is stored right behind the backlog, and the last ones while it circulates. */
export async function isolation({ url, backlog }) {
  const waits = [];
  const emit = await start(url, { perKey: { key, concurrency: 4 }, backoffMs: [60_000] }, ({ customer, atMs }) =>
    customer === 'hanging' ? sleep(60_000) : waits.push(performance.now() - atMs),
  );
  await emit(backlog, { customer: 'hanging' });
  const count = 200;
  for (let index = 0; index < count; index += 1) {
    await emit(1, { customer: `customer-${index % 20}`, atMs: performance.now() });
    await sleep(50);
  }
  while (waits.length < count) await sleep(50);
  waits.sort((one, other) => one - other);
  return { p50Ms: waits[count / 2], maxMs: waits.at(-1) };
}

/** One customer's import is stored while the service is down, and another customer's event right behind it. */
export async function keyBacklog({ url, backlog }) {
  const service = uniqueName();
  const publisher = new ClientStan({ servers: url, driver: jetstream(), clientId: `${service}-import` });
  const emit = (customer) => publisher.emitAsync(service, { customer });
  for (let sent = 0; sent < backlog; sent += 1_000)
    await Promise.all(Array.from({ length: 1_000 }, () => emit('large')));
  await emit('first');
  const startedAtMs = new Map();
  let runs = 0;
  let firstRunAtMs;
  const handle = ({ customer }) => {
    startedAtMs.set(customer, performance.now());
    firstRunAtMs ??= performance.now();
    runs += customer === 'large' ? 1 : 0;
    return sleep(20);
  };
  const waitFor = async (customer) => {
    while (!startedAtMs.has(customer)) await sleep(10);
    return startedAtMs.get(customer);
  };
  const options = { perKey: { key, concurrency: 4, perSecond: 10 }, backoffMs: [60_000] };
  await start(url, options, handle, service);
  const firstMs = (await waitFor('first')) - firstRunAtMs;

  const countDeliveries = async () => {
    const request = async (subject) => (await publisher.unwrap().request(`$JS.API.${subject}`)).json();
    const { consumers } = await request(`CONSUMER.LIST.${service}`);
    return consumers[0].delivered.consumer_seq;
  };
  // By then the events that were sent back have begun to return.
  await sleep(30_000);
  const before = { runs, deliveries: await countDeliveries(), atMs: performance.now() };
  let laterMs = 0;
  for (let index = 0; index < 20; index += 1) {
    const fromMs = performance.now();
    await emit(`later-${index}`);
    laterMs = Math.max(laterMs, (await waitFor(`later-${index}`)) - fromMs);
    await sleep(450);
  }
  const seconds = (performance.now() - before.atMs) / 1_000;
  const redeliveriesPerSecond = ((await countDeliveries()) - before.deliveries - 20) / seconds;
  return { firstMs, laterMs, perSecond: (runs - before.runs) / seconds, redeliveriesPerSecond };
}

export async function rate({ url, option, perSecond }) {
  const times = [];
  const options = option === 'perKey' ? { perKey: { key, perSecond } } : { rateLimit: { perSecond } };
  const emit = await start(url, options, () => times.push(performance.now()));
  const count = perSecond * 8;
  await emit(count, { customer: 'acme' });
  while (times.length < count) await sleep(50);
  const countSecond = (fromMs) => times.filter((ms) => ms >= fromMs && ms < fromMs + 1_000).length;
  return {
    perSecond: ((count - 1) * 1_000) / (times.at(-1) - times[0]),
    busiestSecond: Math.max(...times.map(countSecond)),
  };
}

async function start(url, options, handle, service = uniqueName()) {
  class Listener {
    async on(data) {
      await handle(data);
    }
  }
  StanEventPattern(service, options)(
    Listener.prototype,
    'on',
    Object.getOwnPropertyDescriptor(Listener.prototype, 'on'),
  );
  Controller()(Listener);
  let client;
  for (const instance of ['a', 'b']) {
    const stan = StanModule.forRoot({ service, clientId: `${service}-${instance}`, servers: url, driver: jetstream() });
    class AppModule {}
    Module({ imports: [stan], controllers: [Listener] })(AppModule);
    const app = await NestFactory.create(AppModule, { logger: ['error'], abortOnError: false });
    await startService(app, { enableShutdownHooks: false });
    client = app.get(ClientStan);
  }
  return (count, data) => Promise.all(Array.from({ length: count }, () => client.emitAsync(service, data)));
}
