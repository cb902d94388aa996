import type { Channelz } from '../../monitoring/index.js';
import { covers, isPattern } from '../../core/options/subject-patterns.js';
import { toStreamName } from '../../drivers/jetstream/jetstream-streams.js';
import type { CopiedStream, StreamConfig } from './copied-stream.js';
import { listStreams } from './copied-stream.js';
import type { Endpoints } from './endpoints.js';
import { copierClientId, forwarderDurable } from './tool-names.js';

/** One channel of STAN beside its copy. */
export interface ChannelState {
  readonly channel: Channelz;
  /** `undefined` if it has not been copied yet. */
  readonly stream: CopiedStream | undefined;
  /** True if a stream that is no copy has the name that the copy would have: a moved service or publisher was first. */
  readonly isTaken: boolean;
  /** Another stream that has the channel's name among its subjects already. */
  readonly owner: string | undefined;
  /** Events that STAN had when it was asked, and JetStream has not. */
  readonly behind: number;
}

/** Every channel and how far its copy is. STAN is asked first, so a channel that grows meanwhile is not behind for that. */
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

/** There may be thousands of channels, and of streams; few of those have wildcards. */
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
  // The copy may have more by now than STAN had when it was asked.
  if (stream.copiedTo === undefined) return Math.max(0, last + 1 - stream.numbering.toStan(stream.lastSequence + 1));
  const forwarded = findForwarder(channel);
  if (forwarded === undefined) return Math.max(0, last - stream.copiedTo);
  // The copier cannot forward what the channel's limits have dropped.
  const dropped = msgs === 0 ? last : first - 1;
  return Math.max(0, last - Math.max(forwarded.last_sent, dropped)) + forwarded.pending_count;
}

/** The durable by which the copier forwards what an open channel still gets; `undefined` before its first event. */
export function findForwarder({
  subscriptions = [],
}: Channelz): NonNullable<Channelz['subscriptions']>[number] | undefined {
  return subscriptions.find(
    ({ client_id: client, durable_name: durable }) => client === copierClientId && durable === forwarderDurable,
  );
}
