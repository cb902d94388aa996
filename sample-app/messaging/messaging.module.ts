import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { StanModule } from 'nestjs-stan';
import { Database } from '../database/database.js';
import { SERVICE_ENVIRONMENT } from '../service/service-environment.js';
import type { ServiceEnvironment } from '../service/service-environment.js';
import { publishedBy } from '../shared/shop-events.js';
import { LegacyOutbox } from './legacy-outbox.js';
import { serviceOptions } from './service-options.js';

/** The event bus and the outbox of one service. */
@Module({})
export class MessagingModule {
  static register(environment: ServiceEnvironment): DynamicModule {
    return {
      module: MessagingModule,
      global: true,
      imports: [
        StanModule.forRootAsync({
          inject: [Database],
          contract: publishedBy[environment.service],
          useFactory: (database: Database) => serviceOptions(environment, database),
        }),
      ],
      providers: [LegacyOutbox, { provide: SERVICE_ENVIRONMENT, useValue: environment }],
      exports: [SERVICE_ENVIRONMENT],
    };
  }
}
