import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import type { RunningInstance } from '../../core/instances/instance-query.js';
import type { RecordedSubscription } from '../../core/instances/subscription-record.js';
import { getControlSubject, getServiceOfControl, isServiceName } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { isControlSubject, isToolReader } from './internal-subscriptions.js';
import type { Claim } from './service-directory.js';

export interface ClaimSources {
  /** `undefined` if they cannot be listed. */
  readonly channels: readonly ChannelInfo[] | undefined;
  /** By control channel. Of two services that claim one subscription, the first is shown. */
  readonly records: ReadonlyMap<string, readonly RecordedSubscription[]>;
  readonly instances: readonly RunningInstance[];
}

/** What the running instances, the records and the broker's names say about the service of each subscription. */
export function listClaims({ channels, records, instances }: ClaimSources): Claim[] {
  const onBroker = listByName(channels ?? [], instances);
  const present = new Set(onBroker.map(({ group, subject }) => `${group} ${subject}`));
  const recorded = [...records].flatMap(([control, record]) =>
    record.map(({ service, subject, isFormer, queueGroup, durableName }): Claim => {
      const group = getServiceName({ queueGroup, durableName });
      const source = isFormer === true ? 'former-record' : 'record';
      const isAbsent = channels !== undefined && !present.has(`${group} ${subject}`);
      return { service: service ?? group, group, subject, control, source, isUnnamed: service === undefined, isAbsent };
    }),
  );
  return [...instances.flatMap(listReported), ...recorded, ...onBroker];
}

function listReported({ owner, control, clientId, handlers = [] }: RunningInstance): Claim[] {
  // A plain `ServerStan` may have a control channel, but no service name.
  const service = isServiceName(owner) ? owner : getServiceOfControl(control);
  if (control === undefined) return [];
  return handlers.flatMap(({ service: group, subject, deadLetterSubject }) => {
    const claim = { service: service ?? group, group, control, source: 'instance' } as const;
    const flags = { isUnnamed: service === undefined, isBroadcast: group === clientId };
    const subjects = [subject, ...(deadLetterSubject === undefined ? [] : [replaySubject(deadLetterSubject)])];
    return subjects.map((one) => ({ ...claim, ...flags, subject: one }));
  });
}

/** Takes each group for a service. */
function listByName(channels: readonly ChannelInfo[], instances: readonly RunningInstance[]): Claim[] {
  const subjects = new Set(channels.map(({ subject }) => subject));
  return channels
    .filter(({ subject }) => !isControlSubject(subject))
    .flatMap(({ subscriptions }) => subscriptions.filter((one) => !isToolReader(one)))
    .map((subscription) => {
      const group = getServiceName(subscription);
      const control = findControl(instances, group);
      const source = subjects.has(getControlSubject(group)) ? 'control-name' : 'name';
      return { service: group, group, subject: subscription.pattern ?? subscription.subject, control, source };
    });
}

/** An instance that is starting reports its groups but not their subjects. */
function findControl(instances: readonly RunningInstance[], group: string): string {
  const usual = getControlSubject(group);
  const reported = instances.flatMap(({ services, control }) => (services.includes(group) ? (control ?? []) : []));
  return reported.includes(usual) ? usual : (reported[0] ?? usual);
}
