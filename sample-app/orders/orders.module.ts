import { Module } from '@nestjs/common';
import { StanModule } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import { Database } from '../database/database.js';
import { DatabaseModule } from '../database/database.module.js';
import { HealthModule } from '../service/health.module.js';
import { MetricsModule } from '../service/metrics.module.js';
import { readClientId } from '../service/service-environment.js';
import { TracingModule } from '../service/tracing.module.js';
import { publishedBy } from '../shared/shop-events.js';
import { ExpiryListener } from './expiry.listener.js';
import { Mailer } from './mailer.js';
import { OrdersController } from './orders.controller.js';
import { OrdersRepository } from './orders.repository.js';
import { ordersSchema } from './orders.schema.js';
import { OrdersService } from './orders.service.js';
import { ReceiptsListener } from './receipts.listener.js';
import { SalesController } from './sales.controller.js';
import { TicketCopiesRepository } from './ticket-copies.repository.js';
import { TicketsListener } from './tickets.listener.js';

@Module({
  imports: [
    // The broker's address comes from NATS_URL, NATS_DRIVER and NATS_CLUSTER_ID. The service name is the default queue
    // group and durable name of every handler.
    StanModule.forRootAsync({
      service: 'orders',
      contract: publishedBy.orders,
      inject: [Database],
      useFactory: (database: Database) => ({
        // Keeps the inbox, the versions and the outbox in the database that the handlers write to.
        store: new PostgresEventStore(database.sql),
        outbox: true,
        telemetry: openTelemetry(),
        subscription: {
          // The handlers are quick, so the events of a killed instance can be redelivered after 5 s instead of 30 s.
          ackWaitMs: 5_000,
          // With that ack wait, a failing event is retried for ten minutes.
          maxDeliveries: 120,
          // The more events are in flight, the more of them overtake each other and have to be parked.
          maxInFlight: 8,
          // Optional: the default is "orders:dead". Dead letters stay on their subject, so choose it once.
          deadLetter: { subject: 'orders:dead-letters' },
        },
        ...readClientId(),
      }),
    }),
    DatabaseModule.register('orders', ordersSchema),
    HealthModule,
    MetricsModule,
    TracingModule.register('orders'),
  ],
  controllers: [OrdersController, SalesController, ExpiryListener, ReceiptsListener, TicketsListener],
  providers: [OrdersService, OrdersRepository, TicketCopiesRepository, Mailer],
})
export class OrdersModule {}
