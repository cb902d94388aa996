import { Inject, Module } from '@nestjs/common';
import type { DynamicModule, FactoryProvider, OnApplicationShutdown } from '@nestjs/common';

import { assertObjectIfSet } from '../../core/options/read-options.js';
import { ClientStan } from '../../nest/client-stan.js';
import { hasStatus } from '../../nest/module/mock-client.js';
import { keepDistinct } from '../../nest/compat/nest-versions.js';
import { ServerStan } from '../../nest/server-stan.js';
import { StanOutbox } from '../../nest/stan-outbox.js';
import { MissingLag, StanLag } from '../../stan-monitoring/index.js';
import { StanMetrics } from './stan-metrics.js';
import type { StanMetricsOptions } from './stan-metrics-options.js';

/**
 * Provides a `StanMetrics` to a Nest app, from its start until it has shut down.
 * @publicApi
 */
@Module({})
export class StanMetricsModule implements OnApplicationShutdown {
  /** @internal */
  constructor(@Inject(StanMetrics) private readonly metrics: StanMetrics) {}

  /**
   * Measures the `ServerStan`, `ClientStan` and `StanLag` that `StanModule.forRoot()` provides, and the servers of other
   * clusters, unless the options name others.
   */
  static register(options: StanMetricsOptions = {}): DynamicModule {
    assertObjectIfSet(options, 'StanMetricsModule.register()');
    const followOthers: FactoryProvider<void> = {
      provide: Symbol('nestjs-stan.otherServers'),
      inject: [StanMetrics, { token: ServerStan, optional: true }],
      useFactory: (metrics: StanMetrics, server?: ServerStan) => {
        if (options.server === undefined && server instanceof ServerStan) metrics.followOtherServers();
      },
    };
    const module = StanMetricsModule.registerAsync({
      inject: [ServerStan, ClientStan, StanLag, StanOutbox].map((token) => ({ token, optional: true })),
      useFactory: (server?: ServerStan, client?: ClientStan, lag?: StanLag, outbox?: StanOutbox) => ({
        ...(server !== undefined && { server }),
        ...(client !== undefined && hasStatus(client) && { client }),
        // A scrape would report it as an unreachable monitoring port.
        ...(lag !== undefined && !(lag instanceof MissingLag) && { lag }),
        ...(outbox !== undefined && { outbox }),
        ...options,
      }),
    });
    return { ...module, providers: [...(module.providers ?? []), followOthers] };
  }

  /** Like `register()`, with the options that `useFactory` returns. */
  static registerAsync({ imports = [], inject = [], useFactory }: StanMetricsAsyncOptions): DynamicModule {
    const metrics: FactoryProvider<StanMetrics> = {
      provide: StanMetrics,
      inject,
      useFactory: async (...injected) => new StanMetrics(await useFactory(...(injected as never[]))),
    };
    return keepDistinct({ module: StanMetricsModule, imports, providers: [metrics], exports: [StanMetrics] });
  }

  /** Nest's hook: stops listening and takes the metrics out of the registry. */
  onApplicationShutdown(): void {
    this.metrics.close();
  }
}

/**
 * Options of `StanMetricsModule.registerAsync()`.
 * @publicApi
 */
export interface StanMetricsAsyncOptions extends Pick<DynamicModule, 'imports'> {
  readonly inject?: FactoryProvider['inject'];
  readonly useFactory: (...injected: never[]) => StanMetricsOptions | Promise<StanMetricsOptions>;
}
