import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { testEnvironment } from './test-environment.js';
import { MissingLag, StanLag } from '../../monitoring/index.js';
import { ClientStan } from '../client-stan.js';
import { ServerStan } from '../server-stan.js';
import { StanHealthIndicator } from '../health/stan-health.indicator.js';
import type { ServiceSettings } from './service-options.js';
import { ServiceWatch } from '../diagnostics/service-watch.js';

/** What `StanModule.forRoot()` provides. */
export interface ServiceParts {
  readonly server: ServerStan;
  readonly client: ClientStan;
  readonly lag: StanLag;
  readonly health: StanHealthIndicator;
  readonly watch: ServiceWatch;
}

const partsOfApps = new WeakMap<ModulesContainer, Map<string | undefined, ServiceParts>>();

/**
 * The parts of a service, made once in each app: if several modules import `forRoot()` with its name, two servers would fight
 * for one client id, and one of them would never be started.
 */
export function getServiceParts(
  settings: ServiceSettings,
  modules: ModulesContainer,
  http: HttpAdapterHost | undefined,
): ServiceParts {
  const known = partsOfApps.get(modules) ?? new Map<string | undefined, ServiceParts>();
  partsOfApps.set(modules, known);
  const { service } = settings.server;
  const parts = known.get(service) ?? makeParts(settings, modules, http);
  known.set(service, parts);
  return parts;
}

function makeParts(
  { server: options, client: clientOptions, missing }: ServiceSettings,
  modules: ModulesContainer,
  http: HttpAdapterHost | undefined,
): ServiceParts {
  const server = new ServerStan(options);
  testEnvironment.getStore()?.onServer?.(server);
  const client = new ClientStan(clientOptions);
  const health = new StanHealthIndicator({ server, client });
  const watch = new ServiceWatch({ server, client, modules, http, missing });
  return { server, client, lag: createLag(options, server), health, watch };
}

function createLag({ lag, driver }: ServiceSettings['server'], server: ServerStan): StanLag {
  if (lag instanceof StanLag) return lag;
  return driver === undefined ? new MissingLag() : new StanLag({ server });
}
