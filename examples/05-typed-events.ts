/* A contract: one declaration ties a subject to its payload, at compile time and at run time. */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import { ClientStan, defineEvents, firstVersion, InvalidPayloadError, StanModule, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { z } from 'zod';

const ticketV1 = z.object({ id: z.string(), title: z.string() });
const ticketV2 = ticketV1.extend({ price: z.number() });
const shop = defineEvents({
  'ticket:created': firstVersion(ticketV1).next(ticketV2, (old) => ({ ...old, price: 0 })),
});

@Controller()
class TicketsListener {
  @shop.EventPattern('ticket:created')
  created(@Payload() ticket: z.infer<typeof ticketV2>): void {
    console.log(`orders: "${ticket.title}" for ${ticket.price}`);
  }
}

const broker = await StanBroker.start({ port: 0 });
const connection = { clusterId: broker.clusterId, servers: broker.url };

@Module({ imports: [StanModule.forRoot({ service: 'orders', ...connection })], controllers: [TicketsListener] })
class OrdersModule {}

const orders = await NestFactory.create(OrdersModule, { logger: ['error', 'warn'] });
await startService(orders);

const older = new ClientStan({ ...connection, clientId: 'tickets-old' });
await older.emitAsync('ticket:created', { id: '1', title: 'opera' }); // a publisher without a contract: version 1
const events = new ClientStan({ ...connection, clientId: 'tickets-0', contract: shop });
await events.emitAsync('ticket:created', { id: '2', title: 'ballet', price: 50 });
await events.emitAsync('ticket:created', { id: '3', title: 'free', price: 'none' as never }).catch((error: unknown) => {
  if (error instanceof InvalidPayloadError) console.log(`tickets: ${error.message}`);
});
await broker.settle();

await older.close();
await events.close();
await orders.close();
await broker.close();
