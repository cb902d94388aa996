import { covers } from '../../core/options/subject-patterns.js';
import { nsPerMs } from '../../core/util/clock.js';
import { isValidSubject } from '../nats/subject.js';
import { invalidStream, RequestError, unsupported } from './request-error.js';
import { isAssetName } from './stream-config.js';
import type { StreamConfig } from './stream-config.js';

/** The consumer settings that the broker implements; others are stored unchanged. Durations are in nanoseconds. */
export interface ConsumerConfig {
  readonly name: string;
  readonly durable_name?: string;
  readonly deliver_policy: 'all' | 'last' | 'last_per_subject' | 'new' | 'by_start_sequence' | 'by_start_time';
  readonly opt_start_seq?: number;
  readonly opt_start_time?: string;
  readonly ack_policy: 'none' | 'all' | 'explicit' | 'flow_control';
  /** Only for the consumer of a durable source. */
  readonly deliver_subject?: string;
  readonly ack_wait?: number;
  /** Overrides the ack wait, per delivery attempt. */
  readonly backoff?: readonly number[];
  /** No limit: -1. */
  readonly max_deliver: number;
  readonly max_ack_pending?: number;
  readonly max_waiting: number;
  readonly max_batch?: number;
  readonly max_expires?: number;
  readonly max_bytes?: number;
  readonly filter_subject?: string;
  readonly filter_subjects?: readonly string[];
  readonly headers_only?: boolean;
  readonly replay_policy: 'instant' | 'original';
  readonly num_replicas: number;
  readonly inactive_threshold?: number;
  readonly pause_until?: string;
  readonly priority_groups?: readonly string[];
  readonly priority_policy?: 'none' | 'pinned_client' | 'overflow' | 'prioritized';
  readonly priority_timeout?: number;
  readonly metadata?: Readonly<Record<string, string>>;
}

const defaultAckWaitNs = 30_000 * nsPerMs;
const defaultAckPending = 1_000;
const defaultWaiting = 512;
const defaultPinNs = 120_000 * nsPerMs;

/**
 * Applies defaults and validates. Source: nats-server 2.15.2 server/consumer.go (checkConsumerCfg).
 * @throws RequestError
 */
export function resolveConsumerConfig(
  given: Partial<ConsumerConfig>,
  name: string,
  stream: StreamConfig,
): ConsumerConfig {
  const config = complete(omitEmpty(given), name, stream);
  assertSupported(config as unknown as Record<string, unknown>);
  if (!isAssetName(name)) throw invalidStream("consumer name can not contain '.', '*', '>', '\\', '/'");
  checkLimits(config, stream);
  checkFilters(config);
  checkStart(config);
  checkGroups(config);
  return config;
}

/** The subjects that a consumer reads; empty for all. */
export function getFilters({
  filter_subject: filter,
  filter_subjects: filters = [],
}: ConsumerConfig): readonly string[] {
  return filter === undefined ? filters : [filter];
}

/** The server omits empty fields, so an empty field and a missing one compare equal. */
function omitEmpty(given: Partial<ConsumerConfig>): Partial<ConsumerConfig> {
  const isEmpty = (value: unknown): boolean =>
    [undefined, null, false, 0, ''].includes(value as string) || (Array.isArray(value) && value.length === 0);
  return Object.fromEntries(Object.entries(given).filter(([, value]) => !isEmpty(value)));
}

function complete(given: Partial<ConsumerConfig>, name: string, stream: StreamConfig): ConsumerConfig {
  const { ack_policy: policy = 'none', backoff, max_deliver: maxDeliver = 0 } = given;
  const { consumer_limits: limits } = stream;
  const isAcked = policy !== 'none';
  const ackWait =
    backoff?.[0] ?? given.ack_wait ?? (isAcked && policy !== 'flow_control' ? defaultAckWaitNs : undefined);
  const ackPending = given.max_ack_pending ?? limits.max_ack_pending ?? (isAcked ? defaultAckPending : undefined);
  const threshold = given.inactive_threshold ?? limits.inactive_threshold;
  const isPinned = given.priority_policy === 'pinned_client';
  return {
    ...given,
    name,
    deliver_policy: given.deliver_policy ?? 'all',
    ack_policy: policy,
    ...(ackWait !== undefined && { ack_wait: ackWait }),
    ...(ackPending !== undefined && { max_ack_pending: Math.max(-1, ackPending) }),
    ...(threshold !== undefined && { inactive_threshold: threshold }),
    ...(isPinned && { priority_timeout: given.priority_timeout ?? defaultPinNs }),
    max_deliver: maxDeliver <= 0 ? -1 : maxDeliver,
    max_waiting: given.max_waiting ?? defaultWaiting,
    replay_policy: given.replay_policy ?? 'instant',
    num_replicas: given.num_replicas ?? 0,
  };
}

function assertSupported(config: Record<string, unknown>): void {
  const isPush = config['deliver_subject'] !== undefined;
  const isForSource = config['ack_policy'] === 'flow_control';
  if (isPush && !isForSource) throw unsupported('push consumers');
  if (isForSource && !isPush)
    throw new RequestError(400, 10_218, 'flow control ack policy requires a push based consumer');
  if (config['replay_policy'] !== 'instant') throw unsupported('the replay policy "original"');
  if (config['priority_policy'] === 'prioritized') throw unsupported('the priority policy "prioritized"');
}

function checkLimits(config: ConsumerConfig, { consumer_limits: limits, retention }: StreamConfig): void {
  const { ack_policy: policy, backoff = [], max_deliver: maxDeliver, max_ack_pending: pending = 0 } = config;
  if (!['none', 'all', 'explicit', 'flow_control'].includes(policy))
    throw new RequestError(400, 10_181, 'consumer ack policy invalid');
  if ((config.ack_wait ?? 0) < 0) throw new RequestError(400, 10_183, 'consumer ack wait needs to be positive');
  if (maxDeliver !== -1 && backoff.length > maxDeliver)
    throw new RequestError(400, 10_116, 'max deliver is required to be > length of backoff values');
  if (limits.max_ack_pending !== undefined && limits.max_ack_pending > 0 && pending > limits.max_ack_pending)
    throw new RequestError(400, 10_121, `consumer max ack pending exceeds system limit of ${limits.max_ack_pending}`);
  const maxThreshold = limits.inactive_threshold ?? 0;
  if (maxThreshold > 0 && (config.inactive_threshold ?? 0) > maxThreshold)
    throw new RequestError(
      400,
      10_153,
      `consumer inactive threshold exceeds system limit of ${maxThreshold / nsPerMs}ms`,
    );
  if (retention !== 'workqueue') return;
  if (policy !== 'explicit' && policy !== 'flow_control')
    throw new RequestError(400, 10_098, 'workqueue stream requires explicit ack');
  if (config.deliver_policy !== 'all')
    throw new RequestError(400, 10_101, 'consumer must be deliver all on workqueue stream');
}

function checkFilters(config: ConsumerConfig): void {
  const { filter_subject: filter, filter_subjects: several = [] } = config;
  if (filter !== undefined && several.length > 0)
    throw new RequestError(400, 10_136, 'consumer cannot have both FilterSubject and FilterSubjects specified');
  const filters = getFilters(config);
  if (filters.includes('')) throw new RequestError(400, 10_139, 'consumer filter in FilterSubjects cannot be empty');
  if (!filters.every(isValidSubject)) throw invalidStream('nats: invalid subject');
  const isOverlapping = filters.some((one, index) =>
    filters.some((other, otherIndex) => otherIndex !== index && covers(one, other)),
  );
  if (isOverlapping) throw new RequestError(400, 10_138, 'consumer subject filters cannot overlap');
}

function checkStart({
  deliver_policy: policy,
  opt_start_seq: sequence,
  opt_start_time: time,
  ...config
}: ConsumerConfig): void {
  const invalid = (reason: string): RequestError =>
    new RequestError(
      400,
      10_094,
      `consumer delivery policy is deliver ${policy.replaceAll('_', ' ')}, but optional ${reason}`,
    );
  const wantsSequence = policy === 'by_start_sequence';
  const wantsTime = policy === 'by_start_time';
  if (wantsSequence && sequence === undefined) throw invalid('start sequence is not set');
  if (wantsTime && time === undefined) throw invalid('start time is not set');
  if (!wantsSequence && sequence !== undefined) throw invalid('start sequence is also set');
  if (!wantsTime && time !== undefined) throw invalid('start time is also set');
  if (policy === 'last_per_subject' && getFilters(config as ConsumerConfig).length === 0)
    throw invalid('filter subject is not set');
}

function checkGroups(config: ConsumerConfig): void {
  const { priority_policy: policy = 'none', priority_groups: groups = [], priority_timeout: timeout = 0 } = config;
  if (policy !== 'none') {
    if (groups.length === 0)
      throw new RequestError(400, 10_159, 'Setting PriorityPolicy requires at least one PriorityGroup to be set');
    if (groups.includes('')) throw new RequestError(400, 10_161, 'Group name cannot be an empty string');
    return;
  }
  if (groups.length > 0)
    throw new RequestError(400, 10_196, 'consumer can not have priority groups when policy is none');
  if (timeout > 0) throw new RequestError(400, 10_197, 'PinnedTTL cannot be set when PriorityPolicy is none');
}

/**
 * Immutable settings, with their names in the server's errors. Source: nats-server 2.15.2 server/consumer.go
 * (checkNewConsumerConfig).
 */
const fixed: readonly (readonly [keyof ConsumerConfig, string])[] = [
  ['deliver_policy', 'deliver policy'],
  ['opt_start_seq', 'start sequence'],
  ['opt_start_time', 'start time'],
  ['ack_policy', 'ack policy'],
  ['replay_policy', 'replay policy'],
  ['max_waiting', 'max waiting'],
];

/** @throws RequestError */
export function checkConsumerUpdate(before: ConsumerConfig, next: ConsumerConfig): void {
  const changed = fixed.find(([name]) => before[name] !== next[name]);
  if (changed !== undefined) throw new RequestError(500, 10_012, `${changed[1]} can not be updated`);
}
