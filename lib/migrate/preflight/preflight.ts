import { inParallel } from '../../core/util/in-parallel.js';
import type { AccountInfo } from '../../drivers/jetstream/connection/jetstream-types.js';
import { isOlder, mayMisdirectTraces } from '../../drivers/jetstream/connection/server-version.js';
import { unlessMissing } from '../../drivers/jetstream/connection/jetstream-api.js';
import { clusterDefault } from '../../drivers/jetstream/streams/stream-replicas.js';
import type { ChannelState } from '../endpoints/channel-state.js';
import { hasCopyLimits } from '../endpoints/copied-stream.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { bytesInStream } from '../endpoints/stream-size.js';
import { getUsage } from './account.js';
import { permissionProblems } from './permissions.js';
import type { ConsumerScope, PreflightFailure, Step } from './permissions.js';

/** The channels and consumers that a step affects. */
interface StepScope extends NewStreams {
  readonly channels?: readonly ChannelState[];
  /** The existing or planned consumers of services. */
  readonly consumers?: readonly ConsumerScope[];
  /** Leaves the permissions unchecked if that would take a round trip per subject. */
  readonly skipsSlowTraces?: boolean;
}

/** The first version with per-message TTL, consumer pause and message tracing. */
const minServerVersion = [2, 11] as const;

/**
 * Checks the version, limits and permissions of the JetStream server against the requirements of the given steps.
 * Read-only.
 */
export async function runPreflight(
  jetstream: JetStreamEndpoint,
  steps: readonly Step[],
  work: StepScope,
): Promise<PreflightFailure[]> {
  const { version = '' } = jetstream.connection.info ?? {};
  if (isOlder(version, minServerVersion)) {
    const text = `nats-server ${version} is too old: ${minServerVersion.join('.')} or later is needed`;
    // A migration that has already started on this server may continue.
    return steps.includes('copy') ? [{ step: 'copy', text }] : [];
  }
  const { channels = [], consumers = [] } = work;
  const account = await jetstream.request<AccountInfo>('INFO');
  const copying = steps.includes('copy')
    ? [...replicaProblems(jetstream, work), ...accountProblems(account, work)]
    : [];
  const moving = steps.includes('service') ? await consumerProblems(jetstream, account, work) : [];
  const failures = [
    ...copying.map((text): PreflightFailure => ({ step: 'copy', text })),
    ...moving.map((text): PreflightFailure => ({ step: 'service', text })),
  ];
  if (work.skipsSlowTraces === true && mayMisdirectTraces(version)) return failures;
  const copies = channels.map(({ channel, stream }) => ({ name: channel.name, copy: stream }));
  return [...failures, ...(await permissionProblems(jetstream, steps, { channels: copies, consumers }))];
}

/** Settings for the streams that the copier creates. */
export interface NewStreams {
  readonly replicas?: number | undefined;
  /** Per stream. JetStream reserves this much storage. */
  readonly maxBytes?: number | undefined;
}

/**
 * Fills in missing settings from the streams that an earlier run created. `replicas` may stay unset for a remote domain,
 * since only the creation of a stream shows whether that is clustered.
 */
export function completeNewStreams(
  { connection, isRemote }: JetStreamEndpoint,
  channels: readonly ChannelState[],
  { replicas, maxBytes }: NewStreams,
): NewStreams {
  const copies = channels.flatMap(({ stream }) => (stream === undefined ? [] : [stream]));
  // In later stages the stream may have been created by a publisher.
  const known = copies.find(({ stage }) => stage === 'copying')?.config['num_replicas'] as number | undefined;
  const local = connection.info?.cluster === undefined ? 1 : clusterDefault;
  const limited = copies.find(hasCopyLimits)?.config['max_bytes'] as number | undefined;
  return { replicas: replicas ?? known ?? (isRemote ? undefined : local), maxBytes: maxBytes ?? limited };
}

/** @throws MigrationError if the step could not complete; nothing has been changed */
export async function assertPreflight(jetstream: JetStreamEndpoint, step: Step, work: StepScope): Promise<void> {
  const found = await runPreflight(jetstream, [step], work);
  if (found.length > 0) throw createPreflightError(found);
}

export function createPreflightError(failures: readonly PreflightFailure[]): MigrationError {
  return new MigrationError('server-unfit', failures.map(({ text }) => text).join('; '), { next: 'migrate plan' });
}

function replicaProblems({ connection, isRemote }: JetStreamEndpoint, { replicas = 1 }: StepScope): string[] {
  if (isRemote) return [];
  const { cluster, connect_urls: urls = [] } = (connection.info ?? {}) as {
    readonly cluster?: string;
    readonly connect_urls?: readonly string[];
  };
  // A cluster may not advertise its URLs, and one server may have several.
  const max = cluster === undefined ? 1 : urls.length < 2 ? Infinity : urls.length;
  if (replicas <= max) return [];
  return [
    `${replicas} replicas need as many servers, and there ${max === 1 ? 'is 1' : `are ${max}`}: use --replicas ${max < 3 ? 1 : 3}`,
  ];
}

function accountProblems(account: AccountInfo, { channels = [], replicas = 1, maxBytes }: StepScope): string[] {
  const usage = getUsage(account, replicas);
  if (usage === undefined) {
    const tiers = Object.keys(account.tiers ?? {}).join(', ');
    const advice = 'add a tier, or change --replicas';
    return [`the account has limits for ${tiers}, and none for streams with ${replicas} replicas: ${advice}`];
  }
  const { max_streams: maxStreams, max_storage: maxStorage } = usage.limits;
  const newChannels = channels.filter(({ stream, isTaken }) => stream === undefined && !isTaken);
  const newCount = newChannels.length;
  // A lower bound: JetStream has slightly more overhead per event than STAN.
  const bytes = Math.ceil(bytesBehind(channels) * replicas);
  // A tier's limits are per replica.
  const left = Math.max(0, maxStorage * (account.tiers === undefined ? 1 : replicas) - usage.storage);
  const problems: string[] = [];
  if (newCount > 0 && maxStreams > 0 && usage.streams + newCount > maxStreams)
    problems.push(
      `the account has ${usage.streams} of at most ${maxStreams} streams, and ${newCount} more are needed: raise max_streams`,
    );
  if (maxStorage >= 0 && bytes > left)
    problems.push(
      `the account has ${left} bytes of storage left, and the copy needs about ${bytes}: raise max_file of the account`,
    );
  if (newCount > 0)
    problems.push(...maxBytesProblems(usage, newChannels, maxBytes, account.tiers === undefined ? replicas : 1));
  return problems;
}

/** The bytes left to copy, as STAN counts them. */
export function bytesBehind(channels: readonly ChannelState[]): number {
  return channels.reduce(
    (sum, { channel, behind }) => sum + (behind === 0 ? 0 : (channel.bytes / channel.msgs) * behind),
    0,
  );
}

const lookupConcurrency = 32;

/** A stream needs one consumer per service, plus one for `migrate verify`. */
async function consumerProblems(
  jetstream: JetStreamEndpoint,
  account: AccountInfo,
  { consumers = [], replicas = 1 }: StepScope,
): Promise<string[]> {
  const max = getUsage(account, replicas)?.limits.max_consumers ?? -1;
  if (max <= 0) return [];
  const byStream = Map.groupBy(consumers, ({ stream }) => stream);
  const problems = await inParallel([...byStream], lookupConcurrency, async ([stream, wanted]) => {
    const count = (await countConsumers(jetstream, stream, wanted)) + 1;
    if (count <= max) return [];
    const channel = wanted[0]?.channel ?? '';
    return [`"${channel}" needs ${count} consumers, and the limit is ${max}: raise max_consumers of the account`];
  });
  return problems.flat();
}

/** Counts a stream's consumers, including the planned ones. The user may not have permission to list them. */
async function countConsumers(
  jetStream: JetStreamEndpoint,
  stream: string,
  wanted: readonly ConsumerScope[],
): Promise<number> {
  const found = await unlessMissing(jetStream.api.streamInfo(stream));
  // It has not been copied yet.
  if (found === undefined) return wanted.length;
  let count = found.state.consumer_count;
  for (const { consumer } of wanted)
    if ((await unlessMissing(jetStream.api.consumerInfo(stream, consumer))) === undefined) count += 1;
  return count;
}

/**
 * Checks that the account allows new streams with this `max_bytes`, and that their channels fit.
 * @param copies - how many times the account counts each reservation
 */
function maxBytesProblems(
  { limits, reserved_storage: reserved = 0 }: AccountInfo,
  channels: readonly ChannelState[],
  maxBytes: number | undefined,
  copies: number,
): string[] {
  const [largest = 0] = channels
    .map(({ channel }) => bytesInStream(channel.bytes, channel.msgs))
    .sort((one, other) => other - one);
  const advice = `set --max-bytes to hold the largest channel (${inMegabytes(largest)}) plus the events published until the migration ends`;
  if (maxBytes === undefined)
    return limits.max_bytes_required ? [`the account requires max_bytes for each stream: ${advice}`] : [];
  if (maxBytes < largest) return [`--max-bytes is too small: ${advice}`];
  const { max_storage: maxStorage, storage_max_stream_bytes: maxStreamBytes } = limits;
  if (maxStreamBytes > 0 && maxBytes > maxStreamBytes)
    return [`the account allows ${maxStreamBytes} bytes for a stream: use --max-bytes ${maxStreamBytes}`];
  // Some servers report an unlimited stream as -1 in an unsigned field, which is a huge number.
  const left = maxStorage - (Number.isSafeInteger(reserved) ? reserved : 0);
  const wanted = maxBytes * channels.length * copies;
  if (maxStorage < 0 || wanted <= left) return [];
  return [
    `the new streams reserve ${inMegabytes(wanted)} with --max-bytes, and the account has ${inMegabytes(left)} left: use a smaller --max-bytes, or raise max_file of the account`,
  ];
}

/** In the format of `--max-bytes`. */
const inMegabytes = (bytes: number): string => `${Math.ceil(bytes / 1_024 ** 2)}MB`;
