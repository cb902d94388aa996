import { isDeepStrictEqual } from 'node:util';

import { getServiceName } from '../../core/channel-info.js';
import { resumeCommand, formatShellCommand, formatShellOption } from '../../core/errors/shell-command.js';
import type { ChannelInfo, SubscriptionFacts } from '../../core/channel-info.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import { diffHandlers, haveCommonSubject, listHandlers } from '../../core/group-members.js';
import type { GroupHandlers, HandlerBySubject } from '../../core/group-members.js';
import { formatBytes, formatTime } from '../shared/output.js';
import { toDelayedFinding } from './delayed-events.js';
import { findFailingEvents } from './failing-events.js';
import type { Finding } from './finding.js';
import { isWaiting } from './snapshot.js';
import type { Snapshot, LimitedChannel } from './snapshot.js';

/** `weight` ranks the findings of a rule: a number of events, or a fraction of a limit. */
type Weighed<Found> = Found & { readonly weight?: number };

type Rule = (snapshot: Snapshot) => Weighed<Finding>[];

/** All findings: errors first, and the worst of each rule first. */
export function examine(snapshot: Snapshot): Finding[] {
  const found = Object.values(rules).flatMap((rule) =>
    rule(snapshot)
      .sort((one, other) => (other.weight ?? 0) - (one.weight ?? 0))
      .map(({ weight: _, ...finding }) => finding),
  );
  return (['error', 'warning', 'info'] as const).flatMap((wanted) =>
    found.filter(({ severity }) => severity === wanted),
  );
}

/** The fraction of a limit at which a finding is reported. */
const nearLimit = 0.8;
const fewFilesLeft = 0.9;

const rules: Readonly<Record<string, Rule>> = {
  noLeader: ({ server }) =>
    server?.role !== undefined && server.role !== 'Leader'
      ? [
          {
            severity: 'warning',
            rule: 'not-the-leader',
            finding: `this server is a ${server.role} of its cluster`,
            remedy:
              'only the leader has reliable figures: point --monitoring at it; without a leader nothing is served',
          },
        ]
      : [],

  unavailable: ({ unavailable: away }) =>
    away.map((what) => ({
      severity: 'error',
      rule: 'away',
      finding: `no server that has ${what} is available`,
      remedy: 'its events are not handled until that server is back; use more replicas',
    })),

  delayedEvents: ({ delayed = [] }) => delayed.map(toDelayedFinding),

  standby: ({ server }) =>
    server?.state === 'FT_STANDBY'
      ? [
          {
            severity: 'warning',
            rule: 'standby',
            finding: 'this server is the standby of its group',
            remedy: 'point --monitoring at the active server',
          },
        ]
      : [],

  memoryStore: ({ server }) =>
    server?.storeType === 'MEMORY'
      ? [
          {
            severity: 'warning',
            rule: 'memory-store',
            finding: 'the server keeps all events in memory',
            remedy: 'a restart loses them: start it with -st FILE --dir <folder on a volume>',
          },
        ]
      : [],

  openFiles: ({ server: { open_fds: open = 0, max_fds: max = 0 } = {} }) =>
    max > 0 && open >= max * fewFilesLeft
      ? [
          {
            severity: 'error',
            rule: 'few-files-left',
            finding: `${open} of ${max} files are open`,
            remedy: 'raise the limit of open files (ulimit -n): without a free one the server can store nothing',
          },
        ]
      : [],

  channelCount: ({ server }) =>
    server !== undefined && server.maxChannels > 0 && server.channels >= server.maxChannels * nearLimit
      ? [
          {
            severity: 'warning',
            rule: 'many-channels',
            finding: `${server.channels} of ${server.maxChannels} channels are in use`,
            remedy: 'the next new subject may be refused: raise -mc',
          },
        ]
      : [],

  lostEvents: perSubscription(({ lost }) =>
    lost > 0
      ? {
          severity: 'error',
          rule: 'events-lost',
          finding: `${lost} events were dropped before it got them`,
          weight: lost,
          remedy: 'the channel exceeded its limits: raise max_msgs, max_bytes or max_age, or handle faster',
        }
      : undefined,
  ),

  aboutToLose: perSubscription((subscription, channel) => {
    const { behind, isDurable, lastSent } = subscription;
    const share = getUsage(channel).share;
    // The oldest tenth of the channel is dropped next.
    const oldest = channel.firstSequence + channel.events * (1 - nearLimit) * 0.5;
    if (!isDurable || behind === 0 || share < nearLimit || lastSent >= oldest) return undefined;
    return {
      severity: 'error',
      rule: 'events-about-to-be-lost',
      weight: behind,
      finding: `it is ${behind} events behind, and the channel is at ${percent(share)} of its limit`,
      remedy: 'raise the limit now, then let the service catch up',
    };
  }),

  fullChannel: ({ channels }) =>
    channels.flatMap((channel) => {
      const { share, what } = getUsage(channel);
      if (share < nearLimit) return [];
      return {
        severity: 'warning',
        rule: 'channel-near-limit',
        subject: channel.subject,
        weight: share,
        finding: `${what}: ${percent(share)} of the limit`,
        remedy: 'beyond it the oldest events are dropped, handled or not: raise the limit',
      };
    }),

  noLimits: ({ server, channels, deadLetters }) =>
    oncePerStream(channels)
      .filter(({ subject, limits, isView }) => {
        const isKeptForever = deadLetters.has(subject) || subject.endsWith(':control');
        const hasLimit = Object.values(limits).some((limit) => limit > 0);
        return server === undefined && isView !== true && !isKeptForever && !hasLimit;
      })
      .map(({ subject, bytesPerDay }) => {
        const growth = bytesPerDay === undefined ? '' : `, and grows by ${formatBytes(bytesPerDay)} a day`;
        return {
          severity: 'info',
          rule: 'no-limits',
          subject,
          weight: bytesPerDay ?? 0,
          finding: `its stream keeps every event${growth}`,
          remedy: 'if old events may be dropped, give it a max_age or max_bytes before the disk is full',
        };
      }),

  lossUnknown: ({ channels }) =>
    oncePerStream(channels)
      .filter(({ isShared, subscriptions, limits }) => {
        const hasLimits = Object.values(limits).some((limit) => limit > 0);
        return isShared === true && hasLimits && subscriptions.some(({ isDurable }) => isDurable);
      })
      .map(({ subject }) => ({
        severity: 'info',
        rule: 'loss-unknown',
        subject,
        finding: 'its stream has limits and several subjects, so events that are dropped unread are not reported',
        remedy: 'watch the lag, or give the subject a stream of its own',
      })),

  offline: perSubscription((subscription, channel, service, snapshot) => {
    if (!isAbandoned(snapshot, subscription) || renamedTo(channel, service) !== undefined) return undefined;
    const moved = ' if it has moved to JetStream ("nestjs-stan migrate status"), start nothing here;';
    return {
      severity: 'error',
      rule: 'offline',
      weight: subscription.total,
      finding: `it is offline, with ${subscription.total} events to handle`,
      remedy:
        `if it is paused ("nestjs-stan paused"), it waits for a resume;${snapshot.server === undefined ? '' : moved} ` +
        `otherwise start the service, or if it is retired: ${formatShellCommand('nestjs-stan forget', [service], snapshot.typedFlags)}`,
    };
  }),

  renamed: perSubscription((subscription, channel, service, snapshot) => {
    const newName = renamedTo(channel, service);
    if (!isAbandoned(snapshot, subscription) || newName === undefined) return undefined;
    return {
      severity: 'warning',
      rule: 'renamed',
      weight: subscription.total,
      finding: `its ${subscription.total} events are not handled by "${newName}"`,
      remedy:
        'a new queue group or durable name starts a position of its own: go back to the old name until it is empty',
    };
  }),

  paused: perSubscription((subscription, { subject }, service, snapshot) => {
    const { total, pausedUntil } = subscription;
    const pause = findPause(snapshot, subscription);
    if (total === 0 || (pause === undefined && pausedUntil === undefined)) return undefined;
    const by = pause === undefined ? '' : ` by ${pause.by}`;
    const until = pause?.until === undefined ? '' : ` until ${formatTime(pause.until)}`;
    return {
      severity: 'info',
      rule: 'paused',
      weight: total,
      finding: `it is paused${by}${until}, with ${total} events to handle`,
      remedy: resumeCommand(subject, service, snapshot.typedFlags),
    };
  }),

  withoutDurable: perSubscription(({ isDurable, queueGroup }) =>
    !isDurable && queueGroup !== undefined
      ? {
          severity: 'warning',
          rule: 'group-without-durable',
          finding: 'the queue group has no durable name',
          remedy: 'events published while no member runs are never delivered: use durableQueue()',
        }
      : undefined,
  ),

  differentLimits: perSubscription(({ readers }) => {
    const online = readers.filter(({ isOffline }) => !isOffline);
    const limits = new Set(online.map(({ maxInFlight, ackWaitMs }) => `${maxInFlight} and ${ackWaitMs} ms`));
    if (limits.size < 2) return undefined;
    return {
      severity: 'warning',
      rule: 'members-differ',
      finding: `members have different maxInFlight and ackWaitMs: ${[...limits].join('; ')}`,
      remedy: 'deploy the same options everywhere',
    };
  }),

  nameClash: ({ channels, members = [] }) => {
    const byHandlers = findNameClashes(members);
    const bySubjects = [...subjectsOfMembers(channels)].flatMap(([service, subjects]): [string, string][] => {
      const sets = [...subjects.values()];
      const [one, other] = sets.flatMap((first) => sets.filter((second) => areTwoServices(first, second)));
      if (one === undefined || other === undefined || byHandlers.has(service)) return [];
      return [[service, `different subjects: ${other.join(', ')}; ${one.join(', ')}`]];
    });
    return [...byHandlers, ...bySubjects].map(([service, what]) => ({
      severity: 'warning',
      rule: 'one-name-for-two',
      service,
      finding: `its members handle ${what}`,
      remedy: 'each event goes to only one of them: give each service its own name, unless a deploy is in progress',
    }));
  },

  expiringChannels: ({ server, channels, deadLetters }) =>
    channels.flatMap(({ subject, limits: { maxAgeMs }, maxIdleMs = 0 }) => {
      if (!(subject.endsWith(':control') || deadLetters.has(subject)) || (maxAgeMs <= 0 && maxIdleMs <= 0)) return [];
      const what = deadLetters.has(subject) ? 'dead letters' : 'pauses';
      return {
        severity: 'warning',
        rule: 'forgets-too-early',
        subject,
        ...(server === undefined
          ? {
              finding: `their stream deletes these ${what} after some time`,
              remedy: 'give them a stream of their own, without max_age',
            }
          : {
              finding: `the server deletes these ${what} after ${maxAgeMs > 0 ? 'some time (-ma)' : 'a time without use (-mi)'}`,
              remedy: 'exempt the channel: max_age and max_inactivity "0s" in store_limits of the server',
            }),
      };
    }),

  stalled: perSubscription(({ isStalled, unacked }) =>
    isStalled
      ? {
          severity: 'error',
          rule: 'stalled',
          finding: `it gets nothing new: ${unacked} events are unacked`,
          weight: unacked,
          remedy: 'its handlers fail or are too slow: read its log; set maxDeliveries and deadLetter',
        }
      : undefined,
  ),

  failing: findFailingEvents,

  deadLetters: ({ deadLetters, typedFlags = [] }) =>
    [...deadLetters]
      .filter(([, open]) => open > 0)
      .map(([subject, open]) => ({
        severity: 'warning',
        rule: 'dead-letters',
        subject,
        weight: open,
        finding: `${open} open dead letters`,
        remedy: ['nestjs-stan dead-letters list', formatShellOption('subject', subject), ...typedFlags].join(' '),
      })),
};

/** Picks one channel per stream, preferring one with subscriptions, for findings that apply to the whole stream. */
function oncePerStream(channels: readonly LimitedChannel[]): LimitedChannel[] {
  const first = new Map<string, LimitedChannel>();
  for (const channel of channels) {
    const { subject, stream = subject, subscriptions } = channel;
    const known = first.get(stream);
    if (known === undefined || (known.subscriptions.length === 0 && subscriptions.length > 0))
      first.set(stream, channel);
  }
  return [...first.values()];
}

/**
 * True if the sets overlap and each has subjects of its own. A superset is just another release of the same service.
 */
function areTwoServices(one: readonly string[], other: readonly string[]): boolean {
  const shared = one.filter((subject) => other.includes(subject)).length;
  return shared > 0 && shared < one.length && shared < other.length;
}

/** Describes, per queue group, how the announced handlers of its members differ. */
function findNameClashes(members: readonly GroupHandlers[]): Map<string, string> {
  const found = new Map<string, string>();
  const seen = new Map<string, HandlerBySubject[]>();
  for (const [group, handlers] of members.flatMap((groups) => [...groups])) {
    const others = seen.get(group) ?? [];
    seen.set(group, others);
    const differences = others
      .filter((other) => haveCommonSubject(other, handlers))
      .map((other) => diffHandlers(other, handlers));
    // Most members are identical, so keep one of each kind.
    if (!others.some((other) => isDeepStrictEqual(other, handlers))) others.push(handlers);
    const difference = differences.find((one) => one !== undefined);
    if (difference !== undefined && !found.has(group))
      found.set(group, `${listHandlers(difference.one)}; ${listHandlers(difference.other)}`);
  }
  return found;
}

/** The subjects of each running member, by queue group and client id. Only STAN reports members. */
function subjectsOfMembers(channels: readonly LimitedChannel[]): Map<string, Map<string, string[]>> {
  const services = new Map<string, Map<string, string[]>>();
  for (const { subject, subscriptions } of channels) {
    for (const { queueGroup, readers } of subscriptions) {
      if (queueGroup === undefined) continue;
      const members = services.get(queueGroup) ?? new Map<string, string[]>();
      services.set(queueGroup, members);
      const running = new Set(readers.filter(({ isOffline }) => !isOffline).map(({ clientId }) => clientId));
      for (const clientId of running) members.set(clientId, [...(members.get(clientId) ?? []), subject]);
    }
  }
  return services;
}

type SubscriptionRule = (
  subscription: SubscriptionFacts,
  channel: LimitedChannel,
  service: string,
  snapshot: Snapshot,
) => Weighed<Omit<Finding, 'subject' | 'service'>> | undefined;

function perSubscription(rule: SubscriptionRule): Rule {
  return (snapshot) =>
    snapshot.channels.flatMap((channel) =>
      channel.subscriptions.flatMap((subscription) => {
        const service = getServiceName(subscription);
        const found = rule(subscription, channel, service, snapshot);
        return found === undefined ? [] : { ...found, subject: channel.subject, service };
      }),
    );
}

/** True for an offline durable with a backlog, unless a running service has paused the subject. */
function isAbandoned(snapshot: Snapshot, subscription: SubscriptionFacts): boolean {
  return isWaiting(subscription) && findPause(snapshot, subscription) === undefined;
}

function findPause({ pauses }: Snapshot, subscription: SubscriptionFacts): StanPause | undefined {
  return pauses.get(getServiceName(subscription))?.find(({ subject }) => subject === subscription.subject);
}

/** Finds an online service on this channel with a similar name, such as `orders-v2` for `orders`. */
function renamedTo({ subscriptions }: ChannelInfo, service: string): string | undefined {
  const online = subscriptions.filter(({ isOffline }) => !isOffline).map(getServiceName);
  return online.find((other) => other !== service && (other.startsWith(service) || service.startsWith(other)));
}

/** A channel's usage of the limit that it is closest to. */
function getUsage({ events, bytes, limits }: LimitedChannel): { readonly share: number; readonly what: string } {
  const byCount = limits.maxEvents > 0 ? events / limits.maxEvents : 0;
  const bySize = limits.maxBytes > 0 ? bytes / limits.maxBytes : 0;
  return byCount >= bySize ? { share: byCount, what: `${events} events` } : { share: bySize, what: formatBytes(bytes) };
}

function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}
