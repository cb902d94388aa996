import { isDeepStrictEqual } from 'node:util';
import { nsPerMs } from '../../../core/clock.js';
import type { Clock } from '../../../core/clock.js';
import { formatShellCommand, formatShellOption } from '../../../core/errors/shell-command.js';
import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { pinnedClientPolicy } from './pinned-client.js';
import { startInCopy } from './copied-times.js';
import type { AbsoluteStart } from './copied-times.js';
import { holds, isMissing, isAlreadyExists, JetStreamApiError, configurationError } from '../jetstream-api.js';
import type { ConsumerConfig, ConsumerInfo, JetStreamApi, StreamConfig } from '../jetstream-api.js';
import { stageKey } from '../jetstream-streams.js';
import { assertExternalConsumer } from './external-consumer.js';
import {
  consumerMetadata,
  getDeliverySettings,
  getConsumerLimits,
  getAckWaitMetadata,
  serviceConsumer,
} from './service-consumer.js';

/** How long a consumer without a durable name outlives its last reader: a restart of the server must not cost it. */
const inactiveThresholdMs = 300_000;

/** How long the server needs to see that the ack wait of what is pending is over. */
export const shortAckWaitTakesMs = 150;

/** JetStream's error code for more events in flight than it allows. Source: nats-server 2.15.2 server/errors.json. */
const tooManyAckPending = 10_121;

/** Where the consumer is, and what it is for. */
export interface ConsumerTarget {
  readonly stream: StreamConfig;
  readonly consumer: string;
  readonly clientId: string;
  /** The inbox of its current reader. */
  readonly inbox: string;
  /** When the consumer was made whose position this one continues. */
  readonly after: string | undefined;
}

/** How to open it. */
export interface OpenOptions {
  /** The consumer as it is; `undefined` if there is none. */
  readonly found: ConsumerInfo | undefined;
  readonly startAt: () => Promise<AbsoluteStart>;
  /** Whether what is pending is to be sent at once, for a single reader. */
  readonly wantsPendingNow: boolean;
  /** Events come already: only what would make them wrong is put right. */
  readonly isReading: boolean;
  readonly clock: Clock;
  /** An operator makes the consumers, and they stay as they are. */
  readonly isExternal: boolean;
}

export interface OpenedConsumer {
  readonly consumer: ConsumerInfo;
  /** It was made here, and was not there before. */
  readonly isNew: boolean;
}

/**
 * The server's side of one subscription: found, or made if it is not there. `startAt` counts only then, as in STAN.
 * Rejects with a `JetStreamApiError`.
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
      const isHurried = wantsPendingNow && request.queueGroup === undefined;
      if (info !== undefined) {
        const consumer = await reuseConsumer({ api, place: target, request, clock, isHurried, isReading }, info);
        return { consumer, isNew: false };
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
    if (request.durableName !== undefined) assertMigrated(target, request);
    try {
      const start = await startInCopy(api, target.stream, request.subject, await startAt());
      const consumer = await putWithinLimits(
        api,
        target.stream.name,
        createConsumerConfig(target, request, start),
        'create',
      );
      return { consumer, isNew: true };
    } catch (error) {
      // Another member of the group has just made it.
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
    `the stream "${stream.name}" has no consumer "${consumer}", and consumers: 'require' makes none`,
    `add ${wanted}, or name another one by jetstream({ consumerName })`,
  );
}

/** Consumers know events by the subject under which they are stored: this one would get none. */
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
 * Until a service has moved, its durable is on STAN. A new one on JetStream would not have its position, and the service could
 * handle every old event again.
 */
function assertMigrated({ stream, clientId }: ConsumerTarget, request: DriverSubscriptionRequest): void {
  const stage = stream.metadata?.[stageKey];
  if (stage !== 'copying' && stage !== 'closing') return;
  const { queueGroup, durableName = '' } = request;
  const command = formatShellCommand(
    'nestjs-stan migrate service',
    [queueGroup ?? durableName],
    queueGroup === undefined ? [formatShellOption('client-id', clientId)] : [],
  );
  throw new JetStreamApiError(`its position is still on STAN; move it with "${command}" while it is stopped`, 503);
}

/** Makes or changes a consumer: with as many events in flight as the stream, the account or the server allows at most. */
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

/** The limit on unacked events that a refused consumer was above; `undefined` if that was not the reason. */
export function parseAckPendingLimit(error: unknown): number | undefined {
  if (!(error instanceof JetStreamApiError) || error.errorCode !== tooManyAckPending) return undefined;
  // "consumer max ack pending exceeds system limit of 20"
  const limit = Number(/\d+$/.exec(error.message)?.[0]);
  return limit > 0 ? limit : undefined;
}

/**
 * Gives a consumer its configuration, and has the server send again all that is unacked, in order and before anything new,
 * to the next reader that asks.
 */
export async function expireAckWait(
  api: JetStreamApi,
  stream: string,
  config: ConsumerConfig,
  clock: Clock,
): Promise<ConsumerInfo> {
  await putWithinLimits(api, stream, { ...config, ack_wait: nsPerMs }, 'update');
  await new Promise<void>((resolve) => clock.after(shortAckWaitTakesMs, resolve));
  return putWithinLimits(api, stream, config, 'update');
}

interface ReuseOptions {
  readonly api: JetStreamApi;
  readonly place: ConsumerTarget;
  readonly request: DriverSubscriptionRequest;
  readonly isHurried: boolean;
  readonly isReading: boolean;
  readonly clock: Clock;
}

async function reuseConsumer(
  { api, place: target, request, clock, isHurried, isReading }: ReuseOptions,
  info: ConsumerInfo,
): Promise<ConsumerInfo> {
  const { config, num_ack_pending: pendingCount } = info;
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
  const wanted = { ...settings, metadata: { ...config.metadata, ...ownMetadata } };
  // One without a note of its ack wait is right as it is: this user may not be allowed to change it.
  const recorded: Readonly<Record<string, string>> = { ...getAckWaitMetadata(settings), ...config.metadata };
  const isRecorded = Object.entries(ownMetadata).every(([name, value]) => recorded[name] === value);
  if (isHurried && pendingCount > 0 && !(await hasOtherReader(api, info, target.inbox))) {
    // STAN sends a reader that comes back what it has not acked at once; so does this.
    return expireAckWait(api, stream, { ...config, ...wanted }, clock);
  }
  return hasAll(config, settings) && isRecorded
    ? info
    : putWithinLimits(api, stream, { ...config, ...wanted }, 'update');
}

/** Takes back what somebody has changed while events are read. */
async function restoreSettings(
  api: JetStreamApi,
  stream: string,
  info: ConsumerInfo,
  own: Partial<ConsumerConfig> & Pick<ConsumerConfig, 'ack_wait'>,
): Promise<ConsumerInfo> {
  const { config } = info;
  // Another member of the group may have started with another one since.
  const ackWaitNs = Number(config.metadata?.[consumerMetadata.ackWait] ?? own.ack_wait);
  const settings = { ...own, ack_wait: ackWaitNs };
  if (hasAll(config, settings)) return info;
  const wanted = { ...config, ...settings };
  // Events that have failed would wait as long as was set, if the server saw no other ack wait.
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
      'its consumer is being migrated; if that was interrupted, "nestjs-stan migrate status" names the command that goes on',
      503,
    );
}

function hasAll(config: ConsumerConfig, settings: Partial<ConsumerConfig>): boolean {
  return Object.entries(settings).every(([name, value]) =>
    isDeepStrictEqual(config[name as keyof ConsumerConfig], value),
  );
}

/** A durable is not forgotten while its service is away, unless the stream asks for that. */
function getRetentionSettings(
  { stream }: ConsumerTarget,
  { durableName }: DriverSubscriptionRequest,
): Partial<ConsumerConfig> {
  const mayBeForgotten = durableName === undefined || (stream.consumer_limits?.inactive_threshold ?? 0) > 0;
  return mayBeForgotten ? {} : { inactive_threshold: undefined };
}

/** The server would take every event for handled that it has sent, or every earlier one: what fails would not come again. */
function assertExplicitAck({ stream, consumer }: ConsumerTarget, { ack_policy: policy }: ConsumerConfig): void {
  if (policy === 'explicit') return;
  throw new JetStreamApiError(
    `its consumer "${consumer}" in the stream "${stream.name}" has ack_policy "${policy}", and needs "explicit": delete ` +
      'the consumer, and it is made again',
    400,
  );
}

/** Another process under the same client id: what it has not acked is in its hands. */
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

/** With `singleActive` the server holds back more than one member can have, since what is unacked stays in order. */
function getPinSettings({ singleActive = false, maxInFlight }: DriverSubscriptionRequest): Partial<ConsumerConfig> {
  if (singleActive) return { ...pinnedClientPolicy, max_ack_pending: maxInFlight };
  return { priority_groups: undefined, priority_policy: undefined, priority_timeout: undefined };
}

/** Older servers ignore what they do not know. */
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
