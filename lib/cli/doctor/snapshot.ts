import { setTimeout as sleep } from 'node:timers/promises';

import { nsPerMs } from '../../core/clock.js';
import { getServiceName } from '../../core/channel-info.js';
import type { ChannelInfo, ChannelLimitInfo, SubscriptionFacts } from '../../core/channel-info.js';
import { activePauses } from '../../core/delivery/pauses.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import { queryFailingEvents } from '../../core/failing-events.js';
import type { FailingEvent } from '../../core/failing-events.js';
import { MemberDiscovery } from '../../core/group-members.js';
import type { GroupHandlers } from '../../core/group-members.js';
import { inParallel } from '../../core/in-parallel.js';
import { getChannelLimits } from '../../monitoring/channel-limits.js';
import type { Serverz, StanMonitoring, Storez } from '../../monitoring/index.js';
import { countOpenDeadLetters } from '../dead-letters/dead-letter-channel.js';
import { findDeadLetterChannels } from '../dead-letters/find-dead-letter-channels.js';
import { readPauses } from '../pause.js';
import type { CliIo } from '../shared/cli-io.js';
import type { Connect, ConnectionFlags } from '../shared/connection.js';
import { isJetStream, createMonitoring, readChannels, withChannels } from '../shared/connection.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { readDelayedProblems } from './delayed-events.js';
import type { DelayedEventsProblem } from './delayed-events.js';

/** The input of the doctor's rules. */
export interface Snapshot {
  /** STAN only. */
  readonly server?: ServerSnapshot;
  readonly channels: readonly LimitedChannel[];
  /** Streams and consumers that are missing from `channels` because their servers are down. */
  readonly unavailable: readonly string[];
  /** Open dead letters by subject. */
  readonly deadLetters: ReadonlyMap<string, number>;
  /** Pauses of running services that have an offline durable. Only control channels with the default name are read. */
  readonly pauses: ReadonlyMap<string, readonly StanPause[]>;
  /** The connection flags, for the commands that remedies suggest. */
  readonly typedFlags?: readonly string[];
  /** The handlers that each running instance announces. */
  readonly members?: readonly GroupHandlers[];
  /** The events past `maxDeliveries` that running instances report. */
  readonly failing?: readonly FailingEvent[];
  readonly delayed?: readonly DelayedEventsProblem[];
}

export interface ServerSnapshot extends Pick<Serverz, 'state' | 'role' | 'open_fds' | 'max_fds' | 'channels'> {
  readonly storeType: string;
  readonly maxChannels: number;
}

export type LimitedChannel = ChannelInfo & {
  readonly limits: ChannelLimitInfo;
  /** The inactivity period after which the server deletes the channel; 0 or absent for never. */
  readonly maxIdleMs?: number;
};

/** Dead letters and pauses need a session. Everything else comes from the monitoring port or the JetStream API. */
export function takeSnapshot(flags: ConnectionFlags, io: CliIo): Promise<Snapshot> {
  const cluster = isJetStream(flags) ? '' : flags.cluster;
  return withChannels(flags, io, async (source, connect) => {
    const unavailable: string[] = [];
    const channels = await readChannels(source, (what) => unavailable.push(what));
    if (isJetStream(flags)) {
      const limited = channels.map((channel) => ({ ...channel, limits: channel.limits ?? noLimits }));
      const delayed = await readDelayedProblems(connect, flags);
      return { channels: limited, unavailable, delayed, ...(await readSessionState(channels, connect, cluster)) };
    }
    const monitoring = createMonitoring(flags);
    const [serverz, storez] = await Promise.all([monitoring.serverz(), monitoring.storez()]);
    return {
      server: { ...serverz, storeType: storez.type, maxChannels: storez.limits.max_channels },
      channels: channels.map((channel) => ({
        ...channel,
        limits: toLimits(storez, channel.subject),
        maxIdleMs: getChannelLimits(storez, channel.subject).max_inactivity / nsPerMs,
      })),
      unavailable,
      ...((await isServing(monitoring, serverz))
        ? await readSessionState(channels, connect, cluster)
        : { deadLetters: new Map(), pauses: new Map() }),
    };
  });
}

const noLimits: ChannelLimitInfo = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0 };

function toLimits(storez: Storez, subject: string): ChannelLimitInfo {
  const { max_msgs: maxEvents, max_bytes: maxBytes, max_age: maxAge } = getChannelLimits(storez, subject);
  return { maxEvents, maxBytes, maxAgeMs: maxAge / nsPerMs };
}

/** A standby, or a cluster without a leader, accepts no sessions. */
async function isServing(monitoring: StanMonitoring, { state, role }: Serverz): Promise<boolean> {
  if (role !== undefined) return role === 'Leader';
  return !state.startsWith('FT_') || (await monitoring.isFTActive());
}

async function readSessionState(
  channels: readonly ChannelInfo[],
  connect: Connect,
  cluster: string,
): Promise<Pick<Snapshot, 'deadLetters' | 'pauses' | 'members' | 'failing'>> {
  const isGroup = channels.some(({ subscriptions }) =>
    subscriptions.some(({ queueGroup, isOffline }) => queueGroup !== undefined && !isOffline),
  );
  const hasUnacked = channels.some(({ subscriptions }) => subscriptions.some(({ unacked }) => unacked > 0));
  const [deadLetters, pauses, members, failing] = await Promise.all([
    openDeadLetters(channels, connect),
    readPausesOfOffline(channels, connect),
    isGroup ? discoverMembers(connect, cluster) : [],
    hasUnacked ? connect().then(({ driver }) => queryFailingEvents(driver, cluster)) : [],
  ]);
  return { deadLetters, pauses, members, failing };
}

/** How long to wait for instances to reply. */
const discoveryTimeoutMs = 1_000;

async function discoverMembers(connect: Connect, cluster: string): Promise<readonly GroupHandlers[]> {
  const { driver } = await connect();
  const members: GroupHandlers[] = [];
  new MemberDiscovery(driver, cluster, new Map(), (groups) => members.push(groups)).ask();
  await sleep(discoveryTimeoutMs);
  return members;
}

/** True for a durable that has events to handle, but no running member. */
export function isWaiting({ isDurable, isOffline, total }: SubscriptionFacts): boolean {
  return isDurable && isOffline && total > 0;
}

async function readPausesOfOffline(
  channels: readonly ChannelInfo[],
  connect: Connect,
): Promise<Map<string, readonly StanPause[]>> {
  const waiting = new Set(channels.flatMap(({ subscriptions }) => subscriptions.filter(isWaiting).map(getServiceName)));
  const lists = await inParallel(
    [...waiting],
    readConcurrency,
    async (service): Promise<[string, readonly StanPause[]]> => {
      const control = channels.find(({ subject }) => subject === `${service}:control`);
      // Every running instance subscribes to the control channel, so no subscribers means the service is down.
      if (control === undefined || control.subscriptions.length === 0) return [service, []];
      // Lacking permission to read it must not hide other findings. The remedy for an offline service mentions pauses.
      const paused = await readPauses(connect, control).catch(() => undefined);
      return [service, activePauses(paused ?? [])];
    },
  );
  return new Map(lists);
}

async function openDeadLetters(channels: readonly ChannelInfo[], connect: Connect): Promise<Map<string, number>> {
  const nonEmpty = findDeadLetterChannels(channels).filter(({ events }) => events > 0);
  const counts = await inParallel(nonEmpty, readConcurrency, async ({ subject }): Promise<[string, number]> => {
    return [subject, await countOpenDeadLetters((await connect()).driver, subject)];
  });
  return new Map(counts);
}
