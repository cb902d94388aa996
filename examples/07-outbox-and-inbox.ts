/*
 * Two services on JetStream. `orders` adds events to its outbox in a transaction, and `billing` applies each of them
 * exactly once, although one is published twice and the first run of its handler fails.
 */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import { ClientStan, ServerStan, StanEventPattern, StanModule, StanOutbox, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import { MemoryEventStore } from 'nestjs-stan/testing';

const broker = await StanBroker.start({ port: 0, jetstream: true, clock: 'virtual' });
const connection = { servers: broker.url, driver: jetstream() };
// In production each service has a PostgresEventStore or a MongoEventStore on its own database.
const ordersStore = new MemoryEventStore();
let isFirstRun = true;

@Controller()
class BillingListener {
  @StanEventPattern('order.placed', { inbox: { id: 'header' }, retry: { attempts: 2, delayMs: 20 } })
  placed(@Payload() order: { id: string }): void {
    if (isFirstRun) {
      isFirstRun = false;
      throw new Error('deadlock detected');
    }
    console.log(`billed ${order.id}`);
  }
}

@Module({ imports: [StanModule.forRoot({ service: 'orders', ...connection, store: ordersStore, outbox: true })] })
class OrdersModule {}

@Module({
  imports: [StanModule.forRoot({ service: 'billing', ...connection, store: new MemoryEventStore() })],
  controllers: [BillingListener],
})
class BillingModule {}

const orders = await NestFactory.create(OrdersModule, { logger: false });
const billing = await NestFactory.create(BillingModule, { logger: false });
await startService(orders);
await startService(billing);
const next = (type: 'handled' | 'deliverySkipped'): Promise<unknown> =>
  new Promise((resolve) => billing.get(ServerStan).on(type, resolve));

function placeOrder(id: string, isInStock: boolean): Promise<void> {
  return ordersStore.transaction(async (tx) => {
    await orders.get<StanOutbox>(StanOutbox).add(tx, 'order.placed', { id }, { id });
    if (!isInStock) throw new Error(`${id} is rolled back, and its event with it`);
  });
}

const handled = next('handled');
await placeOrder('order-1', false).catch((error: unknown) => console.log(String(error)));
await placeOrder('order-2', true);
await handled;

// JetStream drops a repeated id for two minutes. After that, the inbox does.
await broker.advance('3m');
const skipped = next('deliverySkipped');
await orders.get(ClientStan).emitAsync('order.placed', { id: 'order-2' }, { id: 'order-2' });
await skipped;
console.log('the copy of order-2 was skipped');

await orders.close();
await billing.close();
await broker.close();
