import type { Driver } from '../core/driver/driver.js';
import { MonitoringNotSetError } from '../core/errors/stores-and-tools.js';
import { StanConnectionOptions, uniqueClientId } from '../core/options/connection.js';
import { getDefaults, readKnownOptions, assertKnownOptions } from '../core/options/read-options.js';
import { resolveConnectionOptions } from '../core/options/resolve-server.js';
import { Expect, ExpectWholeNumber, isObject, getOptionNames } from '../core/options/rules.js';
import { findListedChannel, findSubscription } from '../core/reports/channel-info.js';
import type {
  ChannelInfo,
  ChannelSource,
  LagOf,
  SubscriptionDetails,
  SubscriptionLag,
} from '../core/reports/channel-info.js';
import type { Retention } from '../core/reports/lost-events.js';
import { systemClock } from '../core/util/clock.js';
import { hideInternals } from '../core/util/hide-internals.js';
import { driverFor } from '../drivers/choose-driver.js';
import { MonitoredChannels } from './monitored-channels.js';
import { isHttpUrls } from './monitoring-options.js';
import { StanMonitoring } from './stan-monitoring.js';

/**
 * Where lag is read from, and how long it is cached. With `driver: jetstream()`, the connection options of a client
 * (`servers`, `connection` …) are accepted too.
 * @publicApi
 */
export class StanLagOptions {
  /**
   * The monitoring ports of the STAN servers: a `StanMonitoring`, or what its option `url` takes.
   * Limits: a `StanMonitoring`, or http:// or https:// URLs.
   */
  @Expect(
    'a StanMonitoring, or http:// or https:// URLs',
    (value) => value instanceof StanMonitoring || isHttpUrls(value),
  )
  readonly monitoring?: StanMonitoring | string | readonly string[] = new StanMonitoring();
  /**
   * A running `ServerStan` on JetStream, whose connection is used.
   * @defaultValue undefined
   */
  @Expect('a ServerStan', (value) => isObject(value) && 'channelSource' in value)
  readonly server?: LagServer | undefined = undefined;
  /**
   * How long a response is cached: calls for the same subject within this time share one request.
   * Unit: milliseconds, 0 to 2147483647; with 0, only concurrent calls share a request.
   * @defaultValue 2000
   */
  @ExpectWholeNumber({ min: 0 })
  readonly cacheMs?: number = 2_000;
}

/**
 * A server that can read the lag from its own broker: a `ServerStan` on JetStream.
 * @publicApi
 */
export interface LagServer {
  /** @internal */
  channelSource(): unknown;
}

interface ChannelResult {
  readonly channel: ChannelInfo | undefined;
  /** Subscriptions whose state is unknown because their servers are down. */
  readonly unavailable: readonly string[];
}

interface CacheEntry {
  readonly at: number;
  readonly result: Promise<ChannelResult>;
  isSettled: boolean;
}

/**
 * Reads consumer lag from the server. It includes events that were delivered but not acked, and excludes events that
 * the channel's limits have dropped. Uses the monitoring port on STAN, and the JetStream API with `driver:
 * jetstream()`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor
 * @publicApi
 */
export class StanLag {
  static {
    hideInternals(this.prototype, ({ cacheMs }) => ({ cacheMs }));
  }

  private readonly source: () => Promise<ChannelSource>;
  private readonly cacheMs: number;
  private readonly cache = new Map<string, CacheEntry>();
  private driver: Driver | undefined;

  constructor(options: StanLagOptions & Partial<StanConnectionOptions> = {}) {
    assertKnownOptions([StanLagOptions, StanConnectionOptions], options, { owner: 'StanLag' });
    const given = readKnownOptions(StanLagOptions, options, { owner: 'StanLag' });
    const { monitoring: port, server, cacheMs } = { ...getDefaults(StanLagOptions), ...given };
    const monitoring = port instanceof StanMonitoring ? port : new StanMonitoring({ url: port });
    this.cacheMs = cacheMs;
    if (options.driver !== undefined) this.source = this.connecting(options);
    else if (server !== undefined) this.source = () => Promise.resolve(getChannelSource(server, monitoring));
    else {
      const channels = new MonitoredChannels(monitoring);
      this.source = () => Promise.resolve(channels);
    }
  }

  /**
   * The lag of one subscription, or `undefined` if it does not exist. If several clients have a durable of this name
   * and no client id is given, returns the largest lag.
   * @throws MonitoringError (STAN_MONITORING_FAILED)
   */
  async of(subject: string, who: LagOf): Promise<SubscriptionLag | undefined> {
    const { channel, unavailable } = await this.channel(subject);
    const found = channel === undefined ? undefined : findSubscription(channel, who);
    // The subscription may be one of the unavailable ones, in which case this rejects.
    if (found === undefined && unavailable.length > 0) await findListedChannel(await this.source(), subject);
    return found === undefined ? undefined : toLag(found);
  }

  /**
   * The lag of every subscription of every channel, fetched page by page and not cached.
   * @throws MonitoringError (STAN_MONITORING_FAILED), after the last result if the servers of some subscriptions are
   * down
   */
  async *all(): AsyncGenerator<SubscriptionLag, void, undefined> {
    const source = await this.source();
    for await (const { subscriptions } of source.channels()) yield* subscriptions.map(toLag);
  }

  /** Not cached, since it is compared with the events that have arrived. @internal */
  async readRetention(subject: string, who: LagOf): Promise<Retention | undefined> {
    const { channel } = await this.fetchChannel(subject);
    const found = channel === undefined ? undefined : findSubscription(channel, who);
    if (channel === undefined || found === undefined) return undefined;
    const { lastSent, unacked, readers } = found;
    const members = readers.filter(({ isOffline }) => !isOffline).map(({ clientId }) => clientId);
    const ackFloor = unacked === 0 ? lastSent : 0;
    return { firstSequence: channel.firstSequence, ackFloor, lastSent, members };
  }

  /** Closes its JetStream connection, if it has opened one. */
  async close(): Promise<void> {
    await this.driver?.close();
  }

  /** Connects on first use. */
  private connecting(options: Partial<StanConnectionOptions>): () => Promise<ChannelSource> {
    const given = Object.fromEntries(
      getOptionNames(StanConnectionOptions).map((name) => [name, options[name as never]]),
    );
    const connection = resolveConnectionOptions(
      { ...given, clientId: options.clientId ?? uniqueClientId('nestjs-stan-lag') },
      { passedOn: [], setByDriver: [], otherNames: {} },
    );
    return async () => {
      this.driver ??= driverFor(connection);
      await this.driver.connect();
      return this.driver.channels as ChannelSource;
    };
  }

  private channel(subject: string): Promise<ChannelResult> {
    const known = this.cache.get(subject);
    if (known !== undefined && !this.isExpired(known)) return known.result;
    this.evictExpired();
    const result = this.fetchChannel(subject);
    const entry: CacheEntry = { at: systemClock.nowMs(), result, isSettled: false };
    this.cache.set(subject, entry);
    result.then(
      () => (entry.isSettled = true),
      // Failures are not cached.
      () => this.cache.get(subject) === entry && this.cache.delete(subject),
    );
    return result;
  }

  private async fetchChannel(subject: string): Promise<ChannelResult> {
    const unavailable: string[] = [];
    const channel = await findListedChannel(await this.source(), subject, (what) => unavailable.push(what));
    return { channel, unavailable };
  }

  private isExpired({ at, isSettled }: CacheEntry): boolean {
    return isSettled && systemClock.nowMs() - at >= this.cacheMs;
  }

  private evictExpired(): void {
    for (const [subject, entry] of this.cache) if (this.isExpired(entry)) this.cache.delete(subject);
  }
}

function getChannelSource(server: LagServer, monitoring: StanMonitoring): ChannelSource {
  // STAN exposes its channels only on the monitoring port.
  return (server.channelSource() as ChannelSource | undefined) ?? new MonitoredChannels(monitoring);
}

/** Drops the fields that only the CLI uses. */
function toLag(info: SubscriptionDetails): SubscriptionLag {
  const { subject, queueGroup, durableName, clientId, members, isOffline, behind, unacked, total, lost, lastSent } =
    info;
  return {
    subject,
    ...(queueGroup !== undefined && { queueGroup }),
    ...(durableName !== undefined && { durableName }),
    ...(clientId !== undefined && { clientId }),
    members,
    isOffline,
    behind,
    unacked,
    total,
    lost,
    lastSent,
  };
}

/** Stands in if the STAN monitoring port is not configured: each call fails and names the option to set. */
export class MissingLag extends StanLag {
  constructor() {
    super({ server: { channelSource: () => unknownChannels } });
  }
}

const unknownChannels: ChannelSource = {
  channel: () => Promise.reject(new MonitoringNotSetError()),
  channels: () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new MonitoringNotSetError()) }) }),
};
