import { Logger } from '@nestjs/common';
import type { DynamicModule, INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { startService } from 'nestjs-stan';
import { refuseForeignRequests } from './refuse-foreign-requests.js';
import { readServiceEnvironment } from './service-environment.js';
import type { ServiceEnvironment, ServiceName } from './service-environment.js';
import { startTracing, traceRequests } from './tracing.js';
import { readDriver } from './variables.js';

/**
 * Starts one instance of a service. If that fails, it logs the reason and the process exits with 1.
 * @param prepare - gets the app before it listens; `npm start` watches the instance from there
 * @returns where it serves HTTP; undefined if it could not start
 */
export async function bootstrap(
  service: ServiceName,
  moduleFor: (environment: ServiceEnvironment) => DynamicModule,
  prepare: (app: INestApplication) => void = () => undefined,
): Promise<string | undefined> {
  // `StanModule` reads NATS_DRIVER, but does not know the sample's alias BROKER.
  process.env['NATS_DRIVER'] = readDriver(process.env);
  const environment = readServiceEnvironment(service);
  const tracing = startTracing(environment);
  const module = moduleFor(environment);
  const providers = [...(module.providers ?? []), { provide: startTracing, useValue: tracing }];
  const app = await NestFactory.create(
    { ...module, providers },
    {
      logger: ['fatal', 'error', 'warn'],
      forceCloseConnections: true,
    },
  );
  app.use(traceRequests);
  app.use(refuseForeignRequests(environment.host));
  prepare(app);

  try {
    await startService(app, environment.port, environment.host);
    return await app.getUrl();
  } catch (error) {
    new Logger(service).error(`could not start: ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
    await app.close();
    return undefined;
  }
}
