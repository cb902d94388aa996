// An instance whose handler always fails, from the built package: `node webhook-member.mjs '{"url":…}'`. It connects
// when it gets input, and prints each run.
import 'reflect-metadata';
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { StanEventPattern, StanModule, startService } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';

const { url, service, backoffMs } = JSON.parse(process.argv[2]);
const print = (line) => writeSync(1, `${JSON.stringify(line)}\n`);

class Webhooks {
  async send({ id }) {
    print(id);
    await sleep(50);
    throw new Error('the partner is down');
  }
}

const limits = { rateLimit: { perSecond: 60 }, perKey: { key: ({ customer }) => customer, concurrency: 2 } };
const decorate = StanEventPattern(`${service}.due`, { ...limits, backoffMs, retry: false, ackWaitMs: 3_000 });
decorate(Webhooks.prototype, 'send', Object.getOwnPropertyDescriptor(Webhooks.prototype, 'send'));
Controller()(Webhooks);
class AppModule {}
const stan = StanModule.forRoot({ service, servers: url, driver: jetstream() });
Module({ imports: [stan], controllers: [Webhooks] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['fatal'] });
process.stdin.once('data', () => void startService(app)).once('end', () => process.exit());
print('ready');
