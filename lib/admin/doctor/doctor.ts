import { setTimeout as sleep } from 'node:timers/promises';
import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import { errorText } from '../../core/errors/describe.js';
import { omitRetriedGaps } from '../../core/exactly-once/retried-versions.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { formatAge } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { DeadLetterQueueOverview, Overview, OverviewQuery } from '../api/overview.js';
import type { DeadLetterIndexes, IndexEntry } from '../dead-letters/dead-letter-index.js';
import { findDeadLetterChannels } from '../dead-letters/find-dead-letter-channels.js';
import * as is from '../shared/arguments.js';
import { readConcurrency } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import { Failures } from '../shared/failures.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import { CrashLoopMonitor } from './crash-loops.js';
import { EventTimes } from './event-times.js';
import type { ReadEventTime } from './event-times.js';
import { maskSnapshot } from './mask-snapshot.js';
import { readRetryCounts } from './reported-events.js';
import { GrowthMonitor } from './growth.js';
import { PauseReader } from './pause-reader.js';
import { ProgressMonitor } from './progress.js';
import { Reusable } from './reusable.js';
import { examine } from './rules.js';
import type { Snapshot, StorageState } from './snapshot.js';
import { StorageMonitor } from './storage.js';
import { correctOffline, describeSubscriptions } from './subscriptions.js';
import { readBroker, readDelayed, readInstances, readSchedulesOfOffline, readStore } from './take-snapshot.js';
import type { DelayedState, InstanceState, StoreState } from './take-snapshot.js';

/** Reads all sources, each on its own, and applies the rules. */
export class Doctor {
  private readonly progress = new ProgressMonitor();
  private readonly growth = new GrowthMonitor();
  private readonly storage: StorageMonitor;
  private readonly storageState = new Reusable<StorageState>();
  private readonly scheduleState = new Reusable<Snapshot['schedules']>();
  private readonly instanceState = new Reusable<InstanceState>();
  private readonly delayedState = new Reusable<DelayedState>();
  private readonly storeState = new Reusable<{ readonly states: StoreState[]; readonly failures: Failures }>();
  private readonly gapState = new Reusable<StoreState['parked']>();
  private readonly crashLoops: CrashLoopMonitor;
  private readonly eventTimes: EventTimes;
  private readonly pauses: PauseReader;

  constructor(
    private readonly context: AdminContext,
    private readonly indexes: DeadLetterIndexes,
  ) {
    this.eventTimes = new EventTimes(context.session);
    this.pauses = new PauseReader(context.session);
    this.crashLoops = new CrashLoopMonitor(context.session);
    this.storage = new StorageMonitor(context.session, context.monitoringUrls);
  }

  async overview(query: OverviewQuery): Promise<Overview> {
    const [flags, ms] = [is.listOf(is.text), is.wholeNumber(0)];
    is.assertArguments('overview', query, { reuseMs: ms, observeMs: ms, commandFlags: flags, databaseFlags: flags });
    const endMs = Date.now() + (query.observeMs ?? 0);
    const getLeftMs = (): number => Math.min(endMs, this.crashLoops.undecidedUntilMs) - Date.now();
    let overview = await this.read(query);
    if (getLeftMs() > 0)
      this.context.session.log(
        `no instance holds a redelivered event; watching up to ${formatAge(getLeftMs())} for a crash`,
      );
    while (getLeftMs() > 0) {
      await sleep(Math.min(observeIntervalMs, getLeftMs()));
      overview = await this.read({ ...query, reuseMs: 0 });
    }
    return overview;
  }

  private async read(query: OverviewQuery): Promise<Overview> {
    const { reuseMs = 0, withOldest = true, commandFlags: typedFlags, databaseFlags } = query;
    const { session, stores } = this.context;
    const failures = new Failures();
    const readTime = this.eventTimes.createReader(reuseMs);
    const [{ queues, delayedCount, isConnected, ...broker }, { states, failures: ofStores }] = await Promise.all([
      this.readBrokerSide(reuseMs, failures, readTime),
      this.storeState.get(reuseMs, async () => {
        const own = new Failures();
        return { states: await own.readStores(stores, (store) => readStore(store, own)), failures: own };
      }),
    ]);
    const outboxes = states.flatMap((state) => state.outboxes ?? []);
    const parked = states.flatMap((state) => state.parked);
    const read: Snapshot = {
      ...broker,
      typedFlags,
      databaseFlags,
      outboxes,
      overdueSchedules: states.flatMap((state) => state.overdueSchedules),
      unavailable: failures.list.filter(({ source }) => source === 'stream').map(({ name }) => name),
      deadLetters: new Map(queues.map(({ queue, open }) => [queue, open])),
      parked: isConnected ? await this.omitRetried(parked, reuseMs) : parked,
    };
    const [unclaimed, retries] = await Promise.all([
      this.crashLoops.findUnclaimed(read),
      isConnected ? readRetryCounts(session, read) : undefined,
    ]);
    const snapshot = await maskSnapshot(this.context, { ...read, ...retries, unclaimed });
    const isComplete = states.length === stores.length;
    const hasOutbox = isComplete && states.some((state) => state.outboxes !== undefined);
    const hasParked = isComplete && states.length > 0 && states.every(({ parkedCount }) => parkedCount !== undefined);
    const hasDelayed = isComplete && (session.isJetStream ? delayedCount !== undefined : hasOutbox);
    return {
      at: new Date().toISOString(),
      findings: examine(snapshot),
      subscriptions: await describeSubscriptions(snapshot, isConnected && withOldest ? readTime : undefined),
      deadLetters: queues,
      waiting: {
        ...(hasOutbox && { outbox: sum(outboxes.map(({ waiting, refused }) => waiting + refused)) }),
        ...(hasParked && { parked: sum(states.map(({ parkedCount = 0 }) => parkedCount)) }),
        ...(hasDelayed && { delayed: (delayedCount ?? 0) + sum(outboxes.map(({ later }) => later)) }),
      },
      unavailable: [...failures.list, ...ofStores.list],
    };
  }

  private async omitRetried(parked: StoreState['parked'], reuseMs: number): Promise<StoreState['parked']> {
    const gaps = parked.filter(({ version, expected }) => version > expected);
    const getStream = async (service: string) =>
      (await this.context.session.connect()).driver.getWaitingStream?.(service);
    const missing = await this.gapState.get(reuseMs, () => omitRetriedGaps(gaps, getStream, Date.now()));
    return [...missing, ...parked.filter(({ version, expected }) => version <= expected)];
  }

  private async readBrokerSide(reuseMs: number, failures: Failures, readTime: ReadEventTime): Promise<BrokerSide> {
    const { session, limits } = this.context;
    const deadline = new Deadline(limits.timeMs);
    const ofBroker = <T>(work: () => Promise<T>): Promise<T | undefined> =>
      failures.attempt('broker', 'the broker', work);
    const { server, channels = [], isServing = false } = (await ofBroker(() => readBroker(session, failures))) ?? {};
    if (reuseMs > 0 && isServing && failures.list.length === 0) this.context.channelList.remember(channels);
    if (server !== undefined && !isServing)
      failures.add({
        source: 'dead-letters',
        name: 'dead letters',
        message: 'dead letters are not counted, because the monitored server is not the leader or the active server',
      });
    const isNeeded = isServing && (session.isJetStream || channels.length > 0);
    if (!isNeeded || (await ofBroker(() => session.connect())) === undefined)
      return { server, channels, pauses: new Map(), queues: [], isConnected: false };
    const replies = this.instanceState.get(reuseMs, () => readInstances(this.context, channels));
    // `readServices()` reports a failure.
    const instances = replies.then((state) => state.instances).catch(() => undefined);
    const readServices = async (): Promise<InstanceState & Pick<Snapshot, 'directory' | 'pauses' | 'stuck'>> => {
      const state = await replies;
      const reporting = new Set(state.instances?.flatMap(({ services }) => services));
      const silent = channels
        .flatMap(({ subscriptions }) => subscriptions)
        .filter((one) => !isInternal(one) && !reporting.has(getServiceName(one)));
      const directory = await this.context.directory.read({ channels, instances: state.instances ?? [] });
      const source = await session.channels();
      const [pauses, stuck] = await Promise.all([
        this.pauses.read(channels, state.instances ?? [], directory),
        this.progress.findStuck(source, silent),
      ]);
      return { ...state, directory, pauses, stuck };
    };
    const [services, queues, { count: delayedCount, ...delayed } = {}, schedules, growing, storage] = await Promise.all(
      [
        ofBroker(readServices),
        inParallel(findDeadLetterChannels(channels), readConcurrency, (channel) =>
          failures.attempt('dead-letters', channel.subject, () => this.readQueue(channel, channels, deadline)),
        ),
        failures.attempt('delayed', 'delayed events', () => this.delayedState.get(reuseMs, () => readDelayed(session))),
        ofBroker(() => this.scheduleState.get(reuseMs, () => readSchedulesOfOffline(session, channels))),
        ofBroker(async () => this.growth.findGrowing(await session.channels(), channels, readTime, instances)),
        this.storageState
          .get(reuseMs, () => this.storage.check(channels))
          .catch((error: unknown) => ({ full: [], unchecked: `the storage: ${errorText(error)}` })),
      ],
    );
    return {
      server,
      pauses: new Map(),
      ...delayed,
      delayedCount,
      schedules,
      growing,
      storage,
      isConnected: true,
      ...services,
      channels: channels.map((channel) => ({
        ...channel,
        subscriptions: channel.subscriptions.map((one) => correctOffline(one, services?.instances)),
      })),
      queues: queues.filter((queue) => queue !== undefined),
    };
  }

  private async readQueue(
    channel: ChannelInfo,
    channels: readonly ChannelInfo[],
    deadline: Deadline,
  ): Promise<DeadLetterQueueOverview | undefined> {
    const { subject: queue, events } = channel;
    if (events === 0) return undefined;
    const index = this.indexes.get(queue);
    const isIndexed = await deadline.waitFor(index.refresh((await this.context.session.connect()).driver, channel));
    const open = index.entries.filter(({ done }) => done === undefined);
    const services = [...new Set(open.map(({ service }) => service))]
      .filter((name) => name !== undefined)
      .slice(0, maxServices);
    return {
      service: findOwner(queue, channels),
      queue,
      open: index.openCount,
      bySubject: countBySubject(open),
      byService: Object.fromEntries(
        services.map((name) => {
          const own = open.filter(({ service }) => service === name);
          return [name, { open: own.length, bySubject: countBySubject(own) }];
        }),
      ),
      partial: !isIndexed || index.isFull,
    };
  }
}

interface BrokerSide extends Omit<Snapshot, 'unavailable' | 'deadLetters'> {
  readonly queues: DeadLetterQueueOverview[];
  readonly delayedCount?: number | undefined;
  readonly isConnected: boolean;
}

const observeIntervalMs = 1_000;
const maxSubjects = 200;
const maxServices = 50;

function countBySubject(entries: readonly IndexEntry[]): Record<string, number> {
  const counts = new Map<string, number>();
  for (const { subject } of entries)
    if (subject !== undefined && (counts.size < maxSubjects || counts.has(subject)))
      counts.set(subject, (counts.get(subject) ?? 0) + 1);
  return Object.fromEntries(counts);
}

/** The service that a queue is named after, or else the first that reads its replays. */
function findOwner(queue: string, channels: readonly ChannelInfo[]): string {
  const suffix = getDeadLetterSubject('');
  if (queue.endsWith(suffix)) return queue.slice(0, -suffix.length);
  const replays = channels.find(({ subject }) => subject === replaySubject(queue));
  return replays?.subscriptions.map(getServiceName).sort()[0] ?? '';
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}
