import { errorCodes } from '../../drivers/jetstream/connection/error-codes.js';
import { hasErrorCode, JetStreamApiError, unlessMissing } from '../../drivers/jetstream/connection/jetstream-api.js';
import {
  copiedChannelKey,
  copiedToKey,
  stageKey,
  toStreamName,
} from '../../drivers/jetstream/streams/jetstream-streams.js';
import { Numbering } from './numbering.js';
import type { JetStreamEndpoint } from './endpoints.js';

const nsPerSecond = 1_000_000_000;

/** The metadata keys that hold the migration's state. There is no other state. */
export const metadataNames = {
  /** On a stream: {@link StreamStage}. On a consumer: {@link ConsumerStage}. */
  stage: stageKey,
  /** The source channel. */
  channel: copiedChannelKey,
  /** The cluster id of the source STAN server. */
  cluster: 'nestjs-stan.cluster',
  /** Shared by the streams that were copied from one STAN system. */
  sourceId: 'nestjs-stan.source-id',
  /** On an open stream: the last event copied with its own sequence number. Later events were forwarded. */
  copiedTo: copiedToKey,
  /** The {@link Numbering}, if STAN was restarted without its events. */
  numbering: 'nestjs-stan.numbering',
  /** `copy` for a stream created with `--max-bytes`. */
  limits: 'nestjs-stan.limits',
} as const;

/**
 * - `copying`: only the copier can write, and sequences match STAN's.
 * - `closing`: briefly, no client can write.
 * - `open`: publishers may write, and new STAN events are forwarded.
 * - `finished`: the migration has ended.
 */
export type StreamStage = 'copying' | 'closing' | 'open' | 'finished';

/**
 * - `preparing`: the position is being transferred from STAN.
 * - `ready`: the service can read. It cannot in any other stage.
 * - `returning`: the position is being transferred back to STAN.
 * - `back`: the service is on STAN again.
 */
export type ConsumerStage = 'preparing' | 'ready' | 'returning' | 'back';

/** The JetStream stream of a channel. */
export interface CopiedStream {
  readonly name: string;
  readonly channel: string;
  /** `undefined` if the stream was not created by a migration. */
  readonly stage: StreamStage | undefined;
  /** The cluster id of the STAN server that it was copied from. */
  readonly cluster: string | undefined;
  /** `undefined` if a publisher or an earlier release created the stream. */
  readonly sourceId: string | undefined;
  readonly firstSequence: number;
  /** In the stage `copying`, the last copied event; `numbering` maps it to its STAN sequence. */
  readonly lastSequence: number;
  /** Once the stream is open: the STAN sequence of the last event that was copied rather than forwarded. */
  readonly copiedTo: number | undefined;
  readonly numbering: Numbering;
  readonly messages: number;
  readonly consumerCount: number;
  readonly config: StreamConfig;
}

/** In the server's format; durations are in nanoseconds. */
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
    readonly consumer_count: number;
  };
}

/** Returns `undefined` if the channel has no stream. */
export async function findCopiedStream(
  jetstream: JetStreamEndpoint,
  channel: string,
): Promise<CopiedStream | undefined> {
  const found = await unlessMissing(jetstream.request<StreamInfo>(`STREAM.INFO.${toStreamName(channel)}`));
  return found === undefined ? undefined : toCopiedStream(channel, found);
}

/** Lists all streams: the copies by channel, and the others. */
export async function listStreams(
  jetstream: JetStreamEndpoint,
  { skipsOffline = false }: { readonly skipsOffline?: boolean } = {},
): Promise<{ readonly copies: Map<string, CopiedStream>; readonly others: readonly StreamConfig[] }> {
  const copies = new Map<string, CopiedStream>();
  const others: StreamConfig[] = [];
  for await (const { items, missing } of jetstream.api.listStreams()) {
    // A stream whose server is down must not be mistaken for a missing one.
    if (missing.length > 0 && !skipsOffline) throw new JetStreamApiError(`no leader for ${missing.join(', ')}`, 503);
    for (const info of items as unknown as readonly StreamInfo[]) {
      const channel = info.config.metadata?.[metadataNames.channel];
      if (channel === undefined) others.push(info.config);
      else copies.set(channel, toCopiedStream(channel, info));
    }
  }
  return { copies, others };
}

/**
 * The duplicate window in nanoseconds. While forwarding it is two hours, to cover copier outages. Otherwise it is the
 * server's default, since the server keeps every id in the window in memory.
 */
export function getDuplicateWindow({ max_age: maxAge }: Partial<StreamConfig>, isForwarding: boolean): number {
  const windowNs = (isForwarding ? 7_200 : 120) * nsPerSecond;
  // The window cannot exceed `max_age`.
  return Math.min(windowNs, Number(maxAge ?? 0) || Infinity);
}

/**
 * Widens the duplicate window to two hours if the server allows it; the copier looks up older events itself. This is a
 * separate update, so that a rejection cannot leave the stream half open.
 */
export async function widenWindow(jetstream: JetStreamEndpoint, stream: CopiedStream): Promise<CopiedStream> {
  const windowNs = getDuplicateWindow(stream.config, true);
  try {
    return await updateCopiedStream(jetstream, stream, { duplicate_window: windowNs });
  } catch (error) {
    // The server rejects a window above its limit as invalid, and does not report the limit.
    if (!hasErrorCode(error, errorCodes.invalidStreamConfig)) throw error;
    return stream;
  }
}

/** The STAN sequence of the last event that was copied rather than forwarded; 0 if STAN has had none since it restarted. */
export const getLastCopied = ({ copiedTo, numbering, lastSequence }: CopiedStream): number =>
  copiedTo ?? numbering.toStanPosition(lastSequence);

/** Whether `migrate copy` created the stream with `--max-bytes`. */
export const hasCopyLimits = ({ config }: CopiedStream): boolean => config.metadata?.[metadataNames.limits] === 'copy';

/** Updates a stream's configuration atomically and returns its new state. */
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
    sourceId: metadata[metadataNames.sourceId],
    firstSequence: state.first_seq,
    lastSequence: state.last_seq,
    messages: state.messages,
    consumerCount: state.consumer_count,
    copiedTo: copiedTo === undefined ? undefined : Number(copiedTo),
    numbering: Numbering.parse(metadata[metadataNames.numbering]),
  };
}
