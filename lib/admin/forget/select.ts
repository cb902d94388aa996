import { parseDeadLetter, replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { parseDeadLetterReference } from '../../core/dead-letters/dead-letter-parts.js';
import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { findListedChannel, getServiceName } from '../../core/reports/channel-info.js';
import type {
  ChannelInfo,
  ChannelSource,
  ConsumerDetails,
  SubscriptionDetails,
} from '../../core/reports/channel-info.js';
import type { RecordCounts, ServiceSelector } from '../../core/store/service-records.js';
import type { ForgetRequest } from '../api/forget.js';
import { toKey } from '../doctor/snapshot.js';
import { findTarget, listSubscriptions } from '../pauses/find-target.js';
import type { Target } from '../shared/service-directory.js';
import { readLast } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { findUniqueName, listDurableNames, removeConsumerCommand } from '../shared/durable-names.js';
import { readChannels, requireChannel } from '../shared/session.js';
import type { Session } from '../shared/session.js';

interface Scope {
  readonly target: Target;
  /** Undefined for all channels. */
  readonly channel: string | undefined;
  /** Undefined for all durables. */
  readonly durable: string | undefined;
}

export interface Wanted extends Scope {
  /** The name as given. */
  readonly service: string;
  /** The connection flags, for suggested commands. */
  readonly flags: readonly string[];
  readonly selectors: readonly ServiceSelector[];
  /** What `selectors` match in the event stores. Undefined if the records are to be kept. */
  readonly records: RecordCounts | undefined;
}

export interface Selection {
  readonly durables: readonly SubscriptionDetails[];
  /** The service's subscriptions in the scope, durable or not. */
  readonly inScope: readonly SubscriptionDetails[];
  /** The service's subscriptions that `durable` does not name. */
  readonly outOfScope: readonly SubscriptionDetails[];
  /** What the removal means for other programs and services. */
  readonly warnings: readonly string[];
}

export async function resolveRequest(context: AdminContext, request: ForgetRequest): Promise<Wanted> {
  const { service, subject: channel, durable, records: withRecords } = request;
  const { consumers = [], commandFlags: flags = [] } = request;
  const target = await findTarget(context, service, { subject: channel, prefersGroup: true });
  const selectors = target.groups.map((group, index) => ({ service: group, consumers: index === 0 ? consumers : [] }));
  const records = withRecords === true ? await countRecords(context, selectors) : undefined;
  return { service, channel, durable, target, flags, selectors, records };
}

/** Counting or deleting millions of rows takes minutes. */
export const bulkTimeoutMs = 3_600_000;

export async function countRecords(
  { stores }: AdminContext,
  selectors: readonly ServiceSelector[],
): Promise<RecordCounts> {
  const total = { versions: 0, inbox: 0, parked: 0, runs: 0 };
  for (const store of stores) {
    // A silent database must fail within the usual time limit, which is too short for the count.
    await store.read(({ outbox }) => outbox.exists());
    for (const selector of selectors) {
      const counts = await store.read((admin) => admin.getServiceRecords(selector).count(), bulkTimeoutMs);
      for (const kind of ['versions', 'inbox', 'parked', 'runs'] as const) total[kind] += counts[kind];
    }
  }
  return total;
}

/** A durable on a stream that is down would survive, and the service would skip the events before its position. */
export async function findChannels(source: ChannelSource, { service, channel }: Wanted): Promise<ChannelInfo[]> {
  if (channel !== undefined)
    return [(await findListedChannel(source, channel)) ?? (await requireChannel(source, channel))];
  const unavailable: string[] = [];
  const channels = await readChannels(source, (what) => unavailable.push(what));
  if (unavailable.length === 0) return channels;
  throw new AdminError(
    'STAN_UNAVAILABLE',
    `no server that has ${listed(unavailable)} is available, and "${service}" may have a durable there; nothing was ` +
      'changed. Try again when that server is back, or forget one channel at a time',
  );
}

/**
 * Selects the service's durables in the scope of `forget`. Another program's consumer may have the service's name. If it
 * reads more than a handler would, it is selected only if no service of this package has that name.
 * @throws AdminError if `durable` matches several durables on a channel
 */
export function selectDurables(channels: readonly ChannelInfo[], scope: Scope, hasControlChannel: boolean): Selection {
  const own = channels.flatMap((channel) => listOwn(channel, scope.target));
  const inScope = own.filter((subscription) => isInScope(subscription, scope));
  const usesPackage = hasControlChannel || own.some(({ consumer }) => consumer?.isForeign === false);
  const durables: SubscriptionDetails[] = [];
  const warnings: string[] = [];
  for (const channel of channels) {
    const candidates = channel.subscriptions.filter((candidate) => candidate.isDurable && inScope.includes(candidate));
    if (scope.durable !== undefined) assertUnambiguous(scope.durable, channel, candidates);
    for (const candidate of candidates) {
      const { consumer } = candidate;
      if (consumer?.isForeign !== true || readsLikeHandler(consumer, channel, scope)) durables.push(candidate);
      else if (usesPackage) warnings.push(describeForeignConsumer(consumer, { isKept: true }));
      else {
        durables.push(candidate);
        if (scope.channel !== undefined) warnings.push(describeForeignConsumer(consumer, { isKept: false }));
      }
    }
  }
  return { durables, inScope, outOfScope: own.filter((subscription) => !inScope.includes(subscription)), warnings };
}

function isInScope(subscription: SubscriptionDetails, { channel, durable }: Scope): boolean {
  if (durable === undefined) return true;
  // The durable for replays is named after its group, so it stays in use when `durableName` changes.
  if (channel === undefined && replayedSubject(subscription.subject) !== undefined) return false;
  return listDurableNames(subscription).includes(durable);
}

/** No handler reads a view, or several subjects with one consumer. The subjects matter only if a channel is named. */
function readsLikeHandler({ subjects }: ConsumerDetails, { isView }: ChannelInfo, scope: Scope): boolean {
  return scope.channel === undefined ? isView !== true : subjects.length === 1;
}

/** No service claims the name of a view, so the subjects of the consumer show whether it belongs to another service. */
function listOwn(channel: ChannelInfo, target: Target): SubscriptionDetails[] {
  const found = listSubscriptions(channel, target);
  if (channel.isView !== true) return found;
  return found.filter((one) =>
    one.consumer?.subjects.every((subject) => target.includes(getServiceName(one), subject)),
  );
}

function describeForeignConsumer(consumer: ConsumerDetails, { isKept }: { readonly isKept: boolean }): string {
  const subjects = listed(consumer.subjects.map((subject) => `"${subject}"`));
  const result = isKept
    ? `is kept; if that program is retired, run "${removeConsumerCommand(consumer)}"`
    : 'loses its position on all of them';
  return `the consumer "${consumer.name}" of another program, which reads ${subjects}, ${result}`;
}

function assertUnambiguous(name: string, channel: ChannelInfo, found: readonly SubscriptionDetails[]): void {
  if (found.length <= 1) return;
  const choices = found.flatMap((one) => {
    const unique = findUniqueName(one, channel);
    if (unique !== undefined) return `name "${unique}"`;
    return one.consumer === undefined ? [] : `run "${removeConsumerCommand(one.consumer)}"`;
  });
  throw new AdminError(
    'STAN_REJECTED',
    `"${name}" matches ${found.length} durables on "${channel.subject}": ${choices.join(', or ')}; nothing was changed`,
  );
}

export async function findReplayDurables(
  session: Session,
  channels: readonly ChannelInfo[],
  durables: readonly SubscriptionDetails[],
): Promise<SubscriptionDetails[]> {
  const found: SubscriptionDetails[] = [];
  for (const channel of channels) {
    const onChannel = channel.subscriptions.filter((subscription) => durables.includes(subscription));
    if (onChannel.length > 0 && (await hasReplays(session, channel))) found.push(...onChannel);
  }
  return found;
}

/** Checks the content as well, since an ordinary subject may end with `.replay`. */
async function hasReplays(session: Session, { subject, events }: ChannelInfo): Promise<boolean> {
  if (events === 0 || replayedSubject(subject) === undefined) return false;
  const last = await readLast((await session.connect()).driver, subject);
  return last !== undefined && (parseDeadLetter(last.data) ?? parseDeadLetterReference(last.data)) !== undefined;
}

/**
 * The subscriptions of other services that have a group of the same name. Ignores replay durables, which outlive a
 * service that was renamed or retired.
 */
export function listNameClashes(channels: readonly ChannelInfo[], target: Target): SubscriptionDetails[] {
  return channels
    .flatMap(({ subject, subscriptions }) => (replayedSubject(subject) === undefined ? subscriptions : []))
    .filter((other) => target.groups.includes(getServiceName(other)))
    .filter((other) => !target.includes(getServiceName(other), other.pattern ?? other.subject));
}

export function getIdentity(durable: SubscriptionDetails): string {
  return durable.consumer === undefined ? toKey(durable) : JSON.stringify(durable.consumer);
}
