import { covers, isPattern } from '../../core/options/subject-patterns.js';
import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import type { Channelz } from '../../stan-monitoring/index.js';
import type { CopiedStream, StreamConfig } from './copied-stream.js';
import { getLastCopied, listStreams } from './copied-stream.js';
import { selectOwnCopies } from './copy-source.js';
import type { Endpoints, StanEndpoint } from './endpoints.js';
import { isLeader, readActiveServer } from './same-system.js';
import { copierClientId, forwarderDurable } from './tool-names.js';

/** A STAN channel and the state of its copy. */
export interface ChannelState {
  /** Empty if STAN has lost the channel. */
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
  /**
   * True if STAN has lost copied events and the copier has not recorded that yet, so no sequence can be mapped. The
   * counters show this only while the copy is ahead; `markDiverged()` also compares events.
   */
  readonly isDiverged: boolean;
}

/**
 * Reads every channel, including those that STAN has lost, and the progress of its copy. STAN is queried first, so
 * events published in between do not count as lag.
 */
export async function readChannels({ stan, jetstream }: Endpoints): Promise<ChannelState[]> {
  const server = await readActiveServer(stan);
  const channels = await listChannels(stan);
  const { copies, others } = await listStreams(jetstream);
  const own = await selectOwnCopies(stan, channels, copies.values());
  const suspected = isLeader(server) ? own.filter((stream) => isAhead(stream, channels.get(stream.channel))) : [];
  // The copy of a busy channel is ahead of any list that was read before it.
  const current = suspected.length === 0 ? channels : await listChannels(stan);
  const diverged = new Set(suspected.filter((stream) => isAhead(stream, current.get(stream.channel))));
  for (const { channel: name } of own) if (!channels.has(name)) channels.set(name, createEmptyChannel(name));
  const names = new Set(others.map(({ name }) => name));
  const getOwner = createOwnerLookup(others);
  return [...channels.values()].map((channel) => {
    const stream = copies.get(channel.name);
    const isTaken = stream === undefined && names.has(toStreamName(channel.name));
    const owner = isTaken ? undefined : getOwner(channel.name);
    const state = { channel, stream, isTaken, owner, behind: computeLag(channel, stream), isDiverged: false };
    return stream !== undefined && diverged.has(stream) ? toDiverged(state) : state;
  });
}

export const toDiverged = (state: ChannelState): ChannelState => ({
  ...state,
  behind: state.channel.msgs,
  isDiverged: true,
});

/**
 * Whether a copy has passed the end of its channel, which keeps its last sequence even when all events expire. After
 * `migrate finish` that matters only if the channel has had new events.
 */
export function isAhead(stream: CopiedStream, channel: Channelz | undefined): boolean {
  const last = channel?.last_seq ?? 0;
  return getLastCopied(stream) > last && (stream.stage !== 'finished' || last > 0);
}

/** Lists the channels of unfinished copies that have this cluster id, but are neither on STAN nor known to be lost. */
export async function listUnclaimedChannels({ stan, jetstream }: Endpoints): Promise<string[]> {
  const { copies } = await listStreams(jetstream, { skipsOffline: true });
  const own = new Set(await selectOwnCopies(stan, await listChannels(stan), copies.values()));
  return [...copies.values()]
    .filter((stream) => stream.cluster === stan.clusterId && stream.stage !== 'finished' && !own.has(stream))
    .map(({ channel }) => channel);
}

export async function listChannels({ monitoring }: StanEndpoint): Promise<Map<string, Channelz>> {
  const channels = new Map<string, Channelz>();
  for await (const channel of monitoring.channels()) channels.set(channel.name, channel);
  return channels;
}

function createEmptyChannel(name: string): Channelz {
  return { name, msgs: 0, bytes: 0, first_seq: 0, last_seq: 0, subs_count: 0 };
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
