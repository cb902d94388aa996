import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { readDriver } from '../../service/variables.js';
import { DeadLetters } from './dead-letters.js';
import { FlowFeed } from './flow-feed.js';
import { GatewayController } from './gateway.controller.js';
import { Instances } from './instances.js';
import { Lag } from './lag.js';
import { PageController } from './page.controller.js';
import { ShopDashboardModule } from './shop-dashboard.module.js';
import type { Shop } from './shop.js';
import { Surroundings } from './surroundings.js';
import { withoutCredentials } from './without-credentials.js';

/** The page and what it needs from the server. */
@Module({})
export class PageModule {
  static register(shop: Shop): DynamicModule {
    const { bus, database, instances } = shop;
    const surroundings = new Surroundings(
      {
        driver: readDriver(process.env),
        url: withoutCredentials(bus.url),
        note: bus.note,
        monitoringUrl: bus.monitoringUrl,
      },
      { note: database.note, fresh: shop.fresh },
    );
    return {
      module: PageModule,
      imports: [ShopDashboardModule.register(shop)],
      controllers: [PageController, GatewayController],
      providers: [
        FlowFeed,
        Lag,
        { provide: DeadLetters, useValue: new DeadLetters(bus) },
        { provide: Instances, useValue: instances },
        { provide: Surroundings, useValue: surroundings },
      ],
    };
  }
}
