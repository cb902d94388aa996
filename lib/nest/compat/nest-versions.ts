// What Nest 10 lacks or does differently. Where possible the app's own objects are asked, since the app may run on
// another copy of Nest than this package imports.
import * as common from '@nestjs/common';
import type { DynamicModule, INestApplication, Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { ClientProxy, Server } from '@nestjs/microservices';
import { distinctUntilChanged, ReplaySubject } from 'rxjs';
import type { Observable } from 'rxjs';

import { installedVersion } from '../../core/errors/installed-version.js';
import { IncompatibleDependencyError } from '../../core/errors/options.js';

/** The error for a Nest that lacks a function which this package cannot do without. */
export function createUnsupportedNestError(dependency: string, member: string, got: unknown): Error {
  const version = installedVersion(dependency);
  return new IncompatibleDependencyError(
    { dependency, version, testedVersion: '9.4.3, 10, 11 or 12', member, expected: 'a function' },
    { got },
  );
}

/**
 * Not a named import, which on Nest 8 would be a SyntaxError that names no version.
 * @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY)
 */
export function createModuleBuilder<Options>(moduleName: string): common.ConfigurableModuleBuilder<Options> {
  const { ConfigurableModuleBuilder: Builder } = common as Partial<typeof common>;
  if (Builder === undefined) throw createUnsupportedNestError('@nestjs/common', 'ConfigurableModuleBuilder', Builder);
  return new Builder<Options>({ moduleName });
}

/** A base class whose type arguments are ignored on Nest 10, where it takes none. */
type Generic<Base extends abstract new () => object> = 'status' extends keyof InstanceType<Base>
  ? Base
  : // eslint-disable-next-line @typescript-eslint/no-unused-vars -- only their number matters
    abstract new <_Events, _Status = string>() => InstanceType<Base>;

export const NestServer: Generic<typeof Server> = Server;
export const NestClientProxy: Generic<typeof ClientProxy> = ClientProxy;

/** Gives a server or client the `_status$` that it inherits from Nest 11 on. */
export function addStatusSubject(transport: object): void {
  (transport as { _status$?: unknown })._status$ ??= new ReplaySubject(1);
}

/** @param inherited - `status` of the base class, which Nest 10 does not have */
export function observeStatus<Status>(
  inherited: Observable<Status> | undefined,
  subject: ReplaySubject<Status>,
): Observable<Status> {
  return inherited ?? subject.asObservable().pipe(distinctUntilChanged());
}

/** The server of a NestMicroservice, which is private under both names. */
export function getServer(microservice: object): TransportServer | undefined {
  const { serverInstance, server } = microservice as Partial<Record<'serverInstance' | 'server', TransportServer>>;
  return serverInstance ?? server;
}

/** A server of any transport. */
export interface TransportServer {
  readonly transportId?: unknown;
  /** Only a `ServerStan` has it. */
  readonly serverLifecycle?: object;
}

/** In early releases of Nest 10, a second `init()` registers the routes and runs the lifecycle hooks again. */
export async function initOnce(app: INestApplication): Promise<void> {
  if (!isNest10() || Reflect.get(app, 'isInitialized') !== true) await app.init();
}

let moduleCount = 0;

/** Nest 10 merges dynamic modules that have the same JSON, which omits the options that a factory has captured. */
export function keepDistinct(module: DynamicModule): DynamicModule {
  return isNest10() ? Object.assign(module, { stanModuleId: (moduleCount += 1) }) : module;
}

/**
 * Providers that make Nest 10 call the hooks of their module last. It shuts a module down before those that import it,
 * so a client would be closed when the app publishes in `onApplicationShutdown()`.
 */
export function provideLateShutdown(): Provider[] {
  if (!isNest10()) return [];
  const provide = Symbol('nestjs-stan.lateShutdown');
  const useFactory = (modules?: ModulesContainer): void => {
    // Hooks run in descending order of distance, and the root module has 0.
    for (const module of modules?.values() ?? []) if (module.providers.has(provide)) module.distance = -1;
  };
  return [{ provide, inject: [{ token: ModulesContainer, optional: true }], useFactory }];
}

/** Also true on Nest 9, which needs the same code. */
export function isNest10(): boolean {
  return !('status' in Server.prototype);
}
