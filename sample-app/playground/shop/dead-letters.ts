import { BadGatewayException, NotFoundException } from '@nestjs/common';
import type { OnApplicationShutdown } from '@nestjs/common';
import { AdminError, StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { services } from '../../service/service-environment.js';
import type { ServiceName } from '../../service/service-environment.js';
import { readDriver } from '../../service/variables.js';
import { positionHeader } from '../instance/service-messages.js';
import type { Position } from '../instance/service-messages.js';
import type { BusPart } from './shop.js';

/** What the page shows of a dead letter. */
export interface DeadLetterView {
  readonly service: ServiceName;
  /** Its sequence on the service's dead-letter subject. */
  readonly sequence: number;
  readonly event: string;
  /** Unknown if the event was published outside the playground. */
  readonly ticketId: string | undefined;
  readonly handler: string;
  readonly cause: string;
}

/** Lists and replays dead letters through the admin API. */
export class DeadLetters implements OnApplicationShutdown {
  private readonly admin: StanAdmin;

  constructor({ url, clusterId, monitoringUrl }: BusPart) {
    this.admin = new StanAdmin({
      servers: url,
      clusterId,
      driver: readDriver(process.env) === 'jetstream' ? jetstream() : undefined,
      monitoring: monitoringUrl,
      // A server from NATS_URL may have no monitoring port, and the services create these two queues anyway.
      mayCreateChannels: true,
    });
  }

  /** The newest open dead letters of both services, oldest first. */
  async list(): Promise<DeadLetterView[]> {
    return (await Promise.all(services.map((service) => this.read(service))).catch(toHttpError)).flat();
  }

  /** Sends the event to the handler that failed on it, and to no other. */
  async replay(service: ServiceName, sequence: number): Promise<void> {
    await this.admin.deadLetters.replay({ queue: toQueue(service), sequences: [sequence] }).catch(toHttpError);
  }

  onApplicationShutdown(): Promise<void> {
    return this.admin.close();
  }

  private async read(service: ServiceName): Promise<DeadLetterView[]> {
    const { items } = await this.admin.deadLetters.list({ queue: toQueue(service), limit: 200 });
    const views: DeadLetterView[] = [];
    for (const { queue, sequence, subject, eventSequence, handler, error } of items.toReversed()) {
      const position = (await this.admin.deadLetters.entry({ queue, sequence })).headers[positionHeader];
      views.push({
        service,
        sequence,
        event: `${subject} #${eventSequence}`,
        ticketId: position && (JSON.parse(position) as Position).id,
        handler,
        cause: error.cause ?? error.message,
      });
    }
    return views;
  }
}

function toQueue(service: ServiceName): string {
  return `${service}:dead-letters`;
}

function toHttpError(error: Error): never {
  const isMissing = error instanceof AdminError && error.code === 'STAN_NOT_FOUND';
  throw isMissing ? new NotFoundException(error.message) : new BadGatewayException(error.message);
}
