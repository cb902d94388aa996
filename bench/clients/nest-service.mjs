// The services of workers/service.mjs, written as the manual shows.
import { Controller, Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClientStan, StanBatch, StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';

import { uniqueName } from '../harness/meter.mjs';
import { insertOrders } from './database.mjs';

const inbox = { id: ({ id }) => id };

export async function startOrders({ broker, input, output, db, accept, isBatched }) {
  class OrderListener {
    async handle(order, context) {
      const tx = context.getTransaction();
      await db.insertOrder(tx, order);
      await this.outbox.add(tx, output, accept(order), { key: order.customer });
    }
  }

  class BatchListener {
    batch = new StanBatch((orders, tx) => this.write(orders, tx), { inbox });

    async handle(order, context) {
      await this.batch.add(order, context);
    }

    async write(orders, tx) {
      await insertOrders(tx, orders);
      const events = orders.map((order) => ({
        subject: output,
        data: accept(order),
        options: { key: order.customer },
      }));
      await this.outbox.addMany(tx, events);
    }
  }

  const [Listener, options] = isBatched ? [BatchListener, { maxInFlight: 400 }] : [OrderListener, { inbox }];
  Inject(StanOutbox)(Listener.prototype, 'outbox');
  const store = await db.createStore();
  const app = await start(broker, Listener, StanEventPattern(input, options), { store, outbox: true });
  return { stop: () => app.close(), send: (order) => app.get(ClientStan).emitAsync(input, order) };
}

export async function startShipping({ broker, output, service = uniqueName() }, onEvent) {
  class ShippingListener {
    handle(event) {
      onEvent(event);
    }
  }
  const app = await start(broker, ShippingListener, StanEventPattern(output), { service });
  return () => app.close();
}

async function start({ kind, url, clusterId }, Listener, pattern, options = {}) {
  const method = [Listener.prototype, 'handle'];
  Payload()(...method, 0);
  Ctx()(...method, 1);
  pattern(...method, Object.getOwnPropertyDescriptor(...method));
  Controller()(Listener);
  const connection = { servers: url, clusterId, ...(kind === 'jetstream' && { driver: jetstream() }) };
  const stan = StanModule.forRoot({ service: uniqueName(), ...connection, ...options });
  class AppModule {}
  Module({ imports: [stan], controllers: [Listener] })(AppModule);
  const app = await NestFactory.create(AppModule, { logger: ['error'], abortOnError: false });
  await startService(app, { enableShutdownHooks: false });
  return app;
}
