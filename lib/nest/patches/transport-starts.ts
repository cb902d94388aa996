import type { INestMicroservice } from '@nestjs/common';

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
        for (const observer of observers) observer.onStarting(this.serverInstance ?? {}, starts.has(this));
        const starting = listen.apply(this, args);
        if (!starts.has(this)) starts.set(this, starting);
        try {
          const result = await starting;
          for (const observer of observers) observer.onListening();
          return result;
        } catch (error) {
          if (starts.get(this) === starting) starts.delete(this);
          throw error;
        }
      },
  );
  patchMethod<Method>(
    prototype,
    'close',
    (close) =>
      function (...args) {
        starts.delete(this);
        return close.apply(this, args);
      },
  );
}

/** Starts a microservice, unless it is starting or running. */
export async function listenOnce(microservice: INestMicroservice): Promise<void> {
  await (starts.get(microservice) ?? microservice.listen());
}

/** @param modules - the app's ModulesContainer, which its microservices share */
export function observeTransportStarts(modules: object, observer: StartObserver): void {
  observersByApp.set(modules, [...(observersByApp.get(modules) ?? []), observer]);
}

/** A server of any transport. */
export interface TransportServer {
  readonly transportId?: unknown;
}

interface StartObserver {
  /** @param isRepeated - true if its microservice is already starting or running */
  onStarting(server: TransportServer, isRepeated: boolean): void;
  onListening(): void;
}

const starts = new WeakMap<object, Promise<unknown>>();
const observersByApp = new WeakMap<object, readonly StartObserver[]>();

type Method = (this: Microservice, ...args: unknown[]) => Promise<unknown>;

/** The part of NestMicroservice that is used here. */
interface Microservice {
  readonly serverInstance?: TransportServer;
  readonly container?: { getModules?: () => object };
}
