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

async function start(url, options, handle) {
  const service = uniqueName();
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
