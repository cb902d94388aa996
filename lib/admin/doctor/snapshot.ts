import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import type { GroupHandlers } from '../../core/instances/group-members.js';
import type { FailingEvent, ReportedHandler, RunningInstance } from '../../core/instances/instance-query.js';
import type { StanPause } from '../../core/instances/pauses.js';
import type { GroupAddress } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, ChannelLimitInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import type { CronInfo } from '../../core/reports/handler-timing.js';
import type { OverdueSchedules } from '../../core/store/outbox-schedules.js';
import type { OutboxStats } from '../../core/store/outbox-store.js';
import type { ParkedEntity } from '../../core/store/store-admin.js';
import type { DelayedEventsProblem } from '../../drivers/jetstream/delayed/inspect-delayed-events.js';
import type { Serverz } from '../../stan-monitoring/index.js';
import type { Finding } from '../api/overview.js';
import { ServiceDirectory } from '../shared/service-directory.js';
import type { SeenInstance } from '../shared/instance-roster.js';
import type { SubscriptionRetries } from '../waiting/retry-counts.js';

/** The input of the doctor's rules. */
export interface Snapshot {
  /** STAN only. */
  readonly server?: ServerSnapshot | undefined;
  readonly channels: readonly LimitedChannel[];
  /** Streams and consumers that are missing from `channels` because their servers are down. */
  readonly unavailable: readonly string[];
  /** Open dead letters by subject. */
  readonly deadLetters: ReadonlyMap<string, number>;
  /** The service of each subscription. Use {@link getDirectory}. */
  readonly directory?: ServiceDirectory | undefined;
  /** By group, the pauses that apply to its subscriptions and handlers. */
  readonly pauses: ReadonlyMap<string, readonly StoredPause[]>;
  /** The schedules of offline durables. `nextDueAt` is in the past if a run was missed. */
  readonly schedules?: ReadonlyMap<string, CronInfo> | undefined;
  /** By how many events a second each backlog grows, if it keeps growing. */
  readonly growing?: ReadonlyMap<string, number> | undefined;
  readonly storage?: StorageState | undefined;
  /** The flags for the commands that remedies suggest. */
  readonly typedFlags?: readonly string[] | undefined;
  readonly databaseFlags?: readonly string[] | undefined;
  /** The handlers that each running instance announces. */
  readonly members?: readonly GroupHandlers[] | undefined;
  /** What running instances report. */
  readonly failing?: readonly FailingEvent[] | undefined;
  readonly instances?: readonly RunningInstance[] | undefined;
  /** The retry records of each subscription by its `toKey()`, if its service keeps any. */
  readonly retries?: ReadonlyMap<string, SubscriptionRetries> | undefined;
  /** Instances that have recently ended without a shutdown, or do not respond. */
  readonly crashed?: readonly SeenInstance[] | undefined;
  /** By the `toKey()` of their subscription. */
  readonly unclaimed?: ReadonlyMap<string, UnclaimedEvent> | undefined;
  readonly reportedAtMs?: number | undefined;
  /** Subscriptions whose instances do not report, and that the broker shows as blocked and not moving. */
  readonly stuck?: ReadonlySet<SubscriptionDetails> | undefined;
  readonly delayed?: readonly DelayedEventsProblem[] | undefined;
  readonly delayedStream?: DelayedStream | undefined;
  readonly outboxes?: readonly OutboxSnapshot[] | undefined;
  readonly overdueSchedules?: readonly OverdueSchedules[] | undefined;
  /** The entities whose events have been parked for long, oldest first. */
  readonly parked?: readonly (ParkedEntity & { readonly ageMs: number })[] | undefined;
}

export interface ServerSnapshot extends Pick<Serverz, 'state' | 'role' | 'open_fds' | 'max_fds' | 'channels'> {
  readonly storeType: string;
  readonly maxChannels: number;
}

export type LimitedChannel = ChannelInfo & {
  readonly limits: ChannelLimitInfo;
  /** The inactivity period after which the server deletes the channel; 0 or absent for never. */
  readonly maxIdleMs?: number;
};

/** The stream of delayed events. */
export interface DelayedStream {
  readonly name: string;
  /** 0 means no limit. */
  readonly maxAgeMs: number;
  /** Only in a cluster. */
  readonly replicas: number | undefined;
  readonly isInMemory: boolean;
  /** The events that are not due yet. */
  readonly count: number;
  /** The age of its oldest message. */
  readonly oldestMs: number;
}

/** The oldest unacked event of a subscription with redeliveries, if it is old and no instance accounts for it. */
export interface UnclaimedEvent {
  readonly subject: string;
  readonly sequence: number;
  readonly storedAtMs: number;
  readonly isCrashLoop: boolean;
}

/** JetStream's storage. */
export interface StorageState {
  /** A sentence for each storage that is nearly full. */
  readonly full: readonly string[];
  /** What could not be checked, and why. */
  readonly unchecked?: string;
}

export interface OutboxSnapshot extends OutboxStats {
  readonly service: string;
  /** Of the oldest refused event. */
  readonly error: string | undefined;
  /** `undefined` if the service has never recorded a heartbeat. */
  readonly relay?: 'running' | 'stopped' | 'unreadable' | undefined;
}

/** The fraction of a limit at which a finding is reported. */
export const nearLimit = 0.8;

/** What a rule has found. `weight` ranks the findings of a rule: a number of events, or a fraction of a limit. */
export type Observation = Omit<Finding, 'severity' | 'rule'> & { readonly weight?: number };

/** `isHeld`: an instance is running, so the pause is why the durable is offline. */
export type StoredPause = StanPause & { readonly isHeld: boolean };

/** Without records, each group is taken for a service. */
export function getDirectory({ directory }: Snapshot): ServiceDirectory {
  return directory ?? new ServiceDirectory();
}

/** The value of `--service` and the other flags for a suggested command that acts through a control channel. */
export function getAddress(snapshot: Snapshot, group: string, subject: string): GroupAddress {
  const { name, flags } = getDirectory(snapshot).getAddress(group, subject);
  return { name, flags: [...flags, ...(snapshot.typedFlags ?? [])] };
}

export function findPause({ pauses }: Snapshot, subscription: SubscriptionDetails): StoredPause | undefined {
  return pauses.get(getServiceName(subscription))?.find(({ subject }) => subject === subscription.subject);
}

export function isPaused(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  return isPausedInBroker(snapshot, subscription) || isPausedInInstance(snapshot, subscription);
}

/** On the consumer or on a control channel, where `resume` can end the pause. */
export function isPausedInBroker(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  if (subscription.pausedUntil !== undefined) return true;
  const pause = findPause(snapshot, subscription);
  if (pause === undefined || subscription.isOffline) return pause?.isHeld === true;
  // An instance without a control channel ignores the pause.
  return !(snapshot.instances ?? []).some(
    (instance) => instance.control === undefined && findHandler(instance, subscription)?.isReceiving === true,
  );
}

export function isPausedInInstance({ instances = [] }: Snapshot, subscription: SubscriptionDetails): boolean {
  const owners = subscription.isOffline ? filterByOwner(instances, subscription) : [];
  return owners.some((instance) => findHandler(instance, subscription)?.isPaused === true);
}

/** Outside a queue group, a subscription belongs to one instance. A durable may keep the id of an earlier one. */
export function filterByOwner(
  instances: readonly RunningInstance[],
  { clientId, isOffline }: SubscriptionDetails,
): readonly RunningInstance[] {
  const own = instances.filter((instance) => instance.clientId === clientId);
  return clientId !== undefined && (own.length > 0 || isOffline) ? own : instances;
}

export function findHandler(
  { handlers = [] }: RunningInstance,
  subscription: SubscriptionDetails,
): ReportedHandler | undefined {
  return handlers.find(
    ({ service, subject }) => subject === subscription.subject && service === getServiceName(subscription),
  );
}

/**
 * Whether an offline durable belongs to a running service that has no handler for it. Without a queue group, the durable
 * of a stopped instance is offline beside those of the others, which is not that case.
 */
export function isLeftover(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  if (!subscription.isOffline || !subscription.isDurable) return false;
  const { channels, instances = [] } = snapshot;
  const group = getServiceName(subscription);
  const getService = (name: string, subject: string): string =>
    getDirectory(snapshot).getOwner(name, subject).owner ?? name;
  const service = getService(group, subscription.subject);
  const reported = instances.flatMap((instance) => instance.handlers ?? []);
  const handlers = reported.filter((one) => getService(one.service, one.subject) === service);
  const queue = replayedSubject(subscription.subject);
  const isOwner = ({ subject, deadLetterSubject = queue }: ReportedHandler): boolean =>
    subject === subscription.subject || (queue !== undefined && deadLetterSubject === queue);
  if (reported.some((one) => one.service === group && isOwner(one))) return false;
  const online = channels
    .flatMap(({ subscriptions }) => subscriptions)
    .filter((one) => !one.isOffline && getService(getServiceName(one), one.pattern ?? one.subject) === service);
  // JetStream shows a reader for up to an ack wait after it has gone, but only while it has unacked events.
  const isRunning =
    handlers.length > 0 || online.some(({ unacked, deliveries }) => unacked === 0 || deliveries === undefined);
  return isRunning && !online.some((one) => one.subject === subscription.subject && getServiceName(one) === group);
}

/** With `perKey`, an instance receives every event and naks the excess, so its backlog is unacked instead of unsent. */
export function hasUnackedBacklog(subscription: SubscriptionDetails, instances: Snapshot['instances'] = []): boolean {
  return filterByOwner(instances, subscription).some(
    (instance) => findHandler(instance, subscription)?.isOverflowing === true,
  );
}

/** Identifies a subscription from one snapshot to the next. */
export function toKey(subscription: SubscriptionDetails): string {
  const { subject, durableName, clientId } = subscription;
  return JSON.stringify([subject, getServiceName(subscription), durableName, clientId]);
}
