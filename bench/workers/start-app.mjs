// A Nest microservice with one handler, on this package or on Nest's TCP transport: `start-app.mjs SUBJECT URL|PORT`.
import 'reflect-metadata';

import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventPattern, Transport } from '@nestjs/microservices';

const [subject, address] = process.argv.slice(2);

class Listener {
  handle() {
    process.send('handled');
  }
}
EventPattern(subject)(Listener.prototype, 'handle', Object.getOwnPropertyDescriptor(Listener.prototype, 'handle'));
Controller()(Listener);
class AppModule {}
Module({ controllers: [Listener] })(AppModule);

let transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: Number(address) } };
if (address.startsWith('nats:')) {
  const { ServerStan } = await import('nestjs-stan');
  const connection = { clusterId: 'bench', clientId: `start-${process.pid}`, servers: address };
  transport = { strategy: new ServerStan({ ...connection, subscription: { startAt: 'first' } }) };
}
const app = await NestFactory.createMicroservice(AppModule, { ...transport, logger: ['error'] });
await app.listen();
