import type { INestApplication, INestMicroservice, ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { StanServerOptions } from 'nestjs-stan';
import { ServerStan } from 'nestjs-stan';
import { cleanUpAfterTest } from './cleanup.js';
import { FakeDriver } from './fake-driver.js';
import { collectingLogger, moduleOf, withDurableChoice } from './stan-app.js';

export interface FakeAppOptions extends Pick<ModuleMetadata, 'controllers' | 'providers'> {
  /** An HTTP app with a connected microservice, instead of a standalone microservice. */
  readonly isHybrid?: boolean;
  readonly server?: Partial<StanServerOptions>;
  /** Called before the handlers are registered. */
  readonly configure?: (app: INestApplication | INestMicroservice) => unknown;
}

/** Starts a real Nest app on the fake driver; it is closed when the test ends. */
export async function startFakeApp(options: FakeAppOptions) {
  const driver = new FakeDriver({ acksAtOnce: true });
  driver.hasEvents = false;
  const server = new ServerStan(
    { clusterId: 'shop', clientId: 'orders-0', ...withDurableChoice(options.server) },
    () => driver,
  );
  const logger = collectingLogger();
  const module = moduleOf({ controllers: options.controllers ?? [], providers: options.providers });
  const settings = { logger, abortOnError: false };
  const app = options.isHybrid
    ? await NestFactory.create(module, settings)
    : await NestFactory.createMicroservice(module, { ...settings, strategy: server });
  cleanUpAfterTest(() => app.close().catch(() => undefined));
  options.configure?.(app);
  if (options.isHybrid) {
    const http = app as INestApplication;
    http.connectMicroservice({ strategy: server }, { inheritAppConfig: true });
    await http.init();
    await http.startAllMicroservices();
  } else await (app as INestMicroservice).listen();
  const warnings = () => logger.lines.filter(({ level }) => level === 'warn').map(({ text }) => text);
  return { app, server, driver, warnings };
}
