import type { StanServiceOptions } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import type { Database } from '../database/database.js';
import type { ServiceEnvironment } from '../service/service-environment.js';

/** The shop's options for `StanModule`; the others come from the service name and the environment. */
export function serviceOptions(
  { service, clientId, clusterId, natsUrls }: ServiceEnvironment,
  database: Database,
): StanServiceOptions {
  return {
    service,
    clientId,
    clusterId,
    servers: natsUrls,
    telemetry: openTelemetry(),
    publishTimeoutMs: 5_000,
    // Keeps applied versions, parked events and the outbox in the database that the handlers write to.
    store: new PostgresEventStore(database.sql),
    outbox: true,
    subscription: {
      ackWaitMs: 5_000,
      // Low, because the more events are in flight, the more of them overtake each other.
      maxInFlight: 8,
      // An event that keeps failing for about ten minutes is dead-lettered; `nestjs-stan dead-letters` replays it.
      maxDeliveries: 120,
      deadLetter: { subject: `${service}:dead-letters` },
    },
  };
}
