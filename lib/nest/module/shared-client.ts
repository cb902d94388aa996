import type { InjectionToken } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';

import { optionSources } from '../../core/options/connection.js';
import type { StanClientOptions } from '../../core/options/server-and-client.js';
import { ClientStan } from '../client-stan.js';
import { SafeLogger } from '../log/log.js';

/**
 * An app on Nest 10 may repeat a registration, and expects one client. So this returns the client of an earlier
 * registration with the same name if Nest takes both for one and their options are equal, or if STAN would reject a
 * second session with that id.
 */
export function shareClient(app: ModulesContainer, registration: Registration): ClientStan {
  const { token, mergeKey, options, client } = registration;
  const all = registrationsByApp.get(app) ?? [];
  const earlier = all.filter((other) => other.token === token);
  const equal = earlier.find((other) => other.mergeKey === mergeKey && areEqual(other.options, options));
  const shared = equal ?? earlier.find((other) => isSameStanSession(other.client, client));
  if (shared === undefined) registrationsByApp.set(app, [...all, registration]);
  else if (equal === undefined)
    new SafeLogger(ClientStan.name).warn(
      `two registrations of StanModule have the client id "${client.clientConnector.options.connection.clientId}", so ` +
        'both get one client, with the options of the first; register it once, or give each its own clientId',
    );
  return (shared ?? registration).client;
}

interface Registration {
  readonly token: InjectionToken;
  readonly mergeKey: object | undefined;
  readonly options: StanClientOptions;
  /** Not connected yet. */
  readonly client: ClientStan;
}

const registrationsByApp = new WeakMap<ModulesContainer, readonly Registration[]>();

function areEqual(first: StanClientOptions, second: StanClientOptions): boolean {
  const toComparable = ({ clientId, driver, ...rest }: StanClientOptions): unknown[] => [
    rest,
    optionSources.get(driver as object) ?? driver,
    // An inline function is a new object each time, and the id does not decide where events go.
    typeof clientId === 'function' ? (optionSources.get(clientId) ?? Function) : clientId,
  ];
  return isDeepStrictEqual(toComparable(first), toComparable(second));
}

function isSameStanSession(first: ClientStan, second: ClientStan): boolean {
  const [one, other] = [first.clientConnector.options.connection, second.clientConnector.options.connection];
  if ((one.driver ?? other.driver) !== undefined) return false;
  return (['servers', 'clusterId', 'clientId'] as const).every((name) => isDeepStrictEqual(one[name], other[name]));
}
