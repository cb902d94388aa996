import type { Driver } from '../../core/driver/driver.js';
import { AdminError } from '../../core/errors/admin.js';
import { DuplicateClientIdError, StanClosedError } from '../../core/errors/connection.js';
import { describeConnection } from '../../core/errors/redact.js';
import { MonitoringNotSetError } from '../../core/errors/stores-and-tools.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import { resolvePublishOptions } from '../../core/options/resolve-server.js';
import { PublishLedger } from '../../core/publishing/publish-ledger.js';
import type { PublishOutcome } from '../../core/publishing/publish-queue.js';
import type { ChannelInfo, ChannelSource } from '../../core/reports/channel-info.js';
import { driverFor } from '../../drivers/choose-driver.js';
import type { JetStreamApi } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { JetStreamDriver } from '../../drivers/jetstream/jetstream-driver.js';
import { MonitoredChannels } from '../../stan-monitoring/index.js';
import type { OnStandby, StanMonitoring } from '../../stan-monitoring/index.js';

export interface BrokerConnection {
  readonly driver: Driver;
  /** Resolves once the server has stored the bytes; rejects with a StanError. */
  publish(subject: string, data: Buffer, headerText?: string): Promise<void>;
}

export interface SessionSetup {
  readonly options: ResolvedConnectionOptions;
  /** STAN only. */
  readonly monitoring: StanMonitoring | undefined;
  readonly log: (message: string) => void;
  /** Gives up after one failed attempt to connect, for a caller that can do without the connection. */
  readonly isOptional?: boolean;
}

/** A connection that opens on first use. If its driver gives up, the next use opens another. */
export class Session {
  private current: { readonly driver: Driver; readonly ready: Promise<BrokerConnection> } | undefined;
  private isClosed = false;
  private readonly unfinished = new Set<Promise<unknown>>();

  constructor(private readonly setup: SessionSetup) {}

  get isJetStream(): boolean {
    return this.setup.options.driver !== undefined;
  }

  /** Its options without their secrets. */
  describe(): object {
    return describeConnection(this.setup.options);
  }

  /** The STAN cluster id; empty for JetStream. */
  get cluster(): string {
    return this.isJetStream ? '' : this.setup.options.clusterId;
  }

  get monitoring(): StanMonitoring | undefined {
    return this.isJetStream ? undefined : this.setup.monitoring;
  }

  /** False on STAN without its monitoring port. */
  get hasChannels(): boolean {
    return this.isJetStream || this.monitoring !== undefined;
  }

  log(message: string): void {
    this.setup.log(message);
  }

  connect(): Promise<BrokerConnection> {
    if (this.isClosed) return Promise.reject(new StanClosedError('connect'));
    if (this.current === undefined) {
      const driver = driverFor(this.setup.options);
      this.current = { driver, ready: this.open(driver) };
    }
    return this.current.ready;
  }

  /**
   * @param onStandby - for a plain listing. By default, queries to a STAN standby reject with an `AdminError`.
   * @throws MonitoringNotSetError unless {@link hasChannels}
   */
  async channels(onStandby: OnStandby = rejectStandby): Promise<ChannelSource> {
    if (this.isJetStream) return (await this.connect()).driver.channels as ChannelSource;
    if (this.monitoring === undefined) throw new MonitoringNotSetError({ isOption: true });
    return new MonitoredChannels(this.monitoring, onStandby);
  }

  /** `undefined` on STAN. */
  async jetStreamApi(): Promise<JetStreamApi | undefined> {
    if (!this.isJetStream) return undefined;
    const { api } = (await this.connect()).driver as JetStreamDriver;
    return api.withTimeout(this.setup.options.reconnect.firstConnectTimeoutMs);
  }

  /** Runs `work` in another session under this client id, which STAN gives to one client at a time. */
  async withClientId<T>(clientId: string, work: (connection: BrokerConnection) => Promise<T>): Promise<T> {
    if (this.isClosed) throw new StanClosedError('connect');
    if (clientId === this.setup.options.clientId) return work(await this.connect());
    const other = new Session({ ...this.setup, options: { ...this.setup.options, clientId } });
    try {
      return await work(await other.connect());
    } finally {
      await other.close();
    }
  }

  /**
   * Runs a change of several requests, each with a time limit, that `close()` must not cut in two.
   * @throws StanClosedError if the session is already closing
   */
  async finishBeforeClose<T>(change: () => Promise<T>): Promise<T> {
    if (this.isClosed) throw new StanClosedError('continue');
    const result = change();
    this.unfinished.add(result);
    return result.finally(() => this.unfinished.delete(result));
  }

  async close(): Promise<void> {
    this.isClosed = true;
    if (this.unfinished.size > 0) await Promise.allSettled(this.unfinished);
    await this.current?.driver.close();
  }

  private async open(driver: Driver): Promise<BrokerConnection> {
    const discard = (): void => {
      if (this.current?.driver === driver) this.current = undefined;
      void driver.close();
    };
    logConnection(driver, this.setup);
    driver.on(({ type }) => {
      // Deferred, so that pending publishes fail with the reason instead of as closed.
      if (type === 'gaveUp' || (type === 'connectAttemptFailed' && this.setup.isOptional === true))
        setImmediate(discard);
    });
    await driver.connect().catch((error: unknown) => {
      discard();
      throw error;
    });
    const ledger = new PublishLedger({ driver, options: resolvePublishOptions(), isRepeated: true });
    const publish = (subject: string, data: Buffer, headerText?: string): Promise<void> =>
      new Promise((resolve, reject) => {
        const settle: PublishOutcome['settle'] = (error) => (error === undefined ? resolve() : reject(error));
        ledger.publish(subject, data, { settle }, headerText);
      });
    return { driver, publish };
  }
}

function rejectStandby(message: string): never {
  throw new AdminError('STAN_UNAVAILABLE', message);
}

function logConnection(driver: Driver, { options: { reconnect }, log }: SessionSetup): void {
  let wasOpen = false;
  let last = '';
  driver.on((event) => {
    if (event.type === 'transportLost') {
      wasOpen = true;
      log('the connection to the server is lost; connecting again');
    }
    if (event.type === 'transportRestored' || event.type === 'sessionRestored') log('connected again');
    if (event.type !== 'connectAttemptFailed') return;
    const { error } = event;
    // If the driver gives up, its final error gives the reason.
    const why =
      wasOpen && reconnect.giveUpAfterMs === undefined
        ? error.message
        : `not connected to the server; retrying for up to ${reconnect.firstConnectTimeoutMs} ms`;
    // This error advises another client id, but the id of a lock is fixed.
    const text = error instanceof DuplicateClientIdError ? 'another command is running; waiting for it to finish' : why;
    if (text !== last) log(text);
    last = text;
  });
}

/** Lists all channels, sorted by name. `onUnavailable` is called for those whose servers are down. */
export async function readChannels(
  source: ChannelSource,
  onUnavailable: (what: string) => void,
): Promise<ChannelInfo[]> {
  const found = await Array.fromAsync(source.channels(onUnavailable));
  return found.sort((one, other) => (one.subject < other.subject ? -1 : 1));
}

/** @throws AdminError (STAN_NOT_FOUND) if the channel does not exist */
export async function requireChannel(
  channels: ChannelSource,
  subject: string,
  onUnavailable?: (what: string) => void,
): Promise<ChannelInfo> {
  const channel = await channels.channel(subject, onUnavailable);
  if (channel !== undefined) return channel;
  throw new AdminError(
    'STAN_NOT_FOUND',
    `the server has no channel "${subject}"; "nestjs-stan channels" lists all channels`,
  );
}

/** For `onUnavailable`, where the events of a channel matter and its consumers do not. */
export const ignoreUnavailable = (): void => undefined;
