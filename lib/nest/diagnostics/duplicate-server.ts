import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { brokerNamesOf } from '../../drivers/choose-driver.js';

/**
 * Whether two servers with the same handlers both receive every event: they use the same broker, but different
 * consumers.
 */
export function receiveSameEvents(one: ResolvedServerOptions, other: ResolvedServerOptions): boolean {
  return toBrokerKey(one) === toBrokerKey(other) && toConsumerKey(one) !== toConsumerKey(other);
}

function toBrokerKey({ connection }: ResolvedServerOptions): string {
  return [brokerNamesOf(connection).broker, connection.clusterId, ...connection.servers].join(' ');
}

function toConsumerKey({ service, subscription }: ResolvedServerOptions): string {
  const { queueGroup = service, durableName = service } = subscription;
  return JSON.stringify([queueGroup, durableName]);
}
