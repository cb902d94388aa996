import type { INestApplication } from '@nestjs/common';

import { getServer } from '../compat/nest-versions.js';
import type { TransportServer } from '../compat/nest-versions.js';
import { patchMethod } from './patch-method.js';

/**
 * Records which microservices have been started. Nest keeps no such state, and gRPC and most custom transports report no
 * `status`.
 * @param prototype - of NestMicroservice
 */
export function patchTransportStarts(prototype: object): void {
  patchMethod<Method>(
    prototype,
    'listen',
    (listen) =>
      async function (...args) {
        const observers = observersByApp.get(this.container?.getModules?.() ?? this) ?? [];
        const key = getKey(this);
        for (const observer of observers) observer.onStarting?.(getServer(this) ?? {}, starts.has(key));
        const starting = listen.apply(this, args);
        if (!starts.has(key)) starts.set(key, starting);
        try {
          const result = await starting;
          for (const observer of observers) observer.onListening();
          return result;
        } catch (error) {
          if (starts.get(key) === starting) starts.delete(key);
          throw error;
        }
      },
  );
  patchMethod<Method>(
    prototype,
    'close',
    (close) =>
      function (...args) {
        starts.delete(getKey(this));
        return close.apply(this, args);
      },
  );
}

/** Starts the microservices of an app, except those that are starting or running. */
export async function startTransports(app: INestApplication): Promise<void> {
  const microservices = app.getMicroservices();
  const running = microservices.map((microservice) => starts.get(getKey(microservice)));
  // Nest's own method is preferred, since a test may have stubbed it.
  if (running.every((start) => start === undefined)) await app.startAllMicroservices();
  else await Promise.all(microservices.map((microservice, index) => running[index] ?? microservice.listen()));
}

/** An app may close a `ServerStan` without closing its microservice, and then start it again. */
export function recordClose(serverLifecycle: object): void {
  starts.delete(serverLifecycle);
}

function getKey(microservice: object): object {
  return getServer(microservice)?.serverLifecycle ?? microservice;
}

/** @param modules - the app's ModulesContainer, which its microservices share */
export function observeTransportStarts(modules: object, observer: StartObserver): void {
  observersByApp.set(modules, [...(observersByApp.get(modules) ?? []), observer]);
}

interface StartObserver {
  /** @param isRepeated - true if its microservice is already starting or running */
  onStarting?(server: TransportServer, isRepeated: boolean): void;
  onListening(): void;
}

const starts = new WeakMap<object, Promise<unknown>>();
const observersByApp = new WeakMap<object, readonly StartObserver[]>();

type Method = (this: Microservice, ...args: unknown[]) => Promise<unknown>;

/** The part of NestMicroservice that is used here. */
interface Microservice {
  readonly container?: { getModules?: () => object };
}
