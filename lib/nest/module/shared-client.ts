import { Dependencies } from '@nestjs/common';
import type { InjectionToken, Provider } from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';
import { identity } from 'rxjs';

import { optionSources } from '../../core/options/connection.js';
import { isObject } from '../../core/options/rules.js';
import type { StanClientOptions } from '../../core/options/server-and-client.js';
import { ClientStan } from '../client-stan.js';
import { SafeLogger } from '../log/log.js';
import { areRepeats, isOrphaned } from '../compat/repeated-modules.js';
import type { NestModule } from '../compat/repeated-modules.js';
import { createClient } from './service-providers.js';

/**
 * An app on Nest 10 may repeat a registration, and expects one client. So a repeat gets the client of an earlier
 * registration if their options are equal apart from functions, or if STAN would reject a second session with that id.
 */
export function provideSharedClient(
  token: InjectionToken,
  optionsToken: InjectionToken,
  completeOptions: (given: StanClientOptions) => StanClientOptions,
): Provider[] {
  const provider: Provider = {
    provide: token,
    // The app may run on another copy of Nest, whose ModuleRef is another class.
    inject: [optionsToken, markerToken, ...[ModuleRef, ModulesContainer].map((token) => ({ token, optional: true }))],
    useFactory: async (given: StanClientOptions, marker: object, ref?: ModuleRef, container?: ModulesContainer) => {
      const options = completeOptions(given);
      const own = { options, client: createClient(options) };
      // On Nest 9, a lazily loaded module cannot inject the container.
      const modules = [...((container ?? ref?.get(ModulesContainer, { strict: false }))?.values() ?? [])];
      const module = modules.find(({ providers }) => providers.get(markerToken)?.instance === marker);
      if (module === undefined) return own.client;
      const earlier = await resolveEarlierRegistrations(token, module, modules);
      const client = shareClient(own, earlier);
      if (client === own.client && earlier.length > 0 && isOrphaned(module, provider, modules))
        new SafeLogger(ClientStan.name).warn(
          `no module imports the client "${client.clientConnector.options.connection.clientId}": Nest has merged your ` +
            "dynamic module that registers it with an earlier one, so both provide the earlier module's client; " +
            'register it once, or give each registration its own name',
        );
      return client;
    },
  };
  return [provider, { provide: markerToken, useFactory: () => ({}) }];
}

/** Its instance identifies a module. `ModuleRef` does not, since a test may give all modules one mock. */
const markerToken = Symbol('nestjs-stan.moduleMarker');

function shareClient(own: Registration, earlier: readonly Registration[]): ClientStan {
  const shared =
    earlier.find((other) => areEqual(other.options, own.options, omitFunctions)) ??
    earlier.find((other) => isSameStanSession(other.client, own.client));
  if (shared === undefined) registrations.set(own.client, own);
  else if (!areEqual(shared.options, own.options, identity))
    new SafeLogger(ClientStan.name).warn(
      `two registrations of StanModule get one client, "${shared.client.clientConnector.options.connection.clientId}", ` +
        'with the options of the first; register it once, or give each its own clientId',
    );
  return (shared ?? own).client;
}

/** Stands in for the options that Nest 10 cannot compare by their JSON. */
export function listHiddenOptions(options: Record<string, unknown>): unknown[] {
  const { useFactory, useClass, useExisting, contract, requests, driver, clientId } = options;
  return [
    [useFactory, useClass, useExisting, contract, requests].flat().map(getObjectId),
    [driver, clientId].map((option) => optionSources.get(option as object)),
  ];
}

interface Registration {
  readonly options: StanClientOptions;
  /** Not connected yet. */
  readonly client: ClientStan;
}

const registrations = new WeakMap<object, Registration>();

/** Nest resolves providers in any order, so this waits for the earlier ones. Request-scoped clients are left out. */
async function resolveEarlierRegistrations(
  token: InjectionToken,
  own: NestModule,
  modules: readonly NestModule[],
): Promise<Registration[]> {
  // Unlike `get()` and `resolve()`, `create()` waits for a dependency that is still being resolved.
  @Dependencies(token)
  class Dependent {
    constructor(readonly client: object) {}
  }
  const repeats = modules.slice(0, modules.indexOf(own)).filter((module) => areRepeats(own, module));
  const results = await Promise.allSettled(repeats.map((module) => createModuleRef(module).create(Dependent)));
  // Nest itself reports the failure of an earlier registration.
  return results.flatMap((result) =>
    result.status === 'rejected' ? [] : (registrations.get(result.value.client) ?? []),
  );
}

/** The module's own `ModuleRef` may be a test's mock. */
function createModuleRef(module: NestModule): ModuleRef {
  return new (module.createModuleReferenceType())();
}

const objectIds = new WeakMap<object, number>();
let objectCount = 0;

function getObjectId(value: unknown): number | undefined {
  if (typeof value !== 'function' && !isObject(value)) return undefined;
  if (!objectIds.has(value)) objectIds.set(value, (objectCount += 1));
  return objectIds.get(value);
}

function areEqual(first: StanClientOptions, second: StanClientOptions, prepare: (value: unknown) => unknown): boolean {
  const toComparable = ({ clientId, driver, contract, requests, ...rest }: StanClientOptions): unknown[] => [
    contract,
    requests,
    prepare(rest),
    prepare(optionSources.get(driver as object)) ?? driver,
    // An inline function is a new object each time, and the id does not decide where events go.
    typeof clientId === 'function' ? (optionSources.get(clientId) ?? Function) : clientId,
  ];
  return isDeepStrictEqual(toComparable(first), toComparable(second));
}

/** The depth covers groups such as `connection.tls`, and ends a cycle. */
function omitFunctions(value: unknown, depth = 3): unknown {
  if (typeof value === 'function') return Function;
  // The fields of a buffer, a map or a URL do not stand for its content.
  if (depth === 0 || !isObject(value) || Object.prototype.toString.call(value) !== '[object Object]') return value;
  const fields = Object.entries(value).map(([name, each]) => [name, omitFunctions(each, depth - 1)] as const);
  return [value.constructor, Object.fromEntries(fields)];
}

function isSameStanSession(first: ClientStan, second: ClientStan): boolean {
  const [one, other] = [first.clientConnector.options.connection, second.clientConnector.options.connection];
  if ((one.driver ?? other.driver) !== undefined) return false;
  return (['servers', 'clusterId', 'clientId'] as const).every((name) => isDeepStrictEqual(one[name], other[name]));
}
