import { Dependencies } from '@nestjs/common';
import type { InjectionToken } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import type { ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';
import { identity } from 'rxjs';

import { optionSources } from '../../core/options/connection.js';
import { isObject } from '../../core/options/rules.js';
import type { StanClientOptions } from '../../core/options/server-and-client.js';
import { ClientStan } from '../client-stan.js';
import { SafeLogger } from '../log/log.js';
import { mergeKeyToken } from '../patches/nest-versions.js';

/**
 * An app on Nest 10 may repeat a registration, and expects one client. So registrations that Nest takes for one share a
 * client if their options are equal apart from functions, or if STAN would reject a second session with that id.
 */
export function shareClient(app: object, registration: Registration): ClientStan {
  const { token, mergeKey, options, client } = registration;
  const all = registrationsByApp.get(app) ?? [];
  const earlier = all.filter((other) => other.token === token && other.mergeKey === mergeKey);
  const shared =
    earlier.find((other) => areEqual(other.options, options, omitFunctions)) ??
    earlier.find((other) => isSameStanSession(other.client, client));
  if (shared === undefined) registrationsByApp.set(app, [...all, registration]);
  else if (!areEqual(shared.options, options, identity))
    new SafeLogger(ClientStan.name).warn(
      `two registrations of StanModule get one client, "${shared.client.clientConnector.options.connection.clientId}", ` +
        'with the options of the first; register it once, or give each its own clientId',
    );
  return (shared ?? registration).client;
}

/** Nest resolves providers in any order, but a shared client must get the options of the first registration. */
export async function resolveEarlierClients(
  modules: ModulesContainer | undefined,
  own: ModuleRef | undefined,
  { token, mergeKey }: Registration,
): Promise<void> {
  const repeated = [...(modules?.values() ?? [])]
    .filter(({ imports }) => [...imports].some(({ providers }) => providers.get(mergeKeyToken)?.instance === mergeKey))
    .map(({ providers }) => providers.get(ModuleRef)?.instance as ModuleRef);
  const ownIndex = repeated.findIndex((module) => module === own);
  if (ownIndex <= 0) return;

  // Unlike `get()` and `resolve()`, `create()` waits for a dependency that is still being resolved.
  @Dependencies(token)
  class Dependent {}
  // Nest itself reports the failure of an earlier registration.
  await Promise.allSettled(repeated.slice(0, ownIndex).map((module) => module.create(Dependent)));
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
  readonly token: InjectionToken;
  readonly mergeKey: object;
  readonly options: StanClientOptions;
  /** Not connected yet. */
  readonly client: ClientStan;
}

const registrationsByApp = new WeakMap<object, readonly Registration[]>();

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
