import { setTimeout as pause } from 'node:timers/promises';
import { nsPerMs } from '../../core/util/clock.js';
import { unlessMissing } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { ConsumerConfig, ConsumerInfo } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { ConsumerIdentity } from '../../drivers/jetstream/jetstream-options.js';
import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import { putWithinLimits } from '../../drivers/jetstream/reading/jetstream-consumer.js';
import { toConsumerName, consumerMetadata, serviceConsumer } from '../../drivers/jetstream/reading/service-consumer.js';
import type { ConsumerLimits } from '../../drivers/jetstream/reading/service-consumer.js';
import { metadataNames } from '../endpoints/copied-stream.js';
import type { ConsumerStage } from '../endpoints/copied-stream.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { MigrationError } from '../endpoints/migration.error.js';
import type { DurableIdentity } from './service.js';
import { describeDurable } from './stan-durable.js';
import type { StanDurable } from './stan-durable.js';
import type { StanPositionSummary } from './stan-position.js';

/** Names the JetStream consumer of a durable, as the driver will look it up. */
export interface ConsumerRef extends DurableIdentity {
  readonly stream: string;
  readonly consumer: string;
}

/** Consumer info as the server returns it. */
export interface FoundConsumer extends ConsumerInfo {
  readonly config: ConsumerConfig & {
    readonly priority_policy?: string | undefined;
    readonly priority_groups?: readonly string[] | undefined;
  };
  readonly delivered: { readonly consumer_seq: number; readonly stream_seq: number };
}

/** The migration record, stored in the consumer's metadata. */
export interface MoveRecord {
  /** The service's own limits. Reading a position overwrites the effective limits on both brokers. */
  readonly limits: ConsumerLimits;
  /** The position that was transferred. */
  readonly taken?: {
    readonly lastSent: number;
    readonly unacked: number;
    /** The deliveries that the transfer took. A higher count means that a service has read from the consumer. */
    readonly deliveries: number;
    /** The durable's position on STAN at that time. Older releases omit it; it then equals the transferred position. */
    readonly onStan?: StanPositionSummary;
  };
}

export interface MovedConsumer {
  readonly found: FoundConsumer;
  readonly stage: ConsumerStage;
  readonly memory: MoveRecord;
}

const recordKey = 'nestjs-stan.move';
const pauseKey = 'nestjs-stan.paused-until';

/**
 * The priority group of a consumer during a transfer. The server rejects pull requests without it, so clients that
 * ignore stages receive nothing.
 */
export const moverGroup = 'stan-migrate';

const farFuture = '2200-01-01T00:00:00Z';

/** Longer than any transfer takes. */
const closedAckWaitMs = 3_600_000;

/** How long the server still counts the pull requests of a disconnected service: until their next heartbeat. */
const requestsOutliveMs = 4_000;

export function toConsumerRef(durable: DurableIdentity): ConsumerRef {
  const { channel, durableName, queueGroup, clientId } = durable;
  // A durable has a name, so its consumer has one.
  const consumer = toConsumerName(toConsumerIdentity(durable)) ?? '';
  return { channel, durableName, queueGroup, clientId, stream: toStreamName(channel), consumer };
}

function toConsumerIdentity({ channel, durableName, queueGroup, clientId = '' }: DurableIdentity): ConsumerIdentity {
  return { subject: channel, durableName, queueGroup, clientId };
}

export async function findConsumer(
  { api }: JetStreamEndpoint,
  { stream, consumer }: ConsumerRef,
): Promise<FoundConsumer | undefined> {
  return unlessMissing(api.consumerInfo(stream, consumer));
}

/** Returns `undefined` if the consumer was not created by a migration. */
export function toMoved(found: FoundConsumer): MovedConsumer | undefined {
  const { [metadataNames.stage]: stage, [recordKey]: memory } = found.config.metadata ?? {};
  if (stage === undefined || memory === undefined) return undefined;
  return { found, stage: stage as ConsumerStage, memory: JSON.parse(memory) as MoveRecord };
}

/**
 * Determines which broker has a service's current position. `both` means that it handled events on JetStream and was
 * then restarted on STAN without `migrate back`.
 */
export async function findCurrentBroker(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  { stage, found, memory: { taken } }: MovedConsumer,
  { lastSent, pendingCount, isLost }: Pick<StanDurable, 'lastSent' | 'pendingCount' | 'isLost'>,
): Promise<'stan' | 'jetstream' | 'both'> {
  if (taken === undefined || (stage !== 'ready' && stage !== 'returning')) return 'stan';
  const then = taken.onStan ?? taken;
  const isWhereItWas = lastSent === then.lastSent && pendingCount === then.unacked;
  if (isWhereItWas || isLost === true) return 'jetstream';
  const isUnread = taken.deliveries === found.delivered.consumer_seq && taken.unacked === found.num_ack_pending;
  return isUnread && !(await isBeingRead(jetstream, ref)) ? 'stan' : 'both';
}

/**
 * Finds the consumer of a durable whose move has begun.
 * @throws MigrationError if it was not created by a migration
 */
export async function findMoved(jetstream: JetStreamEndpoint, ref: ConsumerRef): Promise<MovedConsumer | undefined> {
  const found = await findConsumer(jetstream, ref);
  if (found === undefined) return undefined;
  const moved = toMoved(found);
  if (moved !== undefined) return moved;
  const { stream, consumer } = ref;
  throw new MigrationError(
    'does-not-agree',
    `${describeDurable(ref)} has a consumer on JetStream that was not created by a migration: "${consumer}" of stream ` +
      `"${stream}". If a service was started there too early, stop it and delete that consumer`,
  );
}

/**
 * Whether a service is reading from the consumer. Group members at their `maxInFlight` send no pull requests and go
 * undetected.
 */
export async function isBeingRead(jetstream: JetStreamEndpoint, ref: ConsumerRef): Promise<boolean> {
  const deadline = Date.now() + requestsOutliveMs;
  for (;;) {
    const found = await findConsumer(jetstream, ref);
    if (found === undefined) return false;
    const reader = found.config.metadata?.[consumerMetadata.reader];
    if (reader !== undefined && (await jetstream.api.hasListener(reader)) === true) return true;
    if (found.num_waiting === 0) return false;
    if (Date.now() > deadline) return true;
    await pause(100);
  }
}

/** Replaces the consumer with one that starts at a sequence and is closed to services. */
export async function createClosedConsumer(
  { api }: JetStreamEndpoint,
  ref: ConsumerRef,
  memory: MoveRecord,
  startSequence: number,
): Promise<void> {
  const { stream, consumer } = ref;
  await unlessMissing(api.deleteConsumer(stream, consumer));
  const config: ConsumerConfig = {
    ...serviceConsumer(consumer, toConsumerIdentity(ref), memory.limits),
    deliver_policy: 'by_start_sequence',
    opt_start_seq: startSequence,
  };
  await api.putConsumer(stream, inStage(config, 'preparing', memory), 'create');
}

/**
 * Sets a consumer's stage. In `ready` it has the service's limits; during a transfer it sends headers only, and only to
 * the migration; in `back` it sends nothing.
 */
export async function setStage(
  { api }: JetStreamEndpoint,
  { stream, consumer }: ConsumerRef,
  { config }: FoundConsumer,
  stage: ConsumerStage,
  memory: MoveRecord,
): Promise<FoundConsumer> {
  const set = (): Promise<FoundConsumer> => putWithinLimits(api, stream, inStage(config, stage, memory), 'update');
  const pause = getPausedUntil(config);
  if (isInTransfer(stage)) {
    const found = await set();
    // A paused consumer sends nothing to the migration either.
    if (pause !== undefined) await api.pauseConsumer(stream, consumer, undefined);
    return found;
  }
  // After `migrate back` the consumer is paused, so that a service started on JetStream by mistake waits, whatever its
  // client library. The next move recreates the consumer.
  const until = stage === 'back' ? farFuture : pause;
  if (until !== undefined) await api.pauseConsumer(stream, consumer, new Date(until));
  return set();
}

const isInTransfer = (stage: ConsumerStage): boolean => stage === 'preparing' || stage === 'returning';

/** The end of an operator's pause, which is kept in metadata during a transfer. */
const getPausedUntil = ({ pause_until: until, metadata }: ConsumerConfig): string | undefined =>
  until ?? metadata?.[pauseKey];

function inStage(config: ConsumerConfig, stage: ConsumerStage, memory: MoveRecord): FoundConsumer['config'] {
  // While preparing, the consumer must deliver everything; in the other closed stages, nothing new.
  const closed = { ack_wait: closedAckWaitMs * nsPerMs, max_ack_pending: stage === 'preparing' ? -1 : 1 };
  const metadata: Record<string, string> = { ...config.metadata };
  // eslint-disable-next-line @typescript-eslint/no-dynamic-delete -- a fixed key
  delete metadata[pauseKey];
  const pause = getPausedUntil(config);
  return {
    ...config,
    ...(stage === 'ready' ? memory.limits : closed),
    metadata: {
      ...metadata,
      ...(isInTransfer(stage) && pause !== undefined && { [pauseKey]: pause }),
      [metadataNames.stage]: stage,
      [recordKey]: JSON.stringify(memory),
    },
    headers_only: isInTransfer(stage),
    priority_policy: isInTransfer(stage) ? 'overflow' : undefined,
    priority_groups: isInTransfer(stage) ? [moverGroup] : undefined,
  };
}
