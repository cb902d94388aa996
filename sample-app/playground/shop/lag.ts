import { Injectable } from '@nestjs/common';
import { StanLag, StanMonitoring } from 'nestjs-stan';
import type { ServiceName } from '../../service/service-environment.js';
import { services } from '../../service/service-environment.js';
import { Surroundings } from './surroundings.js';

/** How many events each service still has to handle. */
export type LagPerService = Readonly<Partial<Record<ServiceName, number>>>;

/** Asks the server how far the services are behind: one request at a time, however many pages are open. */
@Injectable()
export class Lag {
  private readonly lag: StanLag | undefined;
  private underWay: Promise<LagPerService> | undefined;

  constructor({ bus }: Surroundings) {
    const { monitoringUrl: url } = bus;
    this.lag = url === undefined ? undefined : new StanLag({ monitoring: new StanMonitoring({ url }) });
  }

  /** Empty if the monitoring port is unknown or unreachable. */
  perService(): Promise<LagPerService> {
    this.underWay ??= this.ask()
      .catch(() => ({}))
      .finally(() => (this.underWay = undefined));
    return this.underWay;
  }

  private async ask(): Promise<LagPerService> {
    if (this.lag === undefined) return {};
    const sums: Record<ServiceName, number> = { tickets: 0, orders: 0 };
    for await (const { queueGroup, total } of this.lag.all()) {
      const service = services.find((name) => name === queueGroup);
      if (service !== undefined) sums[service] += total;
    }
    return sums;
  }
}
