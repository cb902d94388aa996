import type { InjectionToken, OnApplicationBootstrap, Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { NestMicroservice } from '@nestjs/microservices';

import { ClientStan } from '../client-stan.js';
import type { ClientConnector } from '../client/client-connector.js';
import { wrapBootstrapHooks } from '../patches/bootstrap-hooks.js';
import { observeTransportStarts, patchTransportStarts } from '../patches/transport-starts.js';
import { isRealClient } from './mock-client.js';

/**
 * On Nest 10, a module that shuts down last also starts last. Its client therefore connects ahead of its turn, since the
 * app's `onApplicationBootstrap()` may wait for the connection.
 */
export function provideEarlyConnect(clientToken: InjectionToken): Provider {
  const useFactory = (client: ClientStan, modules?: ModulesContainer): object => {
    if (!isRealClient(client)) return {};
    // The app runs on another copy of Nest, which is not patched.
    if (modules === undefined) return { onModuleInit: () => client[hook]() };
    const start = startsByApp.get(modules) ?? new AppStart(modules);
    const onModuleInit = (): void => {
      start.add(client);
      if (!overridesHook(client)) client[hook]();
    };
    return { onModuleInit };
  };
  const inject = [clientToken, { token: ModulesContainer, optional: true }];
  return { provide: Symbol('nestjs-stan.earlyConnect'), inject, useFactory };
}

/** Releases an app's unused connections if a hook fails, since they would keep the process alive and their ids taken. */
class AppStart {
  private readonly clients = new Map<ClientConnector, OnApplicationBootstrap>();
  private isRunning = false;

  constructor(modules: ModulesContainer) {
    startsByApp.set(modules, this);
    wrapBootstrapHooks(modules, (callHooks) => this.bootstrap(callHooks));
    // A transport may listen although a hook fails: it has started first, or its second listen() has skipped the hooks.
    patchTransportStarts(NestMicroservice.prototype);
    observeTransportStarts(modules, { onListening: () => this.markRunning() });
  }

  add(client: ClientStan): void {
    this.clients.set(client.clientConnector, client);
  }

  private async bootstrap(callHooks: () => Promise<void>): Promise<void> {
    const restores = new DisposableStack();
    try {
      // A subclass's hook may depend on any onModuleInit(), and may not be repeatable.
      for (const client of [...this.clients.values()].filter(overridesHook)) {
        await client[hook]();
        restores.defer(disableHook(client));
      }
      await callHooks();
      this.markRunning();
    } catch (error) {
      if (!this.isRunning) await Promise.all([...this.clients.keys()].map((connector) => connector.releaseIfUnused()));
      throw error;
    } finally {
      restores.dispose();
    }
  }

  private markRunning(): void {
    this.isRunning = true;
    for (const connector of this.clients.keys()) connector.markUsed();
  }
}

const startsByApp = new WeakMap<ModulesContainer, AppStart>();

const hook = 'onApplicationBootstrap';

function overridesHook(client: OnApplicationBootstrap): boolean {
  return client[hook] !== ClientStan.prototype[hook];
}

/** Returns a function that restores the hook. */
function disableHook(client: OnApplicationBootstrap): () => void {
  const own = Object.getOwnPropertyDescriptor(client, hook);
  Reflect.defineProperty(client, hook, { value: () => undefined, configurable: true, writable: true });
  return () => (own === undefined ? Reflect.deleteProperty(client, hook) : Reflect.defineProperty(client, hook, own));
}
