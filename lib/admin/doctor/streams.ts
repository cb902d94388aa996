import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { formatShellCommand } from '../../core/errors/shell-command.js';
import { getSchedulesSubject, getWaitingSubject } from '../../core/options/service.js';
import { nsPerMs } from '../../core/util/clock.js';
import { formatAge, formatBytes, formatCount, formatDuration } from '../../core/util/format.js';
import { adviseStepDown } from '../../drivers/jetstream/streams/delayed-subjects.js';
import { expiresEarly, ownStreams } from '../../drivers/jetstream/streams/own-stream-table.js';
import type { StreamPurpose } from '../../drivers/jetstream/streams/own-stream-table.js';
import { scaleUpCaution } from '../../drivers/jetstream/streams/replica-advice.js';
import { isControlSubject } from '../shared/internal-subscriptions.js';
import type { LimitedChannel, Observation, Snapshot } from './snapshot.js';

export function checkMemoryStreams(snapshot: Snapshot): Observation[] {
  return listStreams(snapshot)
    .filter(({ isInMemory = false }) => isInMemory)
    .map(({ about, title, purpose, replicas = 1 }) => ({
      ...about,
      finding: `${title} keeps ${purpose === undefined ? 'events' : ownStreams[purpose].holds} in memory`,
      remedy:
        `a restart of ${replicas > 1 ? 'all its servers' : 'the server'} loses them: recreate it with file storage. ` +
        'Deleting the stream deletes its messages and the positions of all its consumers, so first stop its publishers ' +
        'and wait until no service needs these messages',
    }));
}

export function checkSingleReplicas(snapshot: Snapshot): Observation[] {
  return listStreams(snapshot)
    .filter(({ replicas }) => replicas === 1)
    .map(({ about, title, name, purpose, hasDelayedEvents = false }) => {
      const effect = `it is unavailable while that server is down${purpose === undefined ? '' : `, so ${ownStreams[purpose].loss}`}`;
      const followUp = hasDelayedEvents ? `; after that edit, ${adviseStepDown(name)}` : '';
      return {
        ...about,
        finding: `${title} has one replica in a cluster`,
        remedy: `${effect}; ${scaleUpCaution}; to add them: ${formatShellCommand('nats stream edit', [name], ['--replicas 3'])}${followUp}`,
        advice: `${effect}: give it three replicas${followUp && ', and then a new leader'}; ${scaleUpCaution}`,
      };
    });
}

/** The package's own streams are left out, since they must keep their messages. */
export function checkUnlimitedStreams(snapshot: Snapshot): Observation[] {
  const unlimited = oncePerStream(listEventChannels(snapshot))
    .filter((channel) => channel.isView !== true && !hasLimits(channel))
    .sort((one, other) => (other.bytesPerDay ?? 0) - (one.bytesPerDay ?? 0));
  const [fastest] = unlimited;
  if (snapshot.server !== undefined || fastest === undefined) return [];
  const { subject, bytesPerDay } = fastest;
  const growth = bytesPerDay === undefined ? '' : `, and grows by ${formatBytes(bytesPerDay)} a day`;
  const others =
    unlimited.length > 1
      ? `; ${formatCount(unlimited.length - 1, 'more stream has', 'more streams have')} no limits`
      : '';
  const remedy = 'if old events may be dropped, give it a max_age or max_bytes before the disk is full';
  return [{ subject, finding: `its stream keeps every event${growth}${others}`, remedy }];
}

export function checkFullStorage(snapshot: Snapshot): Observation[] {
  const { storage, delayedStream } = snapshot;
  if (storage === undefined || storage.full.length === 0) return [];
  const [largest] = oncePerStream(listEventChannels(snapshot)).sort((one, other) => other.bytes - one.bytes);
  const start = largest === undefined ? '' : `, starting with the largest, "${largest.stream ?? largest.subject}"`;
  // A new limit of the server takes a restart.
  const repair =
    delayedStream !== undefined && delayedStream.maxAgeMs > 0
      ? `first remove the max_age of "${delayedStream.name}", or a restart deletes delayed events; then `
      : '';
  return [
    {
      ...(largest !== undefined && { subject: largest.subject }),
      finding: storage.full.join('; '),
      remedy:
        `once it is full, every publish is refused: ${repair}raise the limit in the server's configuration, or give ` +
        `streams of events a max_age or max_bytes${start}. Such a limit deletes the oldest events at once, even if a ` +
        'service has not handled them, so check the lag first',
    },
  ];
}

export function checkAgeLimits(snapshot: Snapshot): Observation[] {
  const getPurpose = createPurposeFinder(snapshot);
  const ofChannels = snapshot.channels.flatMap((channel) => {
    const purpose = getPurpose(channel.subject);
    if (purpose === undefined) return [];
    if (snapshot.server === undefined) return checkMaxAge(channel, purpose);
    return purpose === 'control' || snapshot.deadLetters.has(channel.subject) ? checkStanMaxAge(channel, purpose) : [];
  });
  return [...checkDelayedMaxAge(snapshot), ...ofChannels];
}

function checkMaxAge(channel: LimitedChannel, purpose: StreamPurpose): Observation[] {
  const { subject, stream = subject, isShared = false, limits } = channel;
  if (!expiresEarly(purpose, limits.maxAgeMs * nsPerMs)) return [];
  const { holds, expiry = '', required } = ownStreams[purpose];
  const finding = `${describeMaxAge(stream, limits.maxAgeMs)}, so ${expiry}`;
  if (isShared) return [{ subject, finding, remedy: `give the ${holds} a stream of their own, without max_age` }];
  return [{ subject, finding, ...adviseOnMaxAge(stream, required.max_age) }];
}

function checkStanMaxAge({ subject, limits, maxIdleMs = 0 }: LimitedChannel, purpose: StreamPurpose): Observation[] {
  if (limits.maxAgeMs <= 0 && maxIdleMs <= 0) return [];
  const after = limits.maxAgeMs > 0 ? 'some time (max_age)' : 'a time without use (max_inactivity)';
  return [
    {
      subject,
      finding: `the server deletes these ${ownStreams[purpose].holds} after ${after}`,
      remedy: 'exempt the channel: max_age and max_inactivity "0s" in store_limits of the server',
    },
  ];
}

function checkDelayedMaxAge({ delayedStream }: Snapshot): Observation[] {
  if (delayedStream === undefined || delayedStream.maxAgeMs === 0) return [];
  const { name, maxAgeMs, count, oldestMs } = delayedStream;
  const held = count === 0 ? '' : `; it has ${formatCount(count, 'delayed event')}, up to ${formatAge(oldestMs)} old`;
  const { remedy, advice } = adviseOnMaxAge(name);
  const when = 'before the next server restart';
  return [
    {
      finding: `${describeMaxAge(name, maxAgeMs)}, so ${ownStreams.delayed.expiry ?? ''}${held}`,
      remedy: `${when}, ${remedy}`,
      advice: `${when}, ${advice}`,
    },
  ];
}

function describeMaxAge(stream: string, maxAgeMs: number): string {
  return `the stream "${stream}" has a max_age of ${formatDuration(maxAgeMs)}`;
}

function adviseOnMaxAge(stream: string, wantedNs = 0): { readonly remedy: string; readonly advice: string } {
  const wantedMs = wantedNs / nsPerMs;
  const advice = wantedMs === 0 ? 'remove its max_age' : `raise its max_age to ${formatDuration(wantedMs)}`;
  const command = formatShellCommand('nats stream edit', [stream], [`--max-age=${wantedMs / 1_000}s`]);
  return { remedy: `${advice}: ${command}`, advice };
}

/** Recognizes the package's own channels by their subjects, since those of earlier releases have no metadata. */
export function createPurposeFinder({
  channels,
  deadLetters,
}: Snapshot): (subject: string) => StreamPurpose | undefined {
  const replayed = new Set(channels.map(({ subject }) => replayedSubject(subject)));
  return (subject) => {
    if (deadLetters.has(subject) || replayed.has(subject)) return 'deadLetters';
    if (replayedSubject(subject) !== undefined) return 'replays';
    if (isControlSubject(subject)) return 'control';
    if (subject.endsWith(getSchedulesSubject(''))) return 'schedules';
    return subject.endsWith(`${getWaitingSubject('')}.>`) ? 'waiting' : undefined;
  };
}

/** Picks one channel per stream, preferring one with subscriptions, for findings that apply to the whole stream. */
export function oncePerStream(channels: readonly LimitedChannel[]): LimitedChannel[] {
  const first = new Map<string, LimitedChannel>();
  for (const channel of channels) {
    const { subject, stream = subject, subscriptions } = channel;
    const known = first.get(stream);
    if (known === undefined || (known.subscriptions.length === 0 && subscriptions.length > 0))
      first.set(stream, channel);
  }
  return [...first.values()];
}

export function hasLimits({ limits }: LimitedChannel): boolean {
  return Object.values(limits).some((limit) => limit > 0);
}

function listEventChannels(snapshot: Snapshot): LimitedChannel[] {
  const getPurpose = createPurposeFinder(snapshot);
  return snapshot.channels.filter(({ subject }) => getPurpose(subject) === undefined);
}

interface ListedStream {
  readonly name: string;
  /** How a finding refers to it. */
  readonly title: string;
  readonly about: Pick<Observation, 'subject'>;
  readonly purpose: StreamPurpose | undefined;
  readonly replicas?: number | undefined;
  readonly isInMemory?: boolean | undefined;
  readonly hasDelayedEvents?: boolean | undefined;
}

/** Includes the stream of delayed events, which is not a channel. */
function listStreams(snapshot: Snapshot): ListedStream[] {
  const { channels, delayedStream: delayed } = snapshot;
  const getPurpose = createPurposeFinder(snapshot);
  const listed = oncePerStream(channels).map((channel) => {
    const { subject, stream: name = subject, isShared, replicas, isInMemory, hasDelayedEvents } = channel;
    const purpose = isShared === true ? undefined : getPurpose(subject);
    return { name, title: `its stream "${name}"`, about: { subject }, purpose, replicas, isInMemory, hasDelayedEvents };
  });
  if (delayed === undefined) return listed;
  const title = `the stream "${delayed.name}"`;
  return [...listed, { ...delayed, title, about: {}, purpose: 'delayed', hasDelayedEvents: true }];
}
