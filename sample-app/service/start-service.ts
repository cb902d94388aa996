import { Logger, ValidationPipe } from '@nestjs/common';
import type { DynamicModule, INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ServerStan } from 'nestjs-stan';
import { refuseForeignRequests } from './refuse-foreign-requests.js';
import { readServiceEnvironment } from './service-environment.js';
import type { ServiceEnvironment, ServiceName } from './service-environment.js';
import { startTracing, traceRequests } from './tracing.js';

/**
 * Starts one instance of a service: HTTP for people, NATS Streaming for events. If it cannot start, it says why, and the
 * process ends with 1.
 * @param prepare - gets the app before it listens; `npm start` watches the instance from there
 * @returns where it serves HTTP; undefined if it could not start
 */
export async function startService(
  service: ServiceName,
  moduleFor: (environment: ServiceEnvironment) => DynamicModule,
  prepare: (app: INestApplication) => void = () => undefined,
): Promise<string | undefined> {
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
  // For HTTP only: events are checked by their contract.
  app.useGlobalPipes(new ValidationPipe({ transform: true, whitelist: true }));
  app.connectMicroservice({ strategy: app.get(ServerStan) });
  // On SIGTERM and SIGINT: running handlers finish and are acked, then everything is closed, then the process ends.
  app.enableShutdownHooks();
  prepare(app);

  try {
    // HTTP first, so that /health responds while the event bus is down.
    await app.listen(environment.port, environment.host);
    await app.startAllMicroservices();
    return await app.getUrl();
  } catch (error) {
    new Logger(service).error(`could not start: ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
    await app.close();
    return undefined;
  }
}
