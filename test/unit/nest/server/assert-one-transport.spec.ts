import { Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventPattern, Transport } from '@nestjs/microservices';
import { ServerStan, StanEventPattern } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { moduleOf } from '../../../support/stan-app.js';

function createServer(options = {}, transportId?: symbol | Transport) {
  const defaults = { servers: 'nats://127.0.0.1:4222', clusterId: 'shop', clientId: 'orders-0' };
  const subscription = { queueGroup: 'orders', durableName: 'orders' };
  const server = new ServerStan({ ...defaults, subscription, ...options }, () => new FakeDriver());
  if (transportId !== undefined) server.setTransportId(transportId);
  return server;
}

/** Starts only `server`, so the other transports never connect. Resolves with `started`, or the error's message. */
async function start(server: ServerStan, others: readonly object[], decorator = EventPattern('placed')) {
  @Controller()
  class Orders {
    @decorator
    placed(): void {
      // Only its registration matters.
    }
  }
  const app = await NestFactory.create(moduleOf({ controllers: [Orders] }), { logger: false });
  for (const other of others) app.connectMicroservice(other);
  const microservice = app.connectMicroservice({ strategy: server });
  cleanUpAfterTest(() => server.close());
  return microservice.listen().then(
    () => 'started',
    (error: unknown) => (error as Error).message,
  );
}

describe("a plain @EventPattern beside Nest's NATS transport", () => {
  const nats = (servers?: unknown) => [
    { transport: Transport.NATS, options: servers === undefined ? {} : { servers } },
  ];
  const onJetStream = { driver: jetstream() };

  it.each([undefined, 'nats://LOCALHOST', ['127.0.0.1:4223', '127.0.0.1:4222']])(
    'fails the start on JetStream if its servers are %j',
    async (servers) => {
      expect(await start(createServer(onJetStream), nats(servers))).toMatch(
        /of Orders.placed .*use @StanEventPattern$/,
      );
    },
  );

  it.each([
    ['that transport has another address', onJetStream, nats('127.0.0.1:4223'), undefined],
    ['the broker is STAN', {}, nats(), undefined],
    ['the handler has @StanEventPattern instead', onJetStream, nats(), StanEventPattern('placed')],
  ])('starts if %s', async (_, options, others, decorator) => {
    expect(await start(createServer(options), others, decorator)).toBe('started');
  });

  it('starts if the ServerStan itself has the id of that transport', async () => {
    expect(await start(createServer(onJetStream, Transport.NATS), [])).toBe('started');
  });
});

describe('a handler on two ServerStan', () => {
  const otherGroup = { subscription: { queueGroup: 'shop', durableName: 'shop' } };

  it.each([
    ['the same transport id', otherGroup, undefined],
    ['transport ids that it does not name', otherGroup, Symbol('east')],
    ['one common address', { ...otherGroup, servers: ['nats://127.0.0.1:4223', 'nats://localhost:4222'] }, undefined],
  ])('fails the start with different groups and %s', async (_, options, transportId) => {
    const others = [{ strategy: createServer(options, transportId) }];
    expect(await start(createServer(), others)).toMatch(/of Orders.placed matches two ServerStan/);
  });

  it.each([
    ['both have the same group', {}, undefined],
    ['it has a group of its own', otherGroup, StanEventPattern('placed', { queueGroup: 'a', durableName: 'a' })],
    ['they have different addresses', { ...otherGroup, servers: 'nats://127.0.0.1:4223' }, undefined],
    ['they have different cluster ids', { ...otherGroup, clusterId: 'east' }, undefined],
    ['one uses JetStream', { ...otherGroup, driver: jetstream() }, undefined],
    ['one only publishes', { ...otherGroup, publishOnly: true }, undefined],
  ])('starts if %s', async (_, options, decorator) => {
    expect(await start(createServer(), [{ strategy: createServer(options) }], decorator)).toBe('started');
  });
});
