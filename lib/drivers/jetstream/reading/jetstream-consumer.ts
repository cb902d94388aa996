import { isDeepStrictEqual } from 'node:util';
import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { formatShellCommand, formatShellOption } from '../../../core/errors/shell-command.js';
import { nsPerMs } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import { errorCodes } from '../connection/error-codes.js';
import {
  holds,
  isForbidden,
  isMissing,
  isAlreadyExists,
  JetStreamApiError,
  configurationError,
} from '../connection/jetstream-api.js';
import type { ConsumerConfig, ConsumerInfo, JetStreamApi, StreamConfig } from '../connection/jetstream-api.js';
import { isBeingCopied, stageKey } from '../streams/jetstream-streams.js';
import { startInCopy } from './copied-times.js';
import type { AbsoluteStart } from './copied-times.js';
import { assertExternalConsumer } from './external-consumer.js';
import type { GroupPresence } from './group-presence.js';
import { pinnedClientPolicy } from './pinned-client.js';
import {
  consumerMetadata,
  getDeliverySettings,
  getConsumerLimits,
  getAckWaitMetadata,
  getSoleReader,
  serviceConsumer,
  withSoleReader,
} from './service-consumer.js';

/** How long a consumer without a durable name outlives its last client. Long enough to survive a server restart. */
const inactiveThresholdMs = 300_000;

/** How long the server needs to notice that pending events have exceeded a shortened ack wait. */
export const shortAckWaitTakesMs = 150;

/** Identifies a consumer and its client. */
export interface ConsumerTarget {
  readonly stream: StreamConfig;
  readonly consumer: string;
  readonly clientId: string;
  /** The pull inbox of this subscription. */
  readonly inbox: string;
  /** The creation time of the consumer whose position this one continues. */
  readonly after: string | undefined;
  /** `undefined` outside of a queue group, and with `singleActive`, which hands over pending events by itself. */
  readonly group: GroupPresence | undefined;
}

export interface OpenOptions {
  /** The existing consumer, if any. */
  readonly found: ConsumerInfo | undefined;
  readonly startAt: () => Promise<AbsoluteStart>;
  /** Whether pending events should be redelivered before new ones. They are not if another process may hold them. */
  readonly wantsPendingNow: (consumer: ConsumerInfo) => boolean;
  /** Events are already being delivered, so only settings that would corrupt deliveries are restored. */
  readonly isReading: boolean;
  readonly clock: Clock;
  /** The operator manages the consumer, and it is never changed. */
  readonly isExternal: boolean;
}

export interface OpenedConsumer {
  readonly consumer: ConsumerInfo;
  /** True if this call created the consumer. */
  readonly isNew: boolean;
}

/**
 * Finds or creates the consumer of a subscription. As on STAN, `startAt` applies only to a new one. Rejects with a
 * `JetStreamApiError`.
 */
export async function openConsumer(
  api: JetStreamApi,
  target: ConsumerTarget,
  request: DriverSubscriptionRequest,
  { found, startAt, wantsPendingNow, isReading, clock, isExternal }: OpenOptions,
): Promise<OpenedConsumer> {
  assertNoSubjectTransform(target.stream, request);
  if (isExternal) {
    if (found === undefined)
      throw toMissingConsumerError(target, createConsumerConfig(target, request, await startAt()));
    assertNotMigrating(found);
    assertExternalConsumer(found, target.stream, request);
    return { consumer: found, isNew: false };
  }
  for (let isRetried = false; ; isRetried = true) {
    try {
      const info = isRetried ? await api.consumerInfo(target.stream.name, target.consumer) : found;
      if (info !== undefined) {
        const isHurried = info.num_ack_pending > 0 && wantsPendingNow(info);
        const consumer = await reuseConsumer({ api, target, request, clock, isHurried, isReading }, info);
        return { consumer, isNew: false };
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
    if (request.durableName !== undefined) assertMigrated(target, request);
    try {
      const start = await startInCopy(api, target.stream, request.subject, await startAt());
      const soleReader = target.group === undefined ? undefined : target.clientId;
      const config = withSoleReader(createConsumerConfig(target, request, start), soleReader);
      const consumer = await putWithinLimits(api, target.stream.name, config, 'create');
      return { consumer, isNew: true };
    } catch (error) {
      // Another member of the group has just created it.
      if (!isAlreadyExists(error) || isRetried) throw error;
    }
  }
}

function toMissingConsumerError(
  { stream, consumer }: ConsumerTarget,
  { metadata, ...config }: ConsumerConfig,
): JetStreamApiError {
  const ownMetadata: Record<string, string> = { ...metadata };
  // eslint-disable-next-line @typescript-eslint/no-dynamic-delete -- a fixed key
  delete ownMetadata[consumerMetadata.reader];
  const wanted = JSON.stringify({ ...config, metadata: ownMetadata });
  return configurationError(
    `the stream "${stream.name}" has no consumer "${consumer}", and consumers: 'require' does not create one`,
    `add ${wanted}, or choose another consumer with jetstream({ consumerName })`,
  );
}

/** Consumers filter by the stored subject, so this one would get no events. */
function assertNoSubjectTransform(
  { name, subject_transform: renamed }: StreamConfig,
  { subject }: DriverSubscriptionRequest,
): void {
  if (renamed === undefined || !holds({ subjects: [renamed.src ?? '>'] }, subject)) return;
  throw new JetStreamApiError(
    `the stream "${name}" stores "${subject}" under another subject: remove subject_transform from it`,
    400,
  );
}

/**
 * Until a service is migrated, its durable is on STAN. A new consumer would lack its position, and the service could
 * handle every old event again.
 */
function assertMigrated({ stream, clientId }: ConsumerTarget, request: DriverSubscriptionRequest): void {
  if (!isBeingCopied(stream)) return;
  const { queueGroup, durableName = '' } = request;
  const command = formatShellCommand(
    'nestjs-stan migrate service',
    [queueGroup ?? durableName],
    queueGroup === undefined ? [formatShellOption('client-id', clientId)] : [],
  );
  throw new JetStreamApiError(`its position is still on STAN; move it with "${command}" while it is stopped`, 503);
}

/** Creates or updates a consumer, lowering `max_ack_pending` to the limit of the stream, account or server. */
export async function putWithinLimits(
  api: JetStreamApi,
  stream: string,
  config: ConsumerConfig,
  action: 'create' | 'update',
): Promise<ConsumerInfo> {
  try {
    return await api.putConsumer(stream, config, action);
  } catch (error) {
    const limit = parseAckPendingLimit(error);
    if (limit === undefined || limit >= config.max_ack_pending) throw error;
    return api.putConsumer(stream, { ...config, max_ack_pending: limit }, action);
  }
}

/** The `max_ack_pending` limit that a rejected consumer exceeded; `undefined` for other errors. */
export function parseAckPendingLimit(error: unknown): number | undefined {
  if (!(error instanceof JetStreamApiError) || error.errorCode !== errorCodes.tooManyAckPending) return undefined;
  // "consumer max ack pending exceeds system limit of 20"
  const limit = Number(/\d+$/.exec(error.message)?.[0]);
  return limit > 0 ? limit : undefined;
}

/**
 * Updates a consumer, and makes the server redeliver all its unacked events to the next pull request, in order and
 * before any new ones.
 */
export async function expireAckWait(
  api: JetStreamApi,
  stream: string,
  config: ConsumerConfig,
  clock: Clock,
): Promise<ConsumerInfo> {
  const info = await putWithinLimits(api, stream, { ...config, ack_wait: nsPerMs }, 'update');
  await new Promise<void>((resolve) => clock.after(shortAckWaitTakesMs, resolve));
  // A busy server may not have run its timer yet, which the update would reset. A round trip lets it catch up.
  await api.consumerInfo(stream, info.name).catch(() => undefined);
  return putWithinLimits(api, stream, config, 'update');
}

interface ReuseOptions {
  readonly api: JetStreamApi;
  readonly target: ConsumerTarget;
  readonly request: DriverSubscriptionRequest;
  readonly isHurried: boolean;
  readonly isReading: boolean;
  readonly clock: Clock;
}

async function reuseConsumer(
  { api, target, request, clock, isHurried, isReading }: ReuseOptions,
  info: ConsumerInfo,
): Promise<ConsumerInfo> {
  const { config } = info;
  const stream = target.stream.name;
  assertNotMigrating(info);
  assertExplicitAck(target, config);
  const content = {
    ...getDeliverySettings(request.subject),
    ...(request.singleActive === true && pinnedClientPolicy),
    ...getRetentionSettings(target, request),
  };
  const limits = getConsumerLimits(request);
  if (isReading) return restoreSettings(api, stream, info, { ...content, ack_wait: limits.ack_wait });
  const settings = { ...limits, ...content, ...getPinSettings(request) };
  const ownMetadata = { ...getAckWaitMetadata(settings), ...getReaderMetadata(target, request) };
  const wanted = withSoleReader(
    { ...config, ...settings, metadata: { ...config.metadata, ...ownMetadata } },
    undefined,
  );
  // A missing ack-wait entry is no reason to update: this user may lack the permission.
  const recorded: Readonly<Record<string, string>> = {
    ...getAckWaitMetadata(settings),
    ...withSoleReader(config, undefined).metadata,
  };
  const isCurrent =
    hasAll(config, settings) && Object.entries(ownMetadata).every(([name, value]) => recorded[name] === value);
  // As on STAN, a returning client gets its unacked events immediately.
  if (isHurried && request.queueGroup === undefined && !(await hasOtherReader(api, info, target.inbox)))
    return expireAckWait(api, stream, wanted, clock);
  const update = (next: ConsumerConfig): Promise<ConsumerInfo> =>
    putWithinLimits(api, stream, next, 'update').catch((error: unknown) => {
      // A member of a queue group can read without the permission to update its consumer.
      if (isCurrent && isForbidden(error)) return info;
      throw error;
    });
  const { group, clientId } = target;
  const soleReader = getSoleReader(config);
  // A restarted process usually has another client id, so any recorded reader counts once nobody pulls or replies.
  const own = withSoleReader(wanted, clientId);
  if (soleReader !== undefined && isHurried && info.num_waiting === 0) {
    const expired = await group?.runIfAlone(() => expireAckWait(api, stream, own, clock))?.catch(ignoreIfForbidden);
    if (expired !== undefined) return expired;
  }
  if (soleReader === clientId) return isCurrent ? info : update(own);
  // A reader of any release has a pull request open or holds an event.
  const isUnread = info.num_waiting === 0 && info.num_ack_pending === 0;
  const claimed = isUnread ? group?.runIfAlone(() => update(own)) : undefined;
  return claimed ?? (isCurrent && soleReader === undefined ? info : update(wanted));
}

function ignoreIfForbidden(error: unknown): undefined {
  if (!isForbidden(error)) throw error;
}

/** Keeps the next start from redelivering deferred events early. Rejects with a `JetStreamApiError`. */
export async function keepPendingEventsDeferred(api: JetStreamApi, stream: string, consumer: string): Promise<void> {
  const { config } = await api.consumerInfo(stream, consumer);
  if (getSoleReader(config) !== undefined) await api.putConsumer(stream, withSoleReader(config, undefined), 'update');
}

/** Reverts external changes to a consumer that is being read. */
async function restoreSettings(
  api: JetStreamApi,
  stream: string,
  info: ConsumerInfo,
  own: Partial<ConsumerConfig> & Pick<ConsumerConfig, 'ack_wait'>,
): Promise<ConsumerInfo> {
  const { config } = info;
  // Another member of the group may have started with a different ack wait since.
  const ackWaitNs = Number(config.metadata?.[consumerMetadata.ackWait] ?? own.ack_wait);
  const settings = { ...own, ack_wait: ackWaitNs };
  if (hasAll(config, settings)) return info;
  const wanted = { ...config, ...settings };
  // Failed events keep their backoff delay unless the server sees the ack wait change.
  if (config.backoff !== undefined && config.ack_wait === ackWaitNs)
    await putWithinLimits(api, stream, { ...wanted, ack_wait: ackWaitNs + nsPerMs }, 'update');
  return putWithinLimits(api, stream, wanted, 'update');
}

function assertNotMigrating({ config }: ConsumerInfo): void {
  const stage = config.metadata?.[stageKey];
  if (stage === 'back') {
    throw new JetStreamApiError('the service has gone back to STAN with "nestjs-stan migrate back"', 503);
  }
  if (stage !== undefined && stage !== 'ready')
    throw new JetStreamApiError(
      'its consumer is being migrated; if that was interrupted, "nestjs-stan migrate status" shows the command to resume it',
      503,
    );
}

function hasAll(config: ConsumerConfig, settings: Partial<ConsumerConfig>): boolean {
  return Object.entries(settings).every(([name, value]) =>
    isDeepStrictEqual(config[name as keyof ConsumerConfig], value),
  );
}

/** A durable consumer survives any downtime of its service, unless the stream's limits forbid that. */
function getRetentionSettings(
  { stream }: ConsumerTarget,
  { durableName }: DriverSubscriptionRequest,
): Partial<ConsumerConfig> {
  const mayBeForgotten = durableName === undefined || (stream.consumer_limits?.inactive_threshold ?? 0) > 0;
  return mayBeForgotten ? {} : { inactive_threshold: undefined };
}

/**
 * With any other ack policy, the server treats delivered or earlier events as handled, and never redelivers failed
 * ones.
 */
function assertExplicitAck({ stream, consumer }: ConsumerTarget, { ack_policy: policy }: ConsumerConfig): void {
  if (policy === 'explicit') return;
  throw new JetStreamApiError(
    `its consumer "${consumer}" in the stream "${stream.name}" has ack_policy "${policy}", and needs "explicit": delete ` +
      'the consumer, and it will be recreated',
    400,
  );
}

/** Whether another process with the same client id is reading, and still holds the unacked events. */
async function hasOtherReader(
  api: JetStreamApi,
  { config, num_waiting: waitingCount }: ConsumerInfo,
  inbox: string,
): Promise<boolean> {
  const reader = config.metadata?.[consumerMetadata.reader];
  if (reader === inbox) return false;
  const hasListener = reader === undefined ? undefined : await api.hasListener(reader);
  return hasListener ?? waitingCount > 0;
}

/**
 * With `singleActive`, no more events may be pending than one member can hold, because the next pinned client needs all
 * of them before it starts.
 */
function getPinSettings({ singleActive = false, maxInFlight }: DriverSubscriptionRequest): Partial<ConsumerConfig> {
  if (singleActive) return { ...pinnedClientPolicy, max_ack_pending: maxInFlight };
  return { priority_groups: undefined, priority_policy: undefined, priority_timeout: undefined };
}

/** Older servers silently ignore unknown settings. */
export function assertPinningSupported(
  { config }: ConsumerInfo,
  { singleActive = false }: DriverSubscriptionRequest,
): void {
  if (!singleActive || config.priority_policy === pinnedClientPolicy.priority_policy) return;
  throw new JetStreamApiError('singleActive needs nats-server 2.11 or later: upgrade it, or use version instead', 400);
}

function getReaderMetadata(
  { inbox }: ConsumerTarget,
  { queueGroup }: DriverSubscriptionRequest,
): Record<string, string> {
  return queueGroup === undefined ? { [consumerMetadata.reader]: inbox } : {};
}

function createConsumerConfig(
  target: ConsumerTarget,
  request: DriverSubscriptionRequest,
  startAt: AbsoluteStart,
): ConsumerConfig {
  const { stream, consumer, clientId, after } = target;
  const config = serviceConsumer(consumer, { ...request, clientId }, getConsumerLimits(request));
  const maxMs = (stream.consumer_limits?.inactive_threshold ?? 0) / nsPerMs || Infinity;
  const isKept = request.durableName !== undefined;
  return {
    ...config,
    ...getPinSettings(request),
    ...toDeliverPolicy(startAt),
    ...(!isKept && { inactive_threshold: Math.min(inactiveThresholdMs, maxMs) * nsPerMs }),
    metadata: {
      ...config.metadata,
      ...getReaderMetadata(target, request),
      ...(after !== undefined && { [consumerMetadata.after]: after }),
    },
  };
}

function toDeliverPolicy(
  startAt: AbsoluteStart,
): Pick<ConsumerConfig, 'deliver_policy' | 'opt_start_seq' | 'opt_start_time'> {
  if (startAt === 'new') return { deliver_policy: 'new' };
  if (startAt === 'first') return { deliver_policy: 'all' };
  if (startAt === 'lastReceived') return { deliver_policy: 'last' };
  if ('sequence' in startAt) return { deliver_policy: 'by_start_sequence', opt_start_seq: startAt.sequence };
  return { deliver_policy: 'by_start_time', opt_start_time: startAt.time.toISOString() };
}
