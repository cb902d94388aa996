import { formatShellOption } from '../../core/errors/shell-command.js';
import { errorCodes } from '../../drivers/jetstream/connection/error-codes.js';
import { hasErrorCode, isAlreadyExists } from '../../drivers/jetstream/connection/jetstream-api.js';
import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import { clusterDefault, isPlacementError } from '../../drivers/jetstream/streams/stream-replicas.js';
import type { ChannelLimits, Channelz } from '../../stan-monitoring/index.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import {
  findCopiedStream,
  metadataNames,
  toCopiedStream,
  updateCopiedStream,
  widenWindow,
} from '../endpoints/copied-stream.js';
import type { JetStreamEndpoint, Endpoints } from '../endpoints/endpoints.js';
import { readLastSequenceAfterFence } from '../endpoints/fence.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { getClosedStreamConfig, getPrivateSubjects } from '../endpoints/private-subjects.js';
import { estimateMaxBytes } from '../endpoints/stream-size.js';

/** The server's minimum `max_age`. */
const minAgeNs = 100_000_000;

export interface NewCopy {
  readonly channel: Channelz;
  readonly sourceId: string;
  readonly limits: ChannelLimits;
  readonly replicas: number | undefined;
  /** The stream's `max_bytes`, for accounts that require it. */
  readonly maxBytes?: number | undefined;
  /** True for a channel that appears after `migrate open`: its events are forwarded from the start. */
  readonly isOpen: boolean;
}

/**
 * Finds the stream for a channel, or creates an empty one that starts at the channel's first sequence.
 * @throws MigrationError if a foreign stream has its name or its subject
 */
export async function openClosedStream(endpoints: Endpoints, wanted: NewCopy): Promise<CopiedStream> {
  const { jetstream } = endpoints;
  const { name: channel } = wanted.channel;
  const found = await findCopiedStream(jetstream, channel);
  // A migrated publisher created the stream first.
  if (found?.stage === undefined && found !== undefined && wanted.isOpen) return joinStream(endpoints, found);
  const stream = found ?? (await create(endpoints, wanted));
  assertOwnStream(endpoints, stream);
  return stream;
}

/** Marks a stream that JetStream publishers created, so that the copier forwards the channel to it. */
export function joinStream(endpoints: Endpoints, stream: CopiedStream): Promise<CopiedStream> {
  return updateCopiedStream(endpoints.jetstream, stream, { metadata: buildMetadata(endpoints, stream.channel, true) });
}

/**
 * Lets the copy continue after STAN has restarted its sequences. The event `first` gets the stream's next sequence or,
 * when forwarding, an id that differs from that of the old event with its number.
 */
export async function restartNumbering(
  jetstream: JetStreamEndpoint,
  stream: CopiedStream,
  first: number,
): Promise<CopiedStream> {
  const { numbering, copiedTo } = stream;
  if (copiedTo !== undefined) {
    const restarted = numbering.restartedAt(first, first).toString();
    const metadata = { [metadataNames.copiedTo]: String(Math.min(copiedTo, first - 1)) };
    return updateCopiedStream(jetstream, stream, { metadata: { ...metadata, [metadataNames.numbering]: restarted } });
  }
  // Writes from before the restart may still be in flight and take the next sequences.
  const last = await readLastSequenceAfterFence(jetstream, stream, getPrivateSubjects(stream.channel, stream).events);
  const restarted = numbering.restartedAt(first, last + 1).toString();
  return updateCopiedStream(jetstream, stream, { metadata: { [metadataNames.numbering]: restarted } });
}

function buildMetadata({ stan }: Endpoints, channel: string, isOpen: boolean): Record<string, string> {
  return {
    [metadataNames.stage]: isOpen ? 'open' : 'copying',
    [metadataNames.channel]: channel,
    [metadataNames.cluster]: stan.clusterId,
    ...(isOpen && { [metadataNames.copiedTo]: '0' }),
  };
}

/** @throws MigrationError if it is not a copy of this server's channel */
export function assertOwnStream({ stan }: Endpoints, { name, channel, stage, cluster }: CopiedStream): void {
  if (stage === undefined) {
    const next = `migrate open ${formatShellOption('channel', channel)}`;
    throw new MigrationError(
      'foreign-stream',
      `there is a stream "${name}" for "${channel}" that "migrate copy" did not create. If a moved service or publisher ` +
        `writes to it, "${next}" adds the events of STAN to it; if it is unused, delete it`,
      { next },
    );
  }
  if (cluster !== stan.clusterId) {
    throw new MigrationError(
      'foreign-stream',
      `the stream "${name}" is a copy of the cluster "${String(cluster)}", not of "${stan.clusterId}"`,
    );
  }
}

export function ownedError(channel: string, owner: string): MigrationError {
  return new MigrationError(
    'foreign-stream',
    `the stream "${owner}" has the subject "${channel}" already; remove the subject from that stream if it is unused`,
  );
}

async function create(endpoints: Endpoints, wanted: NewCopy): Promise<CopiedStream> {
  const { jetstream } = endpoints;
  const { channel, limits, replicas, maxBytes, isOpen } = wanted;
  const owner = await jetstream.api.findStreamName(channel.name);
  if (owner !== undefined) throw ownedError(channel.name, owner);
  const name = toStreamName(channel.name);
  const maxAge = limits.max_age === 0 ? 0 : Math.max(limits.max_age, minAgeNs);
  const config = {
    name,
    ...(isOpen
      ? { subjects: [channel.name] }
      : getClosedStreamConfig(channel.name, getPrivateSubjects(channel.name, undefined))),
    storage: 'file',
    retention: 'limits',
    // A full stream rejects new events, unless it would only discard events that STAN drops too.
    discard: maxBytes === undefined || estimateMaxBytes(channel.msgs, limits) <= maxBytes ? 'old' : 'new',
    ...(maxBytes !== undefined && { max_bytes: maxBytes }),
    num_replicas: replicas ?? clusterDefault,
    // An empty channel continues after its last sequence.
    first_seq: isOpen ? 1 : channel.msgs === 0 ? channel.last_seq + 1 : channel.first_seq,
    max_age: maxAge,
    allow_msg_ttl: maxAge > 0,
    metadata: {
      ...buildMetadata(endpoints, channel.name, isOpen),
      [metadataNames.sourceId]: wanted.sourceId,
      ...(maxBytes !== undefined && { [metadataNames.limits]: 'copy' }),
    },
  };
  try {
    const stream = toCopiedStream(channel.name, await jetstream.request(`STREAM.CREATE.${name}`, config));
    return isOpen ? await widenWindow(jetstream, stream) : stream;
  } catch (error) {
    if (hasErrorCode(error, errorCodes.maxBytesRequired))
      throw new MigrationError(
        'server-unfit',
        'the account requires max_bytes for each stream: start "migrate copy" again with --max-bytes',
        { cause: error },
      );
    if (replicas === undefined && isPlacementError(error)) {
      if (error.errorCode === errorCodes.notClustered) return create(endpoints, { ...wanted, replicas: 1 });
      const advice = `provide room for ${clusterDefault} replicas, or start "migrate copy" again with --replicas 1`;
      throw new MigrationError('server-unfit', `${error.message}: ${advice}`, { cause: error });
    }
    const made = isAlreadyExists(error) ? await findCopiedStream(jetstream, channel.name) : undefined;
    if (made === undefined) throw error;
    return made;
  }
}
