import { deadLetterCommand } from '../../core/errors/shell-command.js';
import type { RetryRecord } from '../../core/driver/waiting-stream.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { stallLimitMs } from '../../core/reports/problems.js';
import { formatAge, formatCount } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency, readMessages } from '../shared/channel-reader.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import type { Session } from '../shared/session.js';
import {
  filterByOwner,
  findHandler,
  getAddress,
  getDirectory,
  hasUnackedBacklog,
  isPaused,
  toKey,
} from './snapshot.js';
import type { Observation, Snapshot, UnclaimedEvent } from './snapshot.js';

/**
 * Finds events that crash their service, on JetStream. The oldest unacked event of a consumer with redeliveries is
 * unclaimed if it is three ack waits old, and neither an instance nor a retry record accounts for it. A deploy leaves such
 * events too, so it is a crash loop only once the server has delivered again and an instance has crashed.
 */
export class CrashLoopMonitor {
  private candidates = new Map<string, Candidate>();
  /** Until when one more delivery may decide an unclaimed event. Unit: milliseconds since 1970. */
  undecidedUntilMs = 0;

  constructor(private readonly session: Session) {}

  /** Never rejects: a user who may not read the events gets the other findings. */
  async findUnclaimed(snapshot: Snapshot): Promise<Map<string, UnclaimedEvent>> {
    const rows = snapshot.channels
      .filter(({ isView }) => isView !== true)
      .flatMap((channel) => channel.subscriptions.map((subscription) => ({ channel, subscription })))
      .filter(({ subscription }) => mayHaveUnclaimed(snapshot, subscription));
    const found = await inParallel(rows, readConcurrency, ({ channel, subscription }) =>
      this.examine(snapshot, channel, subscription).catch(() => undefined),
    );
    const unclaimed = new Map<string, UnclaimedEvent>();
    this.candidates = new Map();
    this.undecidedUntilMs = 0;
    for (const [index, { subscription }] of rows.entries()) {
      const candidate = found[index];
      if (candidate === undefined) continue;
      this.candidates.set(toKey(subscription), candidate);
      const { event, sinceMs, deliveries, retryAtMs } = candidate;
      if (retryAtMs !== undefined) continue;
      const service = getServiceName(subscription);
      const hasCrashed = snapshot.crashed?.some((one) => one.services.includes(service) && one.seenAtMs >= sinceMs);
      const isCrashLoop = hasCrashed === true && (subscription.deliveries ?? 0) > deliveries;
      unclaimed.set(toKey(subscription), { ...event, isCrashLoop });
      if (!isCrashLoop && isWorthWatching(snapshot, subscription))
        this.undecidedUntilMs = Math.max(this.undecidedUntilMs, sinceMs + getAckWaitMs(subscription) * 2 + restartMs);
    }
    return unclaimed;
  }

  private async examine(
    { instances = [], reportedAtMs = Date.now() }: Snapshot,
    channel: ChannelInfo,
    subscription: SubscriptionDetails,
  ): Promise<Candidate | undefined> {
    const { handledUpTo: ackFloor = 0, deliveries = 0 } = subscription;
    const earlier = this.candidates.get(toKey(subscription));
    const known = earlier?.ackFloor === ackFloor ? earlier : undefined;
    const event = known?.event ?? (await this.readOldestUnacked(channel, subscription));
    const limitMs = stallLimitMs(getAckWaitMs(subscription));
    if (event === undefined || Date.now() - event.storedAtMs < limitMs) return undefined;
    const handlers = filterByOwner(instances, subscription).map((instance) => findHandler(instance, subscription));
    if (handlers.some((handler) => handler?.held?.includes(event.sequence) === true)) return undefined;
    const isWaiting = (retryAtMs: number): boolean => Date.now() < retryAtMs + limitMs;
    if (known !== undefined && (known.retryAtMs === undefined || isWaiting(known.retryAtMs))) return known;
    const matches = ({ subject, sequence, retryAt }: RetryRecord): boolean =>
      subject === event.subject && sequence === event.sequence && isWaiting(retryAt);
    const retryAtMs = await this.findRetryTime(getServiceName(subscription), matches);
    return { event, ackFloor, deliveries, sinceMs: reportedAtMs, retryAtMs };
  }

  private async readOldestUnacked(
    { subject, stream = '' }: ChannelInfo,
    { handledUpTo = 0, lastSent, startedAt }: SubscriptionDetails,
  ): Promise<Candidate['event'] | undefined> {
    const start = handledUpTo > 0 ? { sequence: handledUpTo + 1 } : startedAt;
    const api = await this.session.jetStreamApi();
    if (start === undefined || api === undefined) return undefined;
    const seq = 'sequence' in start ? start.sequence : await this.findSequence(subject, new Date(start.timeMs));
    const { message } = await api.getEvent(stream, { seq, next_by_subj: subject });
    if (message.seq > lastSent) return undefined;
    return { subject: message.subject, sequence: message.seq, storedAtMs: Date.parse(message.time) };
  }

  private async findSequence(subject: string, time: Date): Promise<number> {
    const { driver } = await this.session.connect();
    const [first] = await readMessages(driver, subject, { startAt: { time }, isLast: () => true });
    return first?.sequence ?? Number.MAX_SAFE_INTEGER;
  }

  /** Gives up among thousands of records, or if they cannot be read. A crash must still confirm the finding. */
  private async findRetryTime(service: string, matches: (record: RetryRecord) => boolean): Promise<number | undefined> {
    const endMs = Date.now() + maxReadMs;
    const stream = (await this.session.connect()).driver.getWaitingStream?.(service);
    try {
      for await (const { record } of stream?.list(0, matches) ?? [])
        if (record !== undefined || Date.now() > endMs) return record?.retryAt;
    } catch {
      // Most services have no waiting stream, and the user may have no permission for it.
    }
    return undefined;
  }
}

interface Candidate {
  readonly event: Omit<UnclaimedEvent, 'isCrashLoop'>;
  readonly ackFloor: number;
  /** When the event was first seen unclaimed. */
  readonly sinceMs: number;
  /** The consumer's delivery count at that time. */
  readonly deliveries: number;
  /** Set while a retry record accounts for it. */
  readonly retryAtMs: number | undefined;
}

const maxReadMs = 2_000;
const restartMs = 3_000;

/** Instances do not list the events that `perKey` has sent back, or that wait for the event store. */
function mayHaveUnclaimed(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  const { redelivered = 0, unacked } = subscription;
  if (redelivered === 0 || unacked === 0 || isInternal(subscription) || isPaused(snapshot, subscription)) return false;
  const hasOutage = listInstances(snapshot, subscription).some(({ problems = [] }) =>
    problems.some(({ kind }) => kind === 'store'),
  );
  return !hasOutage && !hasUnackedBacklog(subscription, snapshot.instances);
}

/**
 * A service in a crash loop has a new instance, or none. Other clients never reply and would announce no crash, so
 * a service without an instance must have a control channel.
 */
function isWorthWatching(snapshot: Snapshot, subscription: SubscriptionDetails): boolean {
  if (subscription.isOffline) return false;
  const instances = listInstances(snapshot, subscription);
  const maxUptimeMs = stallLimitMs(getAckWaitMs(subscription)) * 2;
  if (instances.length > 0) return instances.some(({ uptimeMs = Infinity }) => uptimeMs < maxUptimeMs);
  const control = getDirectory(snapshot).getControl(getServiceName(subscription), subscription.subject);
  return snapshot.channels.some(({ subject }) => subject === control);
}

function listInstances(
  { instances = [] }: Snapshot,
  subscription: SubscriptionDetails,
): NonNullable<Snapshot['instances']> {
  return instances.filter(({ services }) => services.includes(getServiceName(subscription)));
}

function getAckWaitMs({ readers }: SubscriptionDetails): number {
  return readers[0]?.ackWaitMs ?? 0;
}

export function findCrashLoop(snapshot: Snapshot, subscription: SubscriptionDetails): Observation | undefined {
  const event = snapshot.unclaimed?.get(toKey(subscription));
  if (event?.isCrashLoop !== true) return undefined;
  const { subject, sequence, storedAtMs } = event;
  const { redelivered = 1 } = subscription;
  // The broker does not show which of several events the handler was running.
  const others = redelivered > 1 ? `; the cause may also be among ${formatCount(redelivered - 1, 'later event')}` : '';
  const advice = 'read the log of the crashed instance; if the event is the cause, dead-letter it';
  return {
    finding: `event ${sequence} is still unacked after ${formatAge(Date.now() - storedAtMs)}, and an instance crashed when events were redelivered${others}`,
    remedy: `${advice}: ${toCommand(snapshot, subscription, event)}`,
    advice,
    event: { subject, sequence },
  };
}

/** For a service that is down, whose next crash may be minutes away. Empty if no event is unclaimed. */
export function adviseOnUnclaimed(snapshot: Snapshot, subscription: SubscriptionDetails): string {
  const event = snapshot.unclaimed?.get(toKey(subscription));
  if (event === undefined) return '';
  return `if it crashes after each start, event ${event.sequence} may be the cause: ${toCommand(snapshot, subscription, event)}; `;
}

function toCommand(
  snapshot: Snapshot,
  subscription: SubscriptionDetails,
  { subject, sequence }: UnclaimedEvent,
): string {
  const { name, flags } = getAddress(snapshot, getServiceName(subscription), subject);
  return deadLetterCommand(subject, name, sequence, flags);
}
