import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { resolveSettings } from '../nest/module/service-options.js';
import type { ServiceSettings } from '../nest/module/service-options.js';
import { settingsToken } from '../nest/module/service-providers.js';
import { keepDistinct } from '../nest/compat/nest-versions.js';
import { DashboardHost } from './dashboard-host.js';
import { assertAsyncOptions, assertOptions, readSettings } from './dashboard-options.js';
import type { StanDashboardAsyncOptions, StanDashboardOptions } from './dashboard-options.js';
import { createController } from './dashboard.controller.js';

/**
 * Serves the dashboard from the app's own HTTP server, on Express or Fastify. It connects to the broker on the first
 * request, with a connection of its own, and does not affect the app's health.
 * @publicApi
 */
@Module({})
export class StanDashboardModule {
  /** @throws InvalidOptionError (STAN_INVALID_OPTION), also if `auth` is missing */
  static forRoot<Request = never>(options: StanDashboardOptions<Request>): DynamicModule {
    assertOptions(options);
    const { path, imports = [], decorators, auth, ...settings } = options;
    const hasGuards = typeof auth === 'object' && 'guards' in auth;
    return this.forRootAsync({
      path,
      imports,
      decorators,
      guards: hasGuards ? auth.guards : undefined,
      useFactory: () => ({ ...settings, auth: hasGuards ? undefined : auth }),
    });
  }

  /**
   * Like `forRoot()`, with the options that `useFactory` returns.
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  static forRootAsync<Request = never>(options: StanDashboardAsyncOptions<Request>): DynamicModule {
    assertAsyncOptions(options);
    const { imports = [], guards = [], inject = [], useFactory } = options;
    return keepDistinct({
      module: StanDashboardModule,
      imports,
      controllers: [createController(options, guards)],
      providers: [
        {
          provide: DashboardHost,
          inject: [{ token: settingsToken, optional: true }, ...inject],
          async useFactory(service: ServiceSettings | undefined, ...injected: never[]) {
            const settings = readSettings(await useFactory(...injected), guards.length > 0);
            // An app without `StanModule.forRoot()` gets the broker of the environment.
            const { server } = service ?? (await resolveSettings({ service: 'dashboard' }));
            return new DashboardHost(settings, server);
          },
        },
      ],
    });
  }
}
