import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { ClientStan, ServerStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { firstValueFrom, retry } from 'rxjs';

import { ticket } from '../clients/tickets.mjs';
import { measure, publishInWindow, uniqueName } from '../harness/meter.mjs';
import { own } from '../harness/run-case.mjs';

const subject = uniqueName();
let started;

export async function send({ client, broker, count, window }) {
  const caller = await (started ??= start(client === own ? createOwn(broker) : createNests(broker)));
  const request = (done) => firstValueFrom(caller.send(subject, ticket)).then(() => done(), done);
  return measure(count, () => publishInWindow(count, window, request));
}

async function start({ server, caller }) {
  class Echo {
    async reply(data) {
      return data;
    }
  }
  MessagePattern(subject)(Echo.prototype, 'reply', Object.getOwnPropertyDescriptor(Echo.prototype, 'reply'));
  Controller()(Echo);
  class AppModule {}
  Module({ controllers: [Echo] })(AppModule);
  const app = await NestFactory.createMicroservice(AppModule, { ...server, logger: ['error'], abortOnError: false });
  await app.listen();
  // Nest's transport does not wait until the broker has its subscription.
  await firstValueFrom(caller.send(subject, ticket).pipe(retry({ count: 20, delay: 50 })));
  return caller;
}

function createOwn({ kind, url, clusterId }) {
  const connection = { clusterId, servers: url, driver: kind === 'jetstream' ? jetstream() : undefined };
  return {
    server: { strategy: new ServerStan({ ...connection, clientId: uniqueName(), answerRequests: true }) },
    caller: new ClientStan({ ...connection, clientId: uniqueName() }),
  };
}

function createNests({ url }) {
  const server = { transport: Transport.NATS, options: { servers: [url], queue: 'bench' } };
  return { server, caller: ClientProxyFactory.create(server) };
}
