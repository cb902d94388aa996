import { covers, isPattern } from '../../core/options/subject-patterns.js';
import { toStreamName } from '../../drivers/jetstream/jetstream-streams.js';
import type { Channelz } from '../../stan-monitoring/index.js';
import type { CopiedStream, StreamConfig } from './copied-stream.js';
import { listStreams } from './copied-stream.js';
import type { Endpoints } from './endpoints.js';
import { copierClientId, forwarderDurable } from './tool-names.js';

/** A STAN channel and the state of its copy. */
export interface ChannelState {
  readonly channel: Channelz;
  /** `undefined` if it has not been copied yet. */
  readonly stream: CopiedStream | undefined;
  /**
   * True if a foreign stream has the name that the copy needs, because a migrated service or publisher created it
   * first.
   */
  readonly isTaken: boolean;
  /** Another stream whose subjects already cover the channel. */
  readonly owner: string | undefined;
  /** Events that STAN had when it was queried and that JetStream does not have. */
  readonly behind: number;
}

/**
 * Reads every channel and the progress of its copy. STAN is queried first, so events published in between do not count
 * as lag.
 */
export async function readChannels({ stan, jetstream }: Endpoints): Promise<ChannelState[]> {
  const channels: Channelz[] = [];
  for await (const channel of stan.monitoring.channels()) channels.push(channel);
  const { copies, others } = await listStreams(jetstream);
  const names = new Set(others.map(({ name }) => name));
  const getOwner = createOwnerLookup(others);
  return channels.map((channel) => {
    const stream = copies.get(channel.name);
    const isTaken = stream === undefined && names.has(toStreamName(channel.name));
    const owner = isTaken ? undefined : getOwner(channel.name);
    return { channel, stream, isTaken, owner, behind: computeLag(channel, stream) };
  });
}

/** There may be thousands of channels and streams, but few wildcard subjects. */
function createOwnerLookup(streams: readonly StreamConfig[]): (channel: string) => string | undefined {
  const subjects = streams.flatMap((stream) =>
    (stream.subjects ?? []).map((subject) => [subject, stream.name] as const),
  );
  const owners = new Map(subjects);
  const patterns = subjects.filter(([subject]) => isPattern(subject));
  return (channel) => owners.get(channel) ?? patterns.find(([pattern]) => covers(pattern, channel))?.[1];
}

function computeLag(channel: Channelz, stream: CopiedStream | undefined): number {
  const { msgs, first_seq: first, last_seq: last } = channel;
  if (stream === undefined) return msgs;
  // By now the stream may be ahead of the STAN snapshot.
  if (stream.copiedTo === undefined) return Math.max(0, last + 1 - stream.numbering.toStan(stream.lastSequence + 1));
  const forwarded = findForwarder(channel);
  if (forwarded === undefined) return Math.max(0, last - stream.copiedTo);
  // The copier cannot forward what the channel's limits have dropped.
  const dropped = msgs === 0 ? last : first - 1;
  return Math.max(0, last - Math.max(forwarded.last_sent, dropped)) + forwarded.pending_count;
}

/** The copier's durable on an open channel; `undefined` until it has subscribed. */
export function findForwarder({
  subscriptions = [],
}: Channelz): NonNullable<Channelz['subscriptions']>[number] | undefined {
  return subscriptions.find(
    ({ client_id: client, durable_name: durable }) => client === copierClientId && durable === forwarderDurable,
  );
}
