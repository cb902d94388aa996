// Runs one example of docs/reference/switching.md. test/e2e/docs/switching/services.ts copies this file next to it.
import 'reflect-metadata';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { Logger } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IsInt } from 'class-validator';
import { firstValueFrom } from 'rxjs';

const [example, role] = process.argv.slice(2);
const subject = 'ticket.updated';
// On a busy machine, Nest 10 warns that a module was slow to serialize.
const warn = (text) => /is taking \S+ to serialize/.test(text) || process.send({ warning: String(text) });
Logger.overrideLogger({ log: () => undefined, warn, error: warn });
process.on('disconnect', () => process.exit(1));

let isHanging = false;
// The page leaves these two names to the reader's app. A global `whitelist` pipe would strip all fields but the id.
globalThis.Ticket = class {};
IsInt()(globalThis.Ticket.prototype, 'id');
globalThis.save = async (ticket) => {
  // Some events are slow, so that concurrent runs finish out of order.
  await (isHanging ? new Promise(() => undefined) : delay(ticket.id % 10 === 1 ? 50 : 1));
  process.send({ saved: ticket });
};

const page = await import('./example.js');
const start = example.endsWith('.after') ? startNew : example === 'loop.before' ? startLoop : startOld;
const commands = { ...(await start()), hang: () => void (isHanging = true) };
process.on('message', async ({ command, argument }) =>
  process.send({ reply: { value: await commands[command](argument) } }),
);
process.send({ reply: {} });

async function startNew() {
  const { ClientStan } = await import('nestjs-stan');
  globalThis.AppModule = page.AppModule;
  const app =
    role === 'listener' ? (await import('./main.js')).app : await NestFactory.createApplicationContext(page.AppModule);
  return createCommands(app, app.get(ClientStan));
}

async function startOld() {
  const { Publisher } = await import('@nestjs-plugins/nestjs-nats-streaming-transport');
  const { NatsJetStreamClientProxy } = await import('@nestjs-plugins/nestjs-nats-jetstream-transport');
  const app = await NestFactory.create(page.AppModule);
  await app.init();
  let closed;
  if (role === 'listener') {
    const { server } = app.connectMicroservice(page.microservice);
    await app.startAllMicroservices();
    // Nest's transport and the JetStream plugin do not wait until the server has their subscriptions.
    await (server.natsClient ?? server.nc)?.flush();
    // The STAN plugin does not wait for its session to close.
    if (example === 'stan.before') closed = once(server.connection, 'close');
  }
  const tokens = { 'nats.before': 'NATS', 'stan.before': Publisher, 'jetstream.before': NatsJetStreamClientProxy };
  return { ...createCommands(app, app.get(tokens[example])), close: () => app.close().then(() => closed) };
}

function startLoop() {
  if (role === 'listener') void page.run();
  return {
    emit: (ticket) => page.connection.jetstream().publish(subject, JSON.stringify(ticket)),
    close: () => page.connection.close(),
  };
}

function createCommands(app, client) {
  return {
    emit: (ticket) => firstValueFrom(client.emit(subject, ticket)),
    send: (query) => firstValueFrom(client.send('price.get', query)),
    close: () => app.close(),
  };
}
