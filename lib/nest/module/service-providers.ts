import type { FactoryProvider, InjectionToken } from '@nestjs/common';
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { Observable, isObservable } from 'rxjs';

import { MissingLag, StanLag } from '../../monitoring/index.js';
import { ClientStan } from '../client-stan.js';
import { ServiceWatch } from '../diagnostics/service-watch.js';
import { StanHealthIndicator } from '../health/stan-health.indicator.js';
import { ServerStan } from '../server-stan.js';
import type { ServiceSettings } from './service-options.js';
import { testEnvironment } from './test-environment.js';

/** The token of the {@link ServiceSettings}. */
export const settingsToken = Symbol('nestjs-stan.service');

/** The server that `startService()` runs, even if a test has overridden the provider `ServerStan`. */
const serverToken = Symbol('nestjs-stan.server');

/** The providers of `StanModule.forRoot()`. Each injects the client, so `overrideProvider(ClientStan)` applies to all. */
export function createServiceProviders(): FactoryProvider[] {
  return [
    oncePerService(serverToken, [], (settings) => {
      const server = new ServerStan(settings.server);
      testEnvironment.getStore()?.onServer?.(server);
      return server;
    }),
    { provide: ServerStan, inject: [serverToken], useFactory: (server: ServerStan) => server },
    oncePerService(ClientStan, [], (settings) => new ClientStan(settings.client)),
    oncePerService(StanLag, [serverToken], ({ server: { lag, driver } }, server: ServerStan) => {
      if (lag instanceof StanLag) return lag;
      return driver === undefined ? new MissingLag() : new StanLag({ server });
    }),
    oncePerService(
      StanHealthIndicator,
      [serverToken, ClientStan],
      (_settings, server: ServerStan, client: ClientStan) =>
        new StanHealthIndicator({ server, ...(hasStatus(client) && { client }) }),
    ),
    oncePerService(
      ServiceWatch,
      [serverToken, ClientStan, ModulesContainer, HttpAdapterHost],
      ({ missing }, server: ServerStan, client: ClientStan, modules: ModulesContainer, http?: HttpAdapterHost) =>
        new ServiceWatch({ server, client: isRealClient(client) ? client : undefined, modules, http, missing }),
    ),
  ];
}

/**
 * A provider with one instance for each service name in an app. If several modules import `forRoot()` with the same
 * name, two servers would compete for one client id, and only one of them would be started.
 */
function oncePerService(
  provide: InjectionToken,
  inject: readonly InjectionToken[],
  create: (settings: ServiceSettings, ...injected: never[]) => object,
): FactoryProvider {
  return {
    provide,
    inject: [ModulesContainer, settingsToken, ...inject],
    useFactory: (modules: ModulesContainer, settings: ServiceSettings, ...injected: never[]) => {
      const { service } = settings.server;
      const created = instancesByApp.get(modules) ?? [];
      instancesByApp.set(modules, created);
      const known = created.find((one) => one.service === service && one.provide === provide);
      if (known !== undefined) return known.instance;
      const instance = create(settings, ...injected);
      created.push({ service, provide, instance });
      return instance;
    },
  };
}

const instancesByApp = new WeakMap<
  ModulesContainer,
  { readonly service: string | undefined; readonly provide: InjectionToken; readonly instance: object }[]
>();

/** An automatic mock may inherit from the class, but has no status. */
function isRealClient(client: unknown): boolean {
  return client instanceof ClientStan && isObservable(client.status);
}

/** Health leaves a mock out, unless the test has given it a `status`. */
function hasStatus(client: Partial<ClientStan> | undefined): boolean {
  return isRealClient(client) || client?.status instanceof Observable;
}
