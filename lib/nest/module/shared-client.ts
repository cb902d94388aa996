import { Dependencies } from '@nestjs/common';
import type { InjectionToken } from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';
import { identity } from 'rxjs';

import { optionSources } from '../../core/options/connection.js';
import { isObject } from '../../core/options/rules.js';
import type { StanClientOptions } from '../../core/options/server-and-client.js';
import { ClientStan } from '../client-stan.js';
import { SafeLogger } from '../log/log.js';
import { areRepeats } from '../patches/repeated-modules.js';
import type { NestModule } from '../patches/repeated-modules.js';

/**
 * An app on Nest 10 may repeat a registration, and expects one client. So a repeat gets the client of an earlier
 * registration if their options are equal apart from functions, or if STAN would reject a second session with that id.
 */
export async function shareClient(
  own: Registration,
  token: InjectionToken,
  moduleRef: ModuleRef,
  container: ModulesContainer | undefined,
): Promise<ClientStan> {
  // On Nest 9, a lazily loaded module cannot inject the container.
  const modules = container ?? moduleRef.get<ModulesContainer>(ModulesContainer, { strict: false });
  const earlier = await resolveEarlierRegistrations(token, moduleRef, [...modules.values()]);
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
  moduleRef: ModuleRef,
  modules: readonly NestModule[],
): Promise<Registration[]> {
  const ownIndex = modules.findIndex((module) => getModuleRef(module) === moduleRef);
  const own = modules[ownIndex];
  if (own === undefined) return [];

  // Unlike `get()` and `resolve()`, `create()` waits for a dependency that is still being resolved.
  @Dependencies(token)
  class Dependent {
    constructor(readonly client: object) {}
  }
  const repeats = modules.slice(0, ownIndex).filter((module) => areRepeats(own, module));
  const results = await Promise.allSettled(repeats.map((module) => getModuleRef(module).create(Dependent)));
  // Nest itself reports the failure of an earlier registration.
  return results.flatMap((result) =>
    result.status === 'rejected' ? [] : (registrations.get(result.value.client) ?? []),
  );
}

function getModuleRef(module: NestModule): ModuleRef {
  return module.providers.get(ModuleRef)?.instance as ModuleRef;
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
