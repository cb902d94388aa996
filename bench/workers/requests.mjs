import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { ClientStan, defineRequests, ServerStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { firstValueFrom, map, retry } from 'rxjs';
import { z } from 'zod';

import { payloads } from '../clients/payloads.mjs';
import { measure, publishInWindow, uniqueName } from '../harness/meter.mjs';
import { own } from '../harness/run-case.mjs';

const subject = uniqueName();
let started;

/** With `typedSize`, both sides check the request and the reply, which are that payload. */
export async function send({ client, broker, count, window, typedSize }) {
  const { event } = payloads[typedSize ?? 'small'];
  const create = client === own ? createOwn : createNests;
  const sendOne = await (started ??= start(create(broker, payloads[typedSize]?.zod), event));
  const request = (done) => firstValueFrom(sendOne(event)).then(() => done(), done);
  return measure(count, () => publishInWindow(count, window, request));
}

async function start({ server, sendOne, pattern = MessagePattern, respond = (data) => data }, event) {
  class Echo {
    async reply(data) {
      return respond(data);
    }
  }
  pattern(subject)(Echo.prototype, 'reply', Object.getOwnPropertyDescriptor(Echo.prototype, 'reply'));
  Controller()(Echo);
  class AppModule {}
  Module({ controllers: [Echo] })(AppModule);
  const app = await NestFactory.createMicroservice(AppModule, { ...server, logger: ['error'], abortOnError: false });
  await app.listen();
  // Nest's transport does not wait until the broker has its subscription.
  await firstValueFrom(sendOne(event).pipe(retry({ count: 20, delay: 50 })));
  return sendOne;
}

function createOwn({ kind, url, clusterId }, schema) {
  const connection = { clusterId, servers: url, driver: kind === 'jetstream' ? jetstream() : undefined };
  const requests = schema && defineRequests({ [subject]: { request: schema, reply: schema } });
  const caller = new ClientStan({ ...connection, clientId: uniqueName(), requests });
  return {
    server: { strategy: new ServerStan({ ...connection, clientId: uniqueName(), answerRequests: true }) },
    sendOne: (data) => caller.send(subject, data),
    pattern: requests?.MessagePattern,
  };
}

function createNests({ url }, schema) {
  const server = { transport: Transport.NATS, options: { servers: [url], queue: 'bench' } };
  const caller = ClientProxyFactory.create(server);
  if (schema === undefined) return { server, sendOne: (data) => caller.send(subject, data) };
  const strictSchema = toStrict(schema);
  // Like a contract, a sender checks the JSON that it sends, and rejects undeclared properties.
  const toWire = (data) => strictSchema.parse(JSON.parse(JSON.stringify(data)));
  const fromWire = (data) => schema.parse(data);
  return {
    server,
    sendOne: (data) => caller.send(subject, toWire(data)).pipe(map(fromWire)),
    respond: (data) => toWire(fromWire(data)),
  };
}

function toStrict(schema) {
  if (schema instanceof z.ZodArray) return schema.clone({ ...schema.def, element: toStrict(schema.element) });
  if (!(schema instanceof z.ZodObject)) return schema;
  return z.strictObject(Object.fromEntries(Object.entries(schema.shape).map(([key, part]) => [key, toStrict(part)])));
}
