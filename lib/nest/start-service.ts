import type { INestApplication } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';

import { ConnectFailedError, ConnectTimeoutError } from '../core/errors/connection.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { ServiceWatch } from './diagnostics/service-watch.js';

/**
 * Starts an app whose module imports `StanModule.forRoot()`, in the order that loses nothing: HTTP first, if there is a
 * port, so that health answers from the start, then events. On SIGTERM running handlers finish. Set global pipes, guards and
 * filters before. Rejects with a `StanError` if the server stays away for `reconnect.firstConnectTimeoutMs`; HTTP goes on
 * until the caller closes the app, and another call tries again.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an app without `StanModule.forRoot()`
 * @publicApi
 */
export async function startService(app: INestApplication, port?: number | string, hostname?: string): Promise<void> {
  const watch = findService(app);
  await watch.startOnce(() => start(app, watch, port, hostname));
}

async function start(
  app: INestApplication,
  watch: ServiceWatch,
  port: number | string | undefined,
  hostname: string | undefined,
): Promise<void> {
  const { server, missing, log } = watch;
  app.enableShutdownHooks();
  // It is there if an earlier start has failed.
  if (!server.isAttached()) app.connectMicroservice({ strategy: server }, { inheritAppConfig: true });
  // Nest declares it as private.
  watch.findDoubles(app.getMicroservices().map((one): unknown => Reflect.get(one, 'serverInstance')));
  if (port === undefined) {
    log.log('started without a port, so the app answers no HTTP');
    await app.init();
  } else if (!isListening(app)) {
    if (hostname === undefined) await app.listen(port);
    else await app.listen(port, hostname);
  }
  try {
    await app.startAllMicroservices();
  } catch (error) {
    throw withMissingVariables(error, missing);
  }
}

function isListening(app: INestApplication): boolean {
  return (app.getHttpServer() as { readonly listening?: boolean } | undefined)?.listening === true;
}

function findService(app: INestApplication): ServiceWatch {
  if (typeof (app as Partial<INestApplication>).connectMicroservice !== 'function')
    throw new InvalidOptionError('app', 'an app made by NestFactory.create()', app, { owner: 'startService()' });
  // Not by app.get(), which ends the process if there is none.
  const found = [...app.get(ModulesContainer).values()].map(
    ({ providers }): unknown => providers.get(ServiceWatch)?.instance,
  );
  const [watch, ...others] = new Set(found.filter((one) => one instanceof ServiceWatch));
  const expected = 'an app whose module imports StanModule.forRoot({ service })';
  if (watch === undefined) throw new InvalidOptionError('app', expected, app, { owner: 'startService()' });
  watch.standFor(others);
  return watch;
}

/** A missing variable is the likeliest reason why no server answers at the default address. */
function withMissingVariables(error: unknown, missing: readonly string[]): unknown {
  if (missing.length === 0) return error;
  const adviceAfter = (text: string, { message }: Error): string =>
    `${message.slice(message.indexOf(`${text}; `) + text.length + 2)}; or set ${missing.join(' and ')}`;
  if (error instanceof ConnectTimeoutError) {
    const { servers, timeoutMs } = error;
    return new ConnectTimeoutError(servers, timeoutMs, { advice: adviceAfter(`${timeoutMs} ms`, error), cause: error });
  }
  if (error instanceof ConnectFailedError) {
    const { servers, reason, retryable } = error;
    return new ConnectFailedError(servers, reason, { retryable, advice: adviceAfter(reason, error), cause: error });
  }
  return error;
}
