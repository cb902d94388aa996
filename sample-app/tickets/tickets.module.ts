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
import { OrdersListener } from './orders.listener.js';
import { TicketsController } from './tickets.controller.js';
import { TicketsRepository } from './tickets.repository.js';
import { ticketsSchema } from './tickets.schema.js';
import { TicketsService } from './tickets.service.js';

@Module({
  imports: [
    // The broker's address comes from NATS_URL, NATS_DRIVER and NATS_CLUSTER_ID. The service name is the default queue
    // group and durable name of every handler.
    StanModule.forRootAsync({
      service: 'tickets',
      contract: publishedBy.tickets,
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
          // Optional: the default is "tickets:dead". Dead letters stay on their subject, so choose it once.
          deadLetter: { subject: 'tickets:dead-letters' },
        },
        ...readClientId(),
      }),
    }),
    DatabaseModule.register('tickets', ticketsSchema),
    HealthModule,
    MetricsModule,
    TracingModule.register('tickets'),
  ],
  controllers: [TicketsController, OrdersListener],
  providers: [TicketsService, TicketsRepository],
})
export class TicketsModule {}
