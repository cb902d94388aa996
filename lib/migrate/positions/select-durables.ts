import { nearestName } from '../../core/errors/nearest-name.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { MigrationError } from '../endpoints/migration.error.js';
import type { DurableIdentity, ServiceSelection } from './service.js';

/**
 * Returns the durables that match the selection.
 * @throws MigrationError if there are none
 */
export function selectDurables<Durable extends DurableIdentity>(
  durables: readonly Durable[],
  selection: ServiceSelection,
): Durable[] {
  const { name, clientId, durable, channel } = selection;
  if (name === undefined && clientId === undefined)
    throw new MigrationError(
      'unclear-service',
      'specify a service, or the client id of a durable without a queue group',
    );
  // A group's durable may have the same name as another service.
  const isName = durables.some((one) => getServiceName(one) === name)
    ? (one: DurableIdentity): boolean => getServiceName(one) === name
    : (one: DurableIdentity): boolean => one.durableName === name;
  const found = durables.filter(
    (one) =>
      (name === undefined || (selection.includes ?? isName)(one)) &&
      (clientId === undefined || one.clientId === clientId) &&
      (durable === undefined || one.durableName === durable) &&
      (channel === undefined || one.channel === channel),
  );
  if (found.length === 0) throw nothingFound(durables, selection);
  return found;
}

function nothingFound(durables: readonly DurableIdentity[], selection: ServiceSelection): MigrationError {
  const { name, clientId, durable, channel } = selection;
  const parts = [
    name !== undefined && `service "${name}"`,
    clientId !== undefined && `client id "${clientId}"`,
    durable !== undefined && `durable "${durable}"`,
    channel !== undefined && `channel "${channel}"`,
  ].filter((part) => part !== false);
  const known = [...new Set(durables.map(getServiceName))].sort();
  const nearest = name === undefined || known.includes(name) ? undefined : nearestName(name, known);
  const hint = nearest === undefined ? '' : `; did you mean "${nearest}"?`;
  const message = `NATS Streaming has no durable of ${parts.join(' with ')}${hint}`;
  return new MigrationError('no-such-service', message, { next: 'migrate plan' });
}
