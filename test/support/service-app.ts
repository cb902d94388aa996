import type { DynamicModule, INestApplication, Type } from '@nestjs/common';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { StanServiceOptions } from 'nestjs-stan';
import { ClientStan, ServerStan, StanHealthIndicator, StanModule, startService } from 'nestjs-stan';
import type { TestBroker } from './brokers.js';
import { cleanUpAfterTest, showWhenTestFails } from './cleanup.js';
import type { LogLine } from './stan-app.js';
import { collectingLogger } from './stan-app.js';

/** An app that uses `StanModule.forRoot()` on a test broker. */
export interface ServiceApp {
  readonly app: INestApplication;
  readonly server: ServerStan;
  readonly client: ClientStan;
  readonly health: StanHealthIndicator;
  readonly log: readonly LogLine[];
  /** `app.close()`. Idempotent, and called automatically when the test ends. */
  close(): Promise<void>;
}

export interface ServiceAppOptions {
  readonly controllers?: readonly Type[];
  readonly imports?: readonly (Type | DynamicModule)[];
  /** The options for `StanModule.forRoot()`. */
  readonly options: StanServiceOptions;
  /** How the app is started. @defaultValue `startService(app, 0, '127.0.0.1')` */
  readonly start?: (app: INestApplication) => Promise<unknown>;
}

/** Starts a service for the running test; its log is shown on failure. */
export async function startServiceApp(
  { url, clusterId, driver }: Pick<TestBroker, 'url' | 'clusterId' | 'driver'>,
  { options, controllers = [], imports = [], start = (app) => startService(app, 0, '127.0.0.1') }: ServiceAppOptions,
): Promise<ServiceApp> {
  @Module({
    imports: [StanModule.forRoot({ servers: url, clusterId, ...(driver && { driver }), ...options }), ...imports],
    controllers: [...controllers],
  })
  class AppModule {}
  const logger = collectingLogger();
  const app = await NestFactory.create(AppModule, { logger, abortOnError: false });
  let closing: Promise<void> | undefined;
  const close = () => (closing ??= app.close());
  cleanUpAfterTest(close);
  showWhenTestFails(() => logger.describe(options.service));
  await start(app);
  return {
    app,
    server: app.get(ServerStan),
    client: app.get(ClientStan),
    health: app.get(StanHealthIndicator),
    log: logger.lines,
    close,
  };
}
