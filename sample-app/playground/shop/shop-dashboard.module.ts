import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { jetstream } from 'nestjs-stan/jetstream';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import { Database } from '../../database/database.js';
import { readDriver } from '../../service/variables.js';
import type { Shop } from './shop.js';

/** Serves the dashboard at /stan, with the event stores of both services. */
@Module({})
export class ShopDashboardModule {
  static register({ bus, databaseUrls }: Shop): DynamicModule {
    const databases = Object.values(databaseUrls).map((url) => new Database(url));
    const dashboard = StanDashboardModule.forRoot({
      // The playground listens only on loopback. Use `{ guards }` or `{ password }` in a real app.
      auth: 'none',
      readOnly: false,
      label: 'ticket shop',
      admin: {
        servers: bus.url,
        clusterId: bus.clusterId,
        monitoring: bus.monitoringUrl,
        driver: readDriver(process.env) === 'jetstream' ? jetstream() : undefined,
        stores: databases.map(({ sql }) => new PostgresEventStore(sql)),
      },
    });
    return {
      module: ShopDashboardModule,
      imports: [dashboard],
      // As providers, the pools are closed with the app.
      providers: databases.map((useValue) => ({ provide: Symbol('database'), useValue })),
    };
  }
}
