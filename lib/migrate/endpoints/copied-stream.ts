import { JetStreamApiError, unlessMissing } from '../../drivers/jetstream/jetstream-api.js';
import { copiedChannelKey, stageKey, toStreamName } from '../../drivers/jetstream/jetstream-streams.js';
import { Numbering } from './numbering.js';
import type { JetStreamEndpoint } from './endpoints.js';

const nsPerSecond = 1_000_000_000;
/** Among others for a duplicate window above the limit of the server, which the server does not report. */
const invalidConfig = 10_052;

/** The metadata by which a migration remembers where it stands; there is no other state. */
export const metadataNames = {
  /** Of a stream: {@link StreamStage}. Of a consumer: {@link ConsumerStage}. */
  stage: stageKey,
  /** Of a stream: the channel that it is a copy of. */
  channel: copiedChannelKey,
  /** Of a stream: the cluster id of the STAN server. */
  cluster: 'nestjs-stan.cluster',
  /** Of an open stream: the last event that was copied with its sequence number; later ones were forwarded. */
  copiedTo: 'nestjs-stan.copied-to',
  /** Of a stream: {@link Numbering}, if STAN was restarted without its events. */
  numbering: 'nestjs-stan.numbering',
  /** Of a stream: `copy` until `migrate finish` has set the limits of its channel, if it began with `--max-bytes`. */
  limits: 'nestjs-stan.limits',
} as const;

/**
 * `copying`: only the copier can write, and sequences are those of STAN. `closing`: no program can write, for a moment.
 * `open`: publishers may write, and what STAN still gets is forwarded. `finished`: the copier has stopped for good.
 */
export type StreamStage = 'copying' | 'closing' | 'open' | 'finished';

/**
 * `preparing`: its position is being taken over from STAN. `ready`: the service goes on from here. `returning`: its position
 * is being taken back to STAN. `back`: the service is on STAN again. A service may read from it in the stage `ready` alone.
 */
export type ConsumerStage = 'preparing' | 'ready' | 'returning' | 'back';

/** The copy of a channel as it stands on JetStream. */
export interface CopiedStream {
  readonly name: string;
  readonly channel: string;
  /** `undefined` if no migration has made the stream. */
  readonly stage: StreamStage | undefined;
  /** The cluster id of the STAN server that it was copied from. */
  readonly cluster: string | undefined;
  readonly firstSequence: number;
  /** As far as the channel is copied while the stage is `copying`; `numbering` says which event of STAN that is. */
  readonly lastSequence: number;
  /** The last event that was copied and not forwarded, once the stage is `open`, by its sequence on STAN. */
  readonly copiedTo: number | undefined;
  readonly numbering: Numbering;
  readonly messages: number;
  readonly bytes: number;
  readonly config: StreamConfig;
}

/** As the server spells it; durations in nanoseconds. */
export interface StreamConfig {
  readonly name: string;
  readonly subjects?: readonly string[];
  readonly metadata?: Readonly<Record<string, string>>;
  readonly [option: string]: unknown;
}

interface StreamInfo {
  readonly config: StreamConfig;
  readonly state: {
    readonly first_seq: number;
    readonly last_seq: number;
    readonly messages: number;
    readonly bytes: number;
  };
}

/** Looks a channel's copy up; `undefined` if there is no stream of its name. */
export async function findCopiedStream(
  jetstream: JetStreamEndpoint,
  channel: string,
): Promise<CopiedStream | undefined> {
  const found = await unlessMissing(jetstream.request<StreamInfo>(`STREAM.INFO.${toStreamName(channel)}`));
  return found === undefined ? undefined : toCopiedStream(channel, found);
}

/** All streams that are copies of channels, by channel, and the others. */
export async function listStreams(
  jetstream: JetStreamEndpoint,
): Promise<{ readonly copies: Map<string, CopiedStream>; readonly others: readonly StreamConfig[] }> {
  const copies = new Map<string, CopiedStream>();
  const others: StreamConfig[] = [];
  for await (const { items, missing } of jetstream.api.listStreams()) {
    // One whose server is away looks as if it was not there.
    if (missing.length > 0) throw new JetStreamApiError(`no leader for ${missing.join(', ')}`, 503);
    for (const info of items as unknown as readonly StreamInfo[]) {
      const channel = info.config.metadata?.[metadataNames.channel];
      if (channel === undefined) others.push(info.config);
      else copies.set(channel, toCopiedStream(channel, info));
    }
  }
  return { copies, others };
}

/**
 * How long a stream knows an event again that is written twice, in nanoseconds. While events are forwarded it is two hours,
 * for a copier that was away; the server has to remember the id of every event of that time, so it is its default otherwise.
 */
export function getDuplicateWindow({ max_age: maxAge }: Partial<StreamConfig>, isForwarding: boolean): number {
  const windowNs = (isForwarding ? 7_200 : 120) * nsPerSecond;
  // No longer than the stream keeps its events.
  return Math.min(windowNs, Number(maxAge ?? 0) || Infinity);
}

/**
 * Has a stream know a forwarded event again for two hours, if the server allows that: the copier looks up older ones itself.
 * It is a step of its own, since the refusal of another would leave the stream half open.
 */
export async function widenWindow(jetstream: JetStreamEndpoint, stream: CopiedStream): Promise<CopiedStream> {
  const windowNs = getDuplicateWindow(stream.config, true);
  try {
    return await updateCopiedStream(jetstream, stream, { duplicate_window: windowNs });
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.errorCode !== invalidConfig) throw error;
    return stream;
  }
}

/** Whether it has the `max_bytes` of `migrate copy`, for an account that wants that for each stream. */
export const hasCopyLimits = ({ config }: CopiedStream): boolean => config.metadata?.[metadataNames.limits] === 'copy';

/** Changes a copy's configuration, in one step, and returns it as it is then. */
export async function updateCopiedStream(
  jetstream: JetStreamEndpoint,
  { name, channel, config }: CopiedStream,
  { metadata, ...changes }: Partial<StreamConfig>,
): Promise<CopiedStream> {
  const wanted = { ...config, ...changes, metadata: { ...config.metadata, ...metadata } };
  return toCopiedStream(channel, await jetstream.request(`STREAM.UPDATE.${name}`, wanted));
}

export function toCopiedStream(channel: string, { config, state }: StreamInfo): CopiedStream {
  const { metadata = {} } = config;
  const copiedTo = metadata[metadataNames.copiedTo];
  return {
    name: config.name,
    channel,
    config,
    stage: metadata[metadataNames.stage] as StreamStage | undefined,
    cluster: metadata[metadataNames.cluster],
    firstSequence: state.first_seq,
    lastSequence: state.last_seq,
    messages: state.messages,
    bytes: state.bytes,
    copiedTo: copiedTo === undefined ? undefined : Number(copiedTo),
    numbering: Numbering.parse(metadata[metadataNames.numbering]),
  };
}
