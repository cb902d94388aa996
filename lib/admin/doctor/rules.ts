import {
  forgetCommand,
  formatShellCommand,
  formatShellOption,
  resumeCommand,
} from '../../core/errors/shell-command.js';
import { getControlSubject } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { lossRemedy } from '../../core/reports/lost-events.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import type { DelayedEventsProblem } from '../../drivers/jetstream/delayed/inspect-delayed-events.js';
import { scaleUpCaution } from '../../drivers/jetstream/streams/replica-advice.js';
import { isStandby } from '../../stan-monitoring/standby.js';
import type { Finding } from '../api/overview.js';
import { findUniqueName, listSiblings, removeConsumerCommand } from '../shared/durable-names.js';
import { formatTime } from '../shared/format.js';
import { isInternal, isToolReader } from '../shared/internal-subscriptions.js';
import { Redactor } from '../shared/redactor.js';
import { checkChannelsAtRisk, checkHandledChannels, formatPercent, getUsage } from './channel-usage.js';
import { adviseOnUnclaimed, findCrashLoop } from './crash-loops.js';
import { checkFailing, checkHanging, checkRetrying } from './failing-events.js';
import { findStall } from './find-stall.js';
import { checkNameClashes } from './name-clashes.js';
import { checkHealth, countLost, findProblems } from './reported-problems.js';
import { checkSilentServices } from './silent-services.js';
import {
  findPause,
  getAddress,
  getDirectory,
  isLeftover,
  isPaused,
  isPausedInBroker,
  isPausedInInstance,
  nearLimit,
  toKey,
} from './snapshot.js';
import type { LimitedChannel, Observation, Snapshot } from './snapshot.js';
import {
  checkFailingParked,
  checkMissingVersions,
  checkOverdueSchedules,
  checkRefusedOutbox,
  checkStalledOutbox,
  checkUnknownRelay,
  checkUnservedOutbox,
} from './stores.js';
import {
  checkAgeLimits,
  checkFullStorage,
  checkMemoryStreams,
  checkSingleReplicas,
  checkUnlimitedStreams,
  hasLimits,
  oncePerStream,
} from './streams.js';
import { findThrottle, listThrottles } from './throttles.js';

/** All findings: errors first, and the worst of each rule first. */
export function examine(snapshot: Snapshot): Finding[] {
  const found = Object.entries(doctorRules).flatMap(([rule, { severity, title, check }]) =>
    check(snapshot)
      .sort((one, other) => (other.weight ?? 0) - (one.weight ?? 0))
      .map(({ weight: _, ...finding }) => ({
        severity,
        rule,
        title,
        ...redactErrors(withOwner(snapshot, rule, finding)),
      })),
  );
  const named = new Set<string>();
  // Several rules may apply to one event, and the most severe stands for all.
  const isNew = ({ service, event }: Finding): boolean =>
    event === undefined || named.size < named.add(JSON.stringify([service, event])).size;
  return (['error', 'warning', 'info'] as const)
    .flatMap((wanted) => found.filter(({ severity }) => severity === wanted))
    .filter(isNew);
}

/** An outbox belongs to a service, not to a group. */
function withOwner(snapshot: Snapshot, rule: string, found: Observation): Observation {
  const { service, subject } = found;
  if (service === undefined || rule.startsWith('outbox')) return found;
  return { ...found, ...getDirectory(snapshot).getOwner(service, subject) };
}

const redactor = new Redactor();

/** Findings quote the errors of handlers, and end up in alerts and logs. */
function redactErrors(found: Observation): Observation {
  return JSON.parse(JSON.stringify(found, redactor.redactErrors)) as Observation;
}

interface Rule {
  readonly severity: Finding['severity'];
  readonly title: string;
  /** One line for docs/reference/doctor-rules.md, which `npm run docs:options` generates. */
  readonly description: string;
  readonly check: (snapshot: Snapshot) => Observation[];
}

const fewFilesLeft = 0.9;

/** Scripts rely on the names and severities. */
export const doctorRules: Readonly<Record<string, Rule>> = {
  'outbox-refused': {
    severity: 'error',
    title: 'Outbox event refused',
    description: 'The broker refuses an event in an outbox, which blocks later events of its key.',
    check: checkRefusedOutbox,
  },

  'outbox-stalled': {
    severity: 'error',
    title: 'Outbox stalled',
    description: 'An event has waited in an outbox for too long.',
    check: checkStalledOutbox,
  },

  'outbox-schedules-overdue': {
    severity: 'error',
    title: 'Schedules overdue',
    description: 'A schedule in an outbox has been due for over a minute, and no relay has fired it.',
    check: checkOverdueSchedules,
  },

  'outbox-unserved': {
    severity: 'warning',
    title: 'Outbox without a relay',
    description: 'An outbox has events of a service whose relay has stopped, as after a rename.',
    check: checkUnservedOutbox,
  },

  'outbox-relay-unknown': {
    severity: 'info',
    title: 'Outbox without a known relay',
    description: 'An outbox has events of a service that was renamed, or whose relay has never run.',
    check: checkUnknownRelay,
  },

  'not-the-leader': {
    severity: 'warning',
    title: 'Not the leader',
    description: 'The monitored STAN server is not the leader of its cluster.',
    check: ({ server }) =>
      when(server?.role !== undefined && server.role !== 'Leader', {
        finding: `this server is a ${server?.role ?? ''} of its cluster`,
        remedy: 'only the leader has reliable figures: point --monitoring at it; without a leader nothing is served',
        advice: 'only the leader has reliable figures: list the monitoring URLs of all servers in NATS_MONITORING_URL',
      }),
  },

  away: {
    severity: 'error',
    title: 'Servers down',
    description: 'All servers that hold a JetStream stream or consumer are down.',
    check: ({ unavailable }) =>
      unavailable.map((what) => ({
        finding: `no server that has ${what} is available`,
        remedy: `its events are not handled until that server is back; use more replicas; ${scaleUpCaution}`,
      })),
  },

  'delayed-events-undelivered': {
    severity: 'error',
    title: 'Delayed events overdue',
    description: 'Delayed events do not reach their stream when they are due.',
    check: checkDelayed('undelivered'),
  },

  'delayed-events-unprotected': {
    severity: 'warning',
    title: 'Delayed events at risk',
    description: 'A server failure could lose delayed events that are due.',
    check: checkDelayed('unprotected'),
  },

  'delayed-events-full': {
    severity: 'warning',
    title: 'No room for delayed events',
    description: 'The stream of delayed events is nearly full, so new ones are rejected.',
    check: checkDelayed('full'),
  },

  standby: {
    severity: 'warning',
    title: 'Standby server',
    description: 'The monitored STAN server is the standby of its fault-tolerance group.',
    check: ({ server }) =>
      when(server !== undefined && isStandby(server), {
        finding: 'this server is the standby of its group',
        remedy: 'point --monitoring at the active server',
        advice: 'list the monitoring URLs of all servers in NATS_MONITORING_URL',
      }),
  },

  'memory-store': {
    severity: 'warning',
    title: 'Events only in memory',
    description: 'The STAN server keeps all events in memory.',
    check: ({ server }) =>
      when(server?.storeType === 'MEMORY', {
        finding: 'the server keeps all events in memory',
        remedy: 'a restart loses them: start it with -st FILE --dir <folder on a volume>',
        advice:
          "a restart loses them: in the server's configuration, set store to file and dir to a folder on a volume",
      }),
  },

  'few-files-left': {
    severity: 'error',
    title: 'Few file descriptors left',
    description: 'The STAN server uses 90 % of its file descriptors.',
    check: ({ server: { open_fds: open = 0, max_fds: max = 0 } = {} }) =>
      when(max > 0 && open >= max * fewFilesLeft, {
        finding: `${open} of ${max} files are open`,
        remedy: 'raise the limit of open files (ulimit -n): at the limit, the server cannot store events',
        advice: "raise the limit of open files of the server's process: at the limit, it cannot store events",
      }),
  },

  'many-channels': {
    severity: 'warning',
    title: 'Few channels left',
    description: 'The STAN server uses 80 % of its channel limit.',
    check: ({ server: { channels = 0, maxChannels = 0 } = {} }) =>
      when(maxChannels > 0 && channels >= maxChannels * nearLimit, {
        finding: `${channels} of ${maxChannels} channels are in use`,
        remedy: 'the next new subject may be refused: raise -mc',
        advice: "the next new subject may be refused: raise max_channels in the server's store_limits",
      }),
  },

  'events-lost': {
    severity: 'error',
    title: 'Events lost',
    description:
      'Retention limits dropped events before a service had handled them. An instance reports a loss for an hour.',
    check: perSubscription((subscription, _channel, _service, snapshot) => {
      const lost = countLost(snapshot, subscription);
      if (lost === 0) return undefined;
      const remedy = `the channel exceeded its limits: ${lossRemedy}`;
      const reported = findProblems(snapshot, subscription).find(
        ({ kind, count }) => kind === 'lost-events' && count === lost,
      );
      const finding =
        lost === 1
          ? '1 event was dropped before it was sent'
          : `${formatNumber(lost)} events were dropped before they were sent`;
      return { finding: reported?.cause ?? finding, weight: lost, remedy };
    }),
  },

  'events-about-to-be-lost': {
    severity: 'error',
    title: 'Events about to be lost',
    description: 'A channel is near its limit, and a service has not got its oldest events.',
    check: perSubscription(({ behind, isDurable, lastSent }, channel) => {
      const { share, limit } = getUsage(channel);
      // The oldest tenth of the channel is dropped next.
      const oldest = channel.firstSequence + channel.events * (1 - nearLimit) * 0.5;
      if (!isDurable || behind === 0 || share < nearLimit || lastSent >= oldest) return undefined;
      return {
        weight: behind,
        finding: `it is ${formatCount(behind, 'event')} behind, and the channel is at ${formatPercent(share)} of its limit`,
        remedy: 'raise the limit now, then let the service catch up',
        advice: `raise ${limit} now, then let the service catch up`,
      };
    }),
  },

  'channel-near-limit': {
    severity: 'warning',
    title: 'Channel nearly full',
    description:
      'Unhandled events are within 20 % of a limit on events or bytes, or a stream will soon reject new ones.',
    check: checkChannelsAtRisk,
  },

  'channel-full': {
    severity: 'info',
    title: 'Channel at its limit',
    description: 'A channel uses 80 % of its limit of events or bytes, and its oldest events are handled.',
    check: checkHandledChannels,
  },

  'memory-stream': {
    severity: 'info',
    title: 'Stream only in memory',
    description: 'A JetStream stream keeps its events in memory.',
    check: checkMemoryStreams,
  },

  'single-replica': {
    severity: 'info',
    title: 'Single replica',
    description: 'A stream in a JetStream cluster has one replica.',
    check: checkSingleReplicas,
  },

  'no-limits': {
    severity: 'info',
    title: 'Streams without limits',
    description: 'JetStream streams keep every event, so they grow until the disk is full.',
    check: checkUnlimitedStreams,
  },

  'storage-full': {
    severity: 'warning',
    title: 'Storage nearly full',
    description: 'A JetStream account or server uses 80 % of its storage.',
    check: checkFullStorage,
  },

  'health-unchecked': {
    severity: 'info',
    title: 'Health not checked',
    description: 'A service on JetStream is connected but does not reply, usually for lack of a permission.',
    check: checkSilentServices,
  },

  'storage-unchecked': {
    severity: 'info',
    title: 'Storage not checked',
    description: 'JetStream storage could be nearly full without a `storage-full` finding.',
    check: ({ storage }) =>
      when(storage?.unchecked !== undefined, {
        finding: `could not check ${storage?.unchecked ?? ''}`,
        remedy: 'list the monitoring URLs of all servers in NATS_MONITORING_URL, and allow $JS.API.INFO',
      }),
  },

  'loss-unknown': {
    severity: 'info',
    title: 'Losses not counted',
    description: 'A stream has limits and several subjects, so some lost events cannot be counted.',
    check: ({ channels }) =>
      oncePerStream(channels).flatMap((channel) =>
        when(channel.isShared === true && hasLimits(channel) && channel.subscriptions.some((one) => one.isDurable), {
          subject: channel.subject,
          finding:
            'its stream has limits and several subjects, so events that are dropped unread are reported only while the service runs',
          remedy: 'watch the lag, or give the subject a stream of its own',
        }),
      ),
  },

  'crash-loop': {
    severity: 'error',
    title: 'Crash loop',
    description: 'Instances crash while an old event is redelivered and stays unacked. JetStream only.',
    check: perSubscription((subscription, _channel, _service, snapshot) => findCrashLoop(snapshot, subscription)),
  },

  offline: {
    severity: 'error',
    title: 'Service down',
    description: 'A durable has events to handle, and no instance reads it: its service is down, or lacks the handler.',
    check: perSubscription((subscription, channel, service, snapshot) => {
      if (!isAbandoned(snapshot, subscription) || renamedTo(channel, service) !== undefined) return undefined;
      if (isLeftover(snapshot, subscription)) return describeLeftover(snapshot, subscription, channel);
      const owner = subscription.clientId === undefined ? 'service' : `instance "${subscription.clientId}"`;
      const moved = ' if it has moved to JetStream ("nestjs-stan migrate status"), start nothing here;';
      return {
        weight: subscription.total,
        finding: `it is offline, with ${formatCount(subscription.total, 'event')} to handle`,
        remedy:
          `if it is paused ("nestjs-stan paused"), it waits for a resume;${snapshot.server === undefined ? '' : moved} ` +
          `${adviseOnUnclaimed(snapshot, subscription)}otherwise ${adviseOnOffline(snapshot, subscription, channel)}`,
        advice: mayBeReplaced(subscription, channel)
          ? `${describeReplaced(subscription)}, forget it`
          : `start the ${owner}${findPause(snapshot, subscription) === undefined ? '' : ', and resume the subject'}`,
      };
    }),
  },

  'schedule-missed': {
    severity: 'warning',
    title: 'Job is not running',
    description: 'A `@StanCron` job has missed a due time, because no running instance has it.',
    check: perSubscription((subscription, channel, _service, snapshot) => {
      const dueAt = findMissedRun(snapshot, subscription);
      if (dueAt === undefined) return undefined;
      if (isLeftover(snapshot, subscription)) return describeLeftover(snapshot, subscription, channel);
      return { finding: `it is offline, and has missed its run at ${formatTime(dueAt)}`, remedy: 'start the service' };
    }),
  },

  stopped: {
    severity: 'info',
    title: 'Service stopped',
    description: 'No instance reads a durable, which has no events to handle yet.',
    check: perSubscription((subscription, channel, _service, snapshot) => {
      if (!isIdleOffline(snapshot, subscription) || findMissedRun(snapshot, subscription) !== undefined)
        return undefined;
      if (isLeftover(snapshot, subscription)) return describeLeftover(snapshot, subscription, channel);
      const finding = 'it is offline, with no events to handle yet';
      if (listSiblings(subscription, channel).some(({ isOffline }) => !isOffline))
        return { title: 'Offline durable', finding, remedy: adviseOnOffline(snapshot, subscription, channel) };
      return { finding, remedy: 'start the service, unless it is retired or now uses another queue group or durable' };
    }),
  },

  renamed: {
    severity: 'warning',
    title: 'Events left under an old name',
    description: 'Like `offline`, but the same name with a version suffix, such as `orders-v2`, reads the subject.',
    check: perSubscription((subscription, channel, service, snapshot) => {
      const { total } = subscription;
      const newName = renamedTo(channel, service);
      if (!isAbandoned(snapshot, subscription) || newName === undefined) return undefined;
      return {
        weight: total,
        finding: `its ${formatCount(total, 'event')} ${total === 1 ? 'is' : 'are'} not handled by "${newName}"`,
        remedy:
          'a new queue group or durable name does not continue where the old one stopped: run the service under the old name until it has caught up',
      };
    }),
  },

  paused: {
    severity: 'info',
    title: 'Paused',
    description: 'A paused subject has events to handle.',
    check: perSubscription((subscription, { subject }, service, snapshot) => {
      const { total } = subscription;
      const pause = findPause(snapshot, subscription);
      if (total === 0 || !isPaused(snapshot, subscription)) return undefined;
      if (!isPausedInBroker(snapshot, subscription))
        return {
          weight: total,
          finding: `it is paused by the service itself, with ${formatCount(total, 'event')} to handle`,
          remedy: 'only the service can end this pause: have it call resume() on its server, or restart it',
        };
      const { name, flags } = getAddress(snapshot, service, subject);
      // The name of the service alone would also end the pauses of its other groups.
      const group = pause?.group === name ? `${name}/${name}` : name;
      const by = pause === undefined ? '' : ` by ${pause.by}`;
      const until = pause?.until === undefined ? '' : ` until ${formatTime(pause.until)}`;
      return {
        weight: total,
        finding: `it is paused${by}${until}, with ${formatCount(total, 'event')} to handle`,
        remedy: resumeCommand(subject, group, flags),
        advice: 'resume it when the cause of the pause is fixed',
      };
    }),
  },

  'group-without-durable': {
    severity: 'warning',
    title: 'Group is not durable',
    description: 'A queue group has no durable name, so it misses events while no member runs.',
    check: perSubscription(({ isDurable, queueGroup }) =>
      !isDurable && queueGroup !== undefined
        ? {
            finding: 'the queue group has no durable name',
            remedy: 'events published while no member runs are never delivered: use durableQueue()',
          }
        : undefined,
    ),
  },

  'members-differ': {
    severity: 'warning',
    title: 'Members differ',
    description: 'The members of a queue group differ in `maxInFlight` or `ackWaitMs`.',
    check: perSubscription(({ readers }) => {
      const online = readers.filter(({ isOffline }) => !isOffline);
      // In an outage, an instance widens its window with larger members.
      const isExtra = (one: (typeof online)[number]): boolean =>
        online.some(({ clientId, maxInFlight }) => clientId === one.clientId && maxInFlight < one.maxInFlight);
      const regular = online.filter((one) => !isExtra(one));
      const limits = new Set(regular.map(({ maxInFlight, ackWaitMs }) => `${maxInFlight} and ${ackWaitMs} ms`));
      if (limits.size < 2) return undefined;
      return {
        finding: `members have different maxInFlight and ackWaitMs: ${[...limits].join('; ')}`,
        remedy: 'deploy the same options everywhere',
      };
    }),
  },

  'one-name-for-two': {
    severity: 'warning',
    title: 'Two services share a name',
    description: "Two different services share a queue group, and take each other's events.",
    check: checkNameClashes,
  },

  'forgets-too-early': {
    severity: 'warning',
    title: 'Age limit too short',
    description: 'An age limit deletes dead letters, pauses, schedules, retry records or delayed events.',
    check: checkAgeLimits,
  },

  stalled: {
    severity: 'error',
    title: 'Stalled',
    description: 'A running service has events to handle and acks none, or a handler keeps returning without an ack.',
    check: perSubscription((subscription, _channel, _service, snapshot) => findStall(snapshot, subscription)),
  },

  throttled: {
    severity: 'info',
    title: 'Throttled',
    description: 'A `RetryLaterException` with `throttle` holds back a handler or some of its keys, but is no stall.',
    check: perSubscription((subscription, _channel, _service, snapshot) => findThrottle(snapshot, subscription, false)),
  },

  unhealthy: {
    severity: 'warning',
    title: 'Health is degraded',
    description: 'The health check of a running instance reports a problem that no other rule covers.',
    check: checkHealth,
  },

  'backlog-growing': {
    severity: 'warning',
    title: 'Backlog is growing',
    description: 'A running service is more than an ack wait behind, and its backlog keeps growing.',
    check: perSubscription((subscription, _channel, _service, snapshot) => {
      const perSecond = snapshot.growing?.get(toKey(subscription));
      if (perSecond === undefined || subscription.isOffline || isPaused(snapshot, subscription)) return undefined;
      if (listThrottles(snapshot, subscription).some(({ keys }) => keys === undefined)) return undefined;
      if (findStall(snapshot, subscription) !== undefined || findProblems(snapshot, subscription).length > 0)
        return undefined;
      return {
        weight: subscription.total,
        finding: `it has ${formatCount(subscription.total, 'event')} to handle, and about ${formatNumber(Math.ceil(perSecond * 60))} more each minute`,
        remedy: 'events arrive faster than they are handled: add instances, or raise concurrency or the rate limit',
      };
    }),
  },

  hanging: {
    severity: 'warning',
    title: 'Handler hangs',
    description: 'A handler has stalled on an acked event, such as a parked one.',
    check: checkHanging,
  },

  failing: {
    severity: 'warning',
    title: 'Event keeps failing',
    description: 'An event is past `maxDeliveries` and still unacked.',
    check: checkFailing,
  },

  retrying: {
    severity: 'info',
    title: 'Events are being retried',
    description: 'Events wait in backoff, or an event has been failing for two minutes and is still being retried.',
    check: (snapshot) => [...checkRetrying(snapshot), ...checkFailingParked(snapshot, true)],
  },

  'missing-version': {
    severity: 'warning',
    title: 'Version missing',
    description: 'Events have been parked for a minute, because an earlier version has not arrived.',
    check: checkMissingVersions,
  },

  'parked-failing': {
    severity: 'warning',
    title: 'Parked event fails',
    description: 'The next version of an entity has been parked for a minute, and its handler fails.',
    check: (snapshot) => checkFailingParked(snapshot, false),
  },

  'dead-letters': {
    severity: 'warning',
    title: 'Dead letters',
    description: 'A queue has dead letters that were neither replayed nor dropped.',
    check: ({ deadLetters, typedFlags = [] }) =>
      [...deadLetters].flatMap(([subject, open]) =>
        when(open > 0, {
          subject,
          weight: open,
          finding: formatCount(open, 'open dead letter'),
          remedy: ['nestjs-stan dead-letters list', formatShellOption('subject', subject), ...typedFlags].join(' '),
          advice: 'fix the cause, then replay them',
        }),
      ),
  },
};

function when(condition: boolean, observation: Observation): Observation[] {
  return condition ? [observation] : [];
}

function checkDelayed(wanted: DelayedEventsProblem['kind']): Rule['check'] {
  return ({ delayed = [] }) =>
    delayed.flatMap(({ kind, subject, error }) =>
      when(kind === wanted, {
        ...(subject !== undefined && { subject }),
        finding: `delayed events: ${error.message}`,
        remedy: error.classification.advice ?? "check the server's log",
      }),
    );
}

type SubscriptionCheck = (
  subscription: SubscriptionDetails,
  channel: LimitedChannel,
  service: string,
  snapshot: Snapshot,
) => Observation | undefined;

function perSubscription(check: SubscriptionCheck): Rule['check'] {
  return (snapshot) =>
    snapshot.channels.flatMap((channel) =>
      channel.subscriptions.flatMap((subscription) => {
        const service = getServiceName(subscription);
        const found = isToolReader(subscription) ? undefined : check(subscription, channel, service, snapshot);
        return found === undefined ? [] : { ...found, subject: channel.subject, service };
      }),
    );
}

/** True for an offline durable with a backlog, unless a running service has paused the subject. */
function isAbandoned(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  const { isDurable, isOffline, total } = subscription;
  const isHeld = findPause(snapshot, subscription)?.isHeld === true || isPausedInInstance(snapshot, subscription);
  return isDurable && isOffline && total > 0 && !isHeld;
}

function isIdleOffline(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  const { isOffline, total } = subscription;
  return isOffline && total === 0 && !isInternal(subscription) && !isPaused(snapshot, subscription);
}

/** If another service publishes the due times, a backlog builds up instead, which `offline` reports. */
function findMissedRun(snapshot: Snapshot, subscription: SubscriptionDetails): string | undefined {
  const dueAt = snapshot.schedules?.get(toKey(subscription))?.nextDueAt ?? '';
  const isMissed = isIdleOffline(snapshot, subscription) && Date.parse(dueAt) < (snapshot.reportedAtMs ?? Date.now());
  return isMissed ? dueAt : undefined;
}

/** The handler may also belong to a deployment of the service that is down, so the rule keeps its severity. */
function describeLeftover(snapshot: Snapshot, subscription: SubscriptionDetails, channel: ChannelInfo): Observation {
  const { durableName = '', total } = subscription;
  const waiting = total === 0 ? '' : `, which has ${formatCount(total, 'event')} to handle`;
  const restore = 'restore its handler, or start the deployment that has it; if it was removed on purpose';
  return {
    title: 'Durable without a handler',
    isLeftover: true,
    weight: total,
    finding: `the service is running, but no instance has a handler for the durable "${durableName}"${waiting}`,
    remedy: `${restore}: ${formatRemoval(snapshot, subscription, channel)}`,
    advice: `${restore}, forget the durable`,
  };
}

/** `forget` rejects a whole service while it reads anything. */
function adviseOnOffline(snapshot: Snapshot, subscription: SubscriptionDetails, channel: ChannelInfo): string {
  const { channels, typedFlags = [] } = snapshot;
  const service = getServiceName(subscription);
  const isReadByService = ({ subscriptions }: ChannelInfo): boolean =>
    subscriptions.some((one) => !one.isOffline && getServiceName(one) === service);
  const isRunning = channels.some(isReadByService);
  const remove = formatRemoval(snapshot, subscription, channel);
  // Without a queue group, each instance has a durable of its own.
  if (subscription.clientId !== undefined && isReadByService(channel))
    return `start the instance "${subscription.clientId}", or if it is retired: ${remove}`;
  const isOfPackage = ({ subject, subscriptions }: ChannelInfo): boolean =>
    subject === getControlSubject(service) ||
    subscriptions.some((one) => one.consumer?.isForeign === false && getServiceName(one) === service);
  if (subscription.consumer?.isForeign === true && channels.some(isOfPackage))
    return `start the program that reads the consumer "${subscription.consumer.name}", or if it is retired: ${remove}`;
  if (mayBeReplaced(subscription, channel)) return `${describeReplaced(subscription)}: ${remove}`;
  if (isRunning) return `restore its handler, or if it no longer needs the subject: ${remove}`;
  const { name } = getAddress(snapshot, service, channel.subject);
  // `forget` rejects the bare name of a service with several groups, and the others may still be in use.
  const group = getDirectory(snapshot).listGroups(name).length > 1 ? `${name}/${service}` : name;
  return `start the service, or if it is retired: ${formatShellCommand('nestjs-stan forget', [group], typedFlags)}`;
}

/** A new `durableName` leaves the group's old durable behind. Only the service's options show which of them is in use. */
function mayBeReplaced(subscription: SubscriptionDetails, channel: ChannelInfo): boolean {
  return subscription.queueGroup !== undefined && listSiblings(subscription, channel).length > 0;
}

function describeReplaced({ durableName = '' }: SubscriptionDetails): string {
  return `start the deployment whose durableName is "${durableName}", or if another durable has replaced this one`;
}

/** The command that removes this durable and no other. */
function formatRemoval(snapshot: Snapshot, subscription: SubscriptionDetails, channel: ChannelInfo): string {
  const { subject, durableName = '', consumer } = subscription;
  const unique = findUniqueName(subscription, channel);
  if (consumer?.isForeign === true && (unique === undefined || channel.isView === true || consumer.subjects.length > 1))
    return removeConsumerCommand(consumer);
  const { name } = getAddress(snapshot, getServiceName(subscription), subject);
  return forgetCommand(subject, name, unique ?? durableName, snapshot.typedFlags);
}

/** Finds an online service on this channel whose name differs only by a version suffix, such as `orders-v2`. */
function renamedTo({ subscriptions }: ChannelInfo, service: string): string | undefined {
  const online = subscriptions.filter(({ isOffline }) => !isOffline).map(getServiceName);
  const hasSuffix = (name: string, base: string): boolean =>
    name.startsWith(base) && /^[-_.]?(v?\d+|new|old)$/i.test(name.slice(base.length));
  return online.find((other) => hasSuffix(other, service) || hasSuffix(service, other));
}
