// A Nest service on the built package: `node consumer.mjs '{"url":…,"subject":…}'`. Prints JSON lines: {"ready":true},
// {"started":id}, {"done":id}, {"failed":id}, {"destroyed":true}. Closes when it reads "close" on stdin.
import 'reflect-metadata';
import { createInterface } from 'node:readline';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import { durableQueue, RetryLaterException, ServerStan, StanEventPattern, StanModule, startService } from 'nestjs-stan';

const {
  url,
  clusterId,
  clientId,
  subject,
  group,
  workMs = 5,
  subscription = {},
  laneCount,
  failEvery,
  waitsUntilDue = false,
  waitsForSigterm = false,
  usesModule = false,
  ...more
} = JSON.parse(process.argv[2]);
const driver = more.broker === 'jetstream' ? (await import('nestjs-stan/jetstream')).jetstream() : undefined;
// Uses wall time, so that processes can be compared.
const tell = (fact) =>
  process.stdout.write(`${JSON.stringify({ ...fact, atMs: Number(process.hrtime.bigint()) / 1e6 })}\n`);

const failed = new Set();

class Listener {
  async handle(event) {
    const id = waitsUntilDue ? event.id : event;
    tell({ started: id });
    const leftMs = waitsUntilDue ? Date.parse(event.expiresAt) - Date.now() : 0;
    if (leftMs > 0) throw new RetryLaterException(leftMs);
    if (waitsForSigterm) await new Promise((resolve) => process.once('SIGTERM', resolve));
    await new Promise((resolve) => setTimeout(resolve, workMs));
    if (id % failEvery === 0 && !failed.has(id)) {
      failed.add(id);
      tell({ failed: id });
      throw new Error('as it was told to');
    }
    tell({ done: id, ...(waitsUntilDue && { lateMs: -leftMs }) });
  }

  onModuleDestroy() {
    if (waitsForSigterm) tell({ destroyed: true });
  }
}
Payload()(Listener.prototype, 'handle', 0);
const lane = laneCount === undefined ? false : (id) => String(id % laneCount);
StanEventPattern(subject, { ...durableQueue(group), lane, singleActive: false, ...subscription })(
  Listener.prototype,
  'handle',
  Object.getOwnPropertyDescriptor(Listener.prototype, 'handle'),
);
Controller()(Listener);

const connection = { clusterId, clientId, servers: url, driver };
const imports = usesModule ? [StanModule.forRoot({ ...connection, service: group })] : [];
class Service {}
Module({ imports, controllers: [Listener] })(Service);

const logger = ['error', 'warn', 'fatal'];
let app;
if (usesModule) {
  app = await NestFactory.create(Service, { logger });
  await startService(app, 0, '127.0.0.1');
} else {
  app = await NestFactory.createMicroservice(Service, { strategy: new ServerStan(connection), logger });
  app.enableShutdownHooks();
  await app.listen();
}
const input = createInterface({ input: process.stdin });
input.once('line', () => {
  input.close();
  process.stdin.unref();
  void app.close().then(() => tell({ closed: true }));
});
process.stdin.unref();
tell({ ready: true, nestUrl: import.meta.resolve('@nestjs/microservices') });
