import { listClaims } from '../../admin/shared/list-claims.js';
import { ServiceDirectory } from '../../admin/shared/service-directory.js';
import { parseSubscriptionRecord } from '../../core/instances/subscription-record.js';
import { getControlSubject, getServiceOfControl, isServiceName } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { ControlChannels, recoverLast } from '../../migrate/control-channels.js';
import type { JetStreamEndpoint, StanEndpoint } from '../../migrate/endpoints/endpoints.js';
import type { DurableIdentity, ServiceSelection } from '../../migrate/positions/service.js';
import { MonitoredChannels } from '../../stan-monitoring/index.js';

export interface FoundService {
  readonly selection: ServiceSelection;
  readonly controls: ControlChannels;
  /** Sorts durables by the control channel that their service reads. */
  byControl<Durable extends DurableIdentity>(durables: readonly Durable[]): Map<string, Durable[]>;
}

/**
 * Gives a name the meaning that it has in the other commands: a service with all its groups, or else one group.
 * @param jetstream - asked for the service's record if STAN has lost it
 */
export async function findService(
  stan: StanEndpoint,
  selection: ServiceSelection,
  jetstream?: JetStreamEndpoint,
): Promise<FoundService> {
  const channels = await Array.fromAsync(new MonitoredChannels(stan.monitoring).channels());
  const controls = await ControlChannels.open(stan);
  const records = await controls.readRecords(channels);
  const [named] = selection.name?.split('/') ?? [];
  const control = isServiceName(named) ? getControlSubject(named) : undefined;
  if (jetstream !== undefined && control !== undefined && !records.has(control))
    records.set(control, parseSubscriptionRecord(await recoverLast(jetstream, control)) ?? []);
  const services = channels.flatMap(({ subject }) => getServiceOfControl(subject) ?? []);
  const directory = new ServiceDirectory(listClaims({ channels, records, instances: [] }), services);
  const target = selection.name === undefined ? undefined : directory.resolve(selection.name);
  // A name that is neither a service nor a group may still be a durable name.
  const includes =
    target === undefined || target.claims.length === 0
      ? undefined
      : (durable: DurableIdentity): boolean => target.includes(getServiceName(durable), durable.channel);
  return {
    selection: { ...selection, includes },
    controls,
    byControl: (durables) =>
      Map.groupBy(durables, (durable) => directory.getControl(getServiceName(durable), durable.channel)),
  };
}
