import { getPublishingSchedule, parseCronEvent } from '../../core/cron/cron-event.js';
import { CronSchedule } from '../../core/cron/cron-schedule.js';
import { parseSchedules } from '../../core/cron/stored-schedules.js';
import type { LastEvent } from '../../core/driver/driver.js';
import { AdminError } from '../../core/errors/admin.js';
import { getSchedulesSubject } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { maxOutboxAgeMs } from '../../core/outbox/outbox-monitor.js';
import type { ChannelInfo, ChannelLimitInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import type { CronInfo } from '../../core/reports/handler-timing.js';
import { nsPerMs } from '../../core/util/clock.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { inspectDelayedEvents } from '../../drivers/jetstream/delayed/inspect-delayed-events.js';
import { countSchedules } from '../../drivers/jetstream/delayed/list-schedules.js';
import { findScheduleStream } from '../../drivers/jetstream/delayed/schedule-stream.js';
import { getServerTimeMs } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { JetStreamApi } from '../../drivers/jetstream/connection/jetstream-api.js';
import { getChannelLimits } from '../../stan-monitoring/channel-limits.js';
import { isStandby } from '../../stan-monitoring/standby.js';
import { readConcurrency, readTimeouts } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import type { Failures } from '../shared/failures.js';
import { toIsoTime } from '../shared/format.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import { readChannels } from '../shared/session.js';
import type { Session } from '../shared/session.js';
import type { Store } from '../shared/store.js';
import { toKey } from './snapshot.js';
import type { OutboxSnapshot, Snapshot } from './snapshot.js';

export interface BrokerState extends Pick<Snapshot, 'server' | 'channels'> {
  /** A standby, or a cluster without a leader, accepts no sessions. */
  readonly isServing: boolean;
}

/** Needs no session on STAN. */
export async function readBroker(session: Session, failures: Failures): Promise<BrokerState> {
  // A standby is a finding.
  const channels = await readChannels(await session.channels('ignore'), failures.onUnavailable);
  const { monitoring } = session;
  if (monitoring === undefined)
    return { channels: channels.map((one) => ({ ...one, limits: one.limits ?? noLimits })), isServing: true };
  const [serverz, storez] = await Promise.all([monitoring.serverz(), monitoring.storez()]);
  const { role } = serverz;
  return {
    server: { ...serverz, storeType: storez.type, maxChannels: storez.limits.max_channels },
    channels: channels.map((channel) => {
      const limits = getChannelLimits(storez, channel.subject);
      return {
        ...channel,
        limits: { maxEvents: limits.max_msgs, maxBytes: limits.max_bytes, maxAgeMs: limits.max_age / nsPerMs },
        maxIdleMs: limits.max_inactivity / nsPerMs,
      };
    }),
    isServing: role === undefined ? !isStandby(serverz) : role === 'Leader',
  };
}

const noLimits: ChannelLimitInfo = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0 };

export type InstanceState = Pick<Snapshot, 'members' | 'failing' | 'instances' | 'crashed' | 'reportedAtMs'>;

/** Skips queries that cannot find anything, since each takes a second. */
export async function readInstances(
  { instances }: AdminContext,
  channels: readonly ChannelInfo[],
): Promise<InstanceState> {
  const subscriptions = channels.flatMap((channel) => channel.subscriptions);
  const hasGroup = subscriptions.some(({ queueGroup, isOffline }) => queueGroup !== undefined && !isOffline);
  const reportedAtMs = Date.now();
  const [members, reports] = await Promise.all([
    hasGroup ? instances.discoverMembers() : [],
    subscriptions.length > 0 ? instances.query() : undefined,
  ]);
  const crashed = instances.roster.listCrashed(reportedAtMs);
  return { members, failing: reports?.events, instances: reports?.instances, crashed, reportedAtMs };
}

/** A service publishes its own due times, so no backlog shows that it has missed one. */
export async function readSchedulesOfOffline(
  session: Session,
  channels: readonly ChannelInfo[],
): Promise<Map<string, CronInfo>> {
  const { driver } = await session.connect();
  const filled = new Set(
    channels.filter(({ events, isView }) => events > 0 && isView !== true).map(({ subject }) => subject),
  );
  const readLast = async (subject: string): Promise<LastEvent | undefined> =>
    filled.has(subject) ? driver.readLast(subject, readTimeouts.emptyAfterMs) : undefined;
  const found = new Map<string, CronInfo>();
  const read = async (subscription: SubscriptionDetails): Promise<void> => {
    const [list, last] = await Promise.all(
      [getSchedulesSubject(getServiceName(subscription)), subscription.subject].map(readLast),
    );
    const stored = (list === undefined ? [] : parseSchedules(list.data)).find(
      (one) => one.subject === subscription.subject,
    );
    // Earlier releases store no list, but name the schedule in each event.
    const declared = stored ?? (last === undefined ? undefined : getPublishingSchedule(last));
    if (declared === undefined || stored?.isOff === true) return;
    const schedule = await CronSchedule.parse(declared, 'StanAdmin');
    const lastMs = last === undefined ? 0 : parseCronEvent(last, schedule).timeMs;
    const afterMs = Math.max(lastMs, stored === undefined ? 0 : Date.parse(stored.since));
    const { expression, timeZone } = declared;
    found.set(toKey(subscription), { expression, timeZone, nextDueAt: toIsoTime(schedule.next(afterMs)) });
  };
  // Lacking permission to read a subject must not hide other findings.
  await inParallel(listOffline(channels), readConcurrency, (subscription) => read(subscription).catch(() => undefined));
  return found;
}

function listOffline(channels: readonly ChannelInfo[]): SubscriptionDetails[] {
  return channels
    .flatMap(({ subscriptions }) => subscriptions)
    .filter((one) => one.isDurable && one.isOffline && !isInternal(one));
}

export interface DelayedState extends Pick<Snapshot, 'delayed' | 'delayedStream'> {
  readonly count: number | undefined;
}

export async function readDelayed(session: Session): Promise<DelayedState> {
  const api = await session.jetStreamApi();
  if (api === undefined) return { count: undefined };
  const { info } = (await session.connect()).driver.native() as NatsConnection;
  // The user may lack the permission to read the schedules, which is no finding.
  const [delayed, stream] = await Promise.all([
    inspectDelayedEvents(api, info?.version ?? ''),
    readDelayedStream(api).catch(() => ({ count: undefined })),
  ]);
  return { delayed, ...stream };
}

async function readDelayedStream(api: JetStreamApi): Promise<Omit<DelayedState, 'delayed'>> {
  const later = await findScheduleStream(api);
  if (later === undefined) return { count: 0 };
  const { config, state, cluster } = later;
  const count = await countSchedules(api, later);
  const delayedStream = {
    name: config.name,
    maxAgeMs: (config.max_age ?? 0) / nsPerMs,
    replicas: cluster?.name === undefined ? undefined : config.num_replicas,
    isInMemory: config.storage === 'memory',
    count,
    oldestMs: getServerTimeMs(later) - Date.parse(state.first_ts ?? ''),
  };
  return { count, delayedStream };
}

export interface StoreState {
  /** `undefined` if the store has no outbox. */
  readonly outboxes: readonly OutboxSnapshot[] | undefined;
  readonly overdueSchedules: NonNullable<Snapshot['overdueSchedules']>;
  readonly parked: NonNullable<Snapshot['parked']>;
  readonly parkedCount: number | undefined;
}

/** The default of the option `version.gapWarnMs`. */
const longParkedMs = 60_000;
const maxParkedEntities = 1_000;

export async function readStore(store: Store, failures: Failures): Promise<StoreState> {
  const now = Date.now();
  const outboxes = await store.read(async ({ outbox }) => {
    if (!(await outbox.exists())) return undefined;
    const found: OutboxSnapshot[] = [];
    // A role may be allowed to read only the events.
    const relays = await outbox.relays().catch(() => undefined);
    for (const [service, stats] of await outbox.stats(now)) {
      const [first] = stats.refused > 0 ? await outbox.list({ service }, now, 1) : [];
      found.push({
        service,
        ...stats,
        error: first?.error,
        relay: relays === undefined ? 'unreadable' : relays.get(service),
      });
    }
    return found;
  });
  const overdueSchedules =
    outboxes === undefined
      ? []
      : await store.read(async ({ schedules }) => schedules?.findOverdue(now - maxOutboxAgeMs) ?? []);
  // A database may have only an outbox, or a role that may read nothing else.
  const [parkedCount, entities = []] =
    (await failures.attempt('parked', store.name, () =>
      store
        .read((admin) => admin.countParked())
        .then(async (count) => [count, await store.listParked({}, maxParkedEntities)] as const)
        .catch((error: unknown) => {
          if (error instanceof AdminError && error.code === 'STAN_NOT_FOUND') return undefined;
          throw error;
        }),
    )) ?? [];
  const parked = entities.map((entity) => ({ ...entity, ageMs: now - entity.sinceMs }));
  return { outboxes, overdueSchedules, parkedCount, parked: parked.filter(({ ageMs }) => ageMs >= longParkedMs) };
}
