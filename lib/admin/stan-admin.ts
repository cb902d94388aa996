import { parseMonitoringUrls } from '../core/environment/environment.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { maxTimerMs } from '../core/options/bounds.js';
import { uniqueClientId } from '../core/options/connection.js';
import { assertKnownNames } from '../core/options/read-options.js';
import { resolveConnectionPart } from '../core/options/resolve-server.js';
import { isObject } from '../core/options/rules.js';
import { hideInternals } from '../core/util/hide-internals.js';
import { stanOptionNames } from '../drivers/stan/stan-option-names.js';
import { StanMonitoring } from '../stan-monitoring/index.js';
import { isHttpUrls } from '../stan-monitoring/monitoring-options.js';
import { Running } from './activity/running.js';
import { ThroughputMonitor } from './activity/throughput.js';
import type { StanAdminRunning, Throughput, ThroughputQuery } from './api/activity.js';
import type { ActionResult } from './api/common.js';
import type { StanAdminDeadLetters } from './api/dead-letters.js';
import type { EventPage, EventQuery, EventSearchQuery, EventSearchResult } from './api/events.js';
import type { ForgetRequest, ForgetResult } from './api/forget.js';
import type { StanAdminOptions } from './api/options.js';
import type {
  Overview,
  OverviewQuery,
  PausedQuery,
  PausedResult,
  PauseRequest,
  ResumeRequest,
} from './api/overview.js';
import type { RedeliveryList, RedeliveryQuery, StanAdminRetries } from './api/retries.js';
import type { StanAdminSchedules } from './api/schedules.js';
import type { StanAdminDelayed, StanAdminOutbox, StanAdminParked } from './api/waiting.js';
import { DeadLetterIndexes } from './dead-letters/dead-letter-index.js';
import { DeadLetters } from './dead-letters/dead-letters.js';
import { Doctor } from './doctor/doctor.js';
import { findEvents } from './events/find-events.js';
import { searchSubjects } from './events/search-subjects.js';
import { forget } from './forget/forget.js';
import { pause, resume } from './pauses/change-pause.js';
import { listPauses } from './pauses/list-pauses.js';
import { Schedules } from './schedules.js';
import { DirectoryReader } from './shared/directory-reader.js';
import * as is from './shared/arguments.js';
import { ChannelList } from './shared/channel-list.js';
import type { AdminContext } from './shared/context.js';
import { EventView } from './shared/event-view.js';
import { Instances } from './shared/instances.js';
import { toolPrefix } from './shared/internal-subscriptions.js';
import { MaskReader } from './shared/mask-reader.js';
import { Session } from './shared/session.js';
import { Store } from './shared/store.js';
import { traceUrlRule } from './shared/trace-url.js';
import { Delayed } from './waiting/delayed.js';
import { Outbox } from './waiting/outbox.js';
import { Parked } from './waiting/parked.js';
import { listRedeliveries } from './doctor/redeliveries.js';
import { Retries } from './waiting/retries.js';

/**
 * Inspects and operates a running system. It connects on first use, and again after an outage. Methods reject with
 * `InvalidOptionError` for a bad argument, with `AdminError`, or with the `StanError` of a failed connection.
 * @publicApi
 */
export class StanAdmin {
  static {
    hideInternals(this.prototype, ({ context }) => context.session.describe());
  }

  readonly driver: 'stan' | 'jetstream';
  readonly deadLetters: StanAdminDeadLetters;
  readonly outbox: StanAdminOutbox;
  readonly parked: StanAdminParked;
  readonly retries: StanAdminRetries;
  readonly delayed: StanAdminDelayed;
  readonly schedules: StanAdminSchedules;
  readonly running: StanAdminRunning;
  private readonly context: AdminContext;
  private readonly indexes: DeadLetterIndexes;
  private readonly doctor: Doctor;
  private readonly rates: ThroughputMonitor;

  /** @throws InvalidOptionError (STAN_INVALID_OPTION) */
  constructor(options: StanAdminOptions = {}) {
    const context = (this.context = createContext(options));
    this.driver = context.session.isJetStream ? 'jetstream' : 'stan';
    this.indexes = new DeadLetterIndexes(context.limits.indexedEntries);
    this.doctor = new Doctor(context, this.indexes);
    this.deadLetters = new DeadLetters(context, this.indexes);
    this.outbox = new Outbox(context);
    this.parked = new Parked(context);
    this.retries = new Retries(context);
    this.delayed = new Delayed(context);
    this.schedules = new Schedules(context, this.indexes);
    this.running = new Running(context);
    this.rates = new ThroughputMonitor(context.instances);
    for (const part of [
      this.deadLetters,
      this.outbox,
      this.parked,
      this.retries,
      this.delayed,
      this.schedules,
      this.running,
    ])
      hideInternals(part);
  }

  /** The findings of `doctor`, all subscriptions, and counts. A source that is down is listed in `unavailable`. */
  overview(query: OverviewQuery = {}): Promise<Overview> {
    return this.doctor.overview(query);
  }

  /** Events and failures per second. Each call takes a second or two, and adds to the history. */
  throughput(query: ThroughputQuery = {}): Promise<Throughput> {
    return this.rates.read(query);
  }

  /** Finds events in every source, with their state at each service. */
  events(query: EventQuery): Promise<EventPage> {
    return findEvents(this.context, this.indexes, query);
  }

  /** Like `events()`, on several subjects or all of them. It reads the newest events of each, for 30 s at most. */
  search(query: EventSearchQuery): Promise<EventSearchResult> {
    return searchSubjects(this.context, this.indexes, query);
  }

  /** The failed events that are not in `retries.list()`, as far as the running instances know them. Takes a second. */
  redeliveries(query: RedeliveryQuery = {}): Promise<RedeliveryList> {
    return listRedeliveries(this.context, query);
  }

  /** Stops all instances of a service, or one of its groups, from handling a subject. Running handlers finish. */
  pause(request: PauseRequest): Promise<ActionResult> {
    return pause(this.context, request);
  }

  /** Ends a pause, so that the service handles the events that have waited on the broker. */
  resume(request: ResumeRequest): Promise<ActionResult> {
    return resume(this.context, request);
  }

  /** Lists the current pauses, of one service or of all. */
  paused(query: PausedQuery = {}): Promise<PausedResult> {
    return listPauses(this.context, query);
  }

  /** Removes the durables of a stopped service, to retire it or to rebuild its read model. */
  forget(request: ForgetRequest): Promise<ForgetResult> {
    return forget(this.context, request);
  }

  /**
   * Closes the connection to the broker. The stores stay open. A running action on retries or dead letters first finishes
   * the events that it has begun, and rejects if others are left.
   */
  close(): Promise<void> {
    return this.context.session.close();
  }
}

const owner = 'StanAdmin';
const limit: is.Rule = {
  expected: 'a whole number from 1',
  accepts: (value) => value === Infinity || is.wholeNumber(1, maxTimerMs).accepts(value),
};
const limitRules = {
  timeMs: limit,
  actionEntries: limit,
  searchedEvents: limit,
  indexedEntries: limit,
  payloadBytes: limit,
};
const optionRules = {
  monitoring: {
    expected: 'an http:// or https:// URL, or several',
    accepts: (value: unknown) => isHttpUrls(toUrls(value)),
  },
  stores: is.listOf({ expected: 'an event store', accepts: isObject }),
  timeoutMs: is.wholeNumber(1, maxTimerMs),
  limits: { expected: 'an object', accepts: isObject },
  redact: { expected: 'an object', accepts: isObject },
  traceUrl: traceUrlRule,
  log: is.callback,
  mayCreateChannels: is.flag,
};

/** A string may be anything that NATS_MONITORING_URL accepts. */
function toUrls<Other>(value: string | Other): string[] | Other {
  return typeof value === 'string' ? parseMonitoringUrls(value) : value;
}

function createContext(options: StanAdminOptions): AdminContext {
  const settings = is.readSettings(options, optionRules);
  const { monitoring, stores = [], timeoutMs = 10_000, limits: givenLimits = {}, redact } = settings;
  const { servers, driver, clientId, connection } = options;
  assertKnownNames(['servers', 'driver', 'clusterId', 'clientId', 'connection', ...Object.keys(optionRules)], options, {
    owner,
  });
  assertKnownNames(Object.keys(limitRules), givenLimits, { owner, path: 'limits' });
  const limits = is.readSettings(givenLimits, limitRules);
  if (redact !== undefined)
    is.assertArguments('', redact, { payload: is.required(is.callback), headers: is.required(is.callback) });
  const { timeMs = Infinity, actionEntries = Infinity, searchedEvents = Infinity } = limits;
  const { indexedEntries = 500_000, payloadBytes = Infinity } = limits;
  const address = {
    servers,
    driver,
    connection,
    clusterId: (options.clusterId as unknown) ?? 'test-cluster',
    clientId: clientId ?? uniqueClientId(`${toolPrefix}admin`),
    reconnect: { firstConnectTimeoutMs: timeoutMs, giveUpAfterMs: timeoutMs },
  };
  const session = new Session({
    options: resolveConnectionPart(address, stanOptionNames, { owner }),
    monitoring: monitoring === undefined ? undefined : new StanMonitoring({ url: toUrls(monitoring), timeoutMs }),
    log: options.log ?? (() => undefined),
  });
  const [instances, channelList] = [new Instances(session), new ChannelList(session)];
  const view = new EventView(redact, payloadBytes, settings.traceUrl);
  return {
    session,
    monitoringUrls: toUrls(monitoring ?? []),
    instances,
    channelList,
    directory: new DirectoryReader(session, channelList, instances),
    stores: stores.map((store) => {
      if (store.openAdmin !== undefined) return new Store(store.openAdmin(timeoutMs), timeoutMs);
      throw new InvalidOptionError('stores', 'event stores that implement openAdmin()', store, { owner });
    }),
    view,
    masks: new MaskReader(session, view),
    limits: { timeMs, actionEntries, searchedEvents, indexedEntries, payloadBytes },
    hasOwnClientId: clientId !== undefined,
    lockMutexes: new Map(),
    mayCreateChannels: settings.mayCreateChannels ?? false,
  };
}
