import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { readDatabaseUrl } from '../service/service-environment.js';
import type { ServiceName } from '../service/service-environment.js';
import { Database } from './database.js';
import { LegacyOutbox } from './migrations/legacy-outbox.js';
import { migrate } from './migrations/migrate.js';

/** Gives a service its {@link Database} at `DATABASE_URL`, which is migrated before it is used. */
@Module({})
export class DatabaseModule {
  static register(service: ServiceName, tables: string): DynamicModule {
    const database = {
      provide: Database,
      useFactory: async () => {
        const opened = new Database(readDatabaseUrl(service));
        await migrate(opened, service, tables);
        return opened;
      },
    };
    return { module: DatabaseModule, global: true, providers: [database, LegacyOutbox], exports: [database] };
  }
}
