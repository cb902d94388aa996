import type { Duplex } from 'node:stream';

import { hideInternals } from '../core/util/hide-internals.js';
import { Mutex } from '../core/util/synchronization.js';
import { asError, BrokerOptionError, BrokerStartError } from './base/errors.js';
import { setTimeout } from './base/real-timers.js';
import { randomId } from './base/strings.js';
import type { Clock } from './clock/clock.js';
import { RealClock } from './clock/real-clock.js';
import { durationToMs, VirtualClock } from './clock/virtual-clock.js';
import type { Duration } from './clock/virtual-clock.js';
import type { BrokerEventListener } from './events/broker-events.js';
import { EventFeed } from './events/broker-events.js';
import { BrokerFaults } from './faults/broker-faults.js';
import { FaultPlan } from './faults/fault-plan.js';
import { faultPoints, jetStreamFaultPoints } from './faults/fault-point.js';
import { JetStreamServer } from './jetstream/jetstream-server.js';
import type { MonitoringServer } from './monitoring/monitoring-server.js';
import type { RunningServers } from './monitoring/view.js';
import { NatsServer } from './nats/nats-server.js';
import { resolveBrokerOptions } from './options/resolve-broker-options.js';
import type { ResolvedBrokerOptions } from './options/resolve-broker-options.js';
import type { StanBrokerOptions } from './options/stan-broker.options.js';
import { settle } from './settle.js';
import { StreamingServer } from './streaming/streaming-server.js';

/** How often, and at what interval, a restart retries binding its port. */
const restartAttempts = 40;
const restartPauseMs = 50;

/**
 * A STAN server in this process, with the protocol and the rules of nats-streaming-server 0.25.6: every STAN client works
 * against it, whatever its language. For development and tests; production stays on nats-streaming-server.
 * @publicApi
 */
export class StanBroker {
  static {
    hideInternals(this.prototype, ({ listeningPort }) => ({ port: listeningPort }));
  }

  /** Fault injection. */
  readonly faults: BrokerFaults;
  private readonly plan = new FaultPlan();
  private readonly events: EventFeed;
  /** The broker's only source of time. @internal */
  readonly clock: Clock;
  private running: RunningServers | undefined;
  /** Set instead of a STAN server. Its state survives a restart. */
  private readonly jetstream: JetStreamServer | undefined;
  private monitoring: MonitoringServer | undefined;
  private listeningPort: number | undefined;
  private frozen = false;
  private isClosed = false;
  /** Serializes starts, stops and restarts. */
  private readonly lifecycle = new Mutex();

  private constructor(private readonly options: ResolvedBrokerOptions) {
    const onFailure = (thrown: unknown): void => options.logger.error(asError(thrown).stack ?? 'something failed');
    this.events = new EventFeed(onFailure);
    this.clock = options.clock === 'virtual' ? new VirtualClock(onFailure) : new RealClock(onFailure);
    if (options.jetstream)
      this.jetstream = new JetStreamServer({ clock: this.clock, faults: this.plan, events: this.events });
    this.faults = new BrokerFaults(this.plan, {
      clock: this.clock,
      points: options.jetstream ? jetStreamFaultPoints : faultPoints,
      forgetClient: (clientId) => this.forgetClient(clientId),
      freeze: () => this.freeze(),
      unfreeze: () => this.unfreeze(),
      cutConnections: () => this.running?.nats.cutConnections(),
    });
  }

  /**
   * Starts a broker; it serves clients when the promise resolves.
   * @throws BrokerOptionError (STAN_INVALID_OPTION)
   * @throws BrokerStartError (STAN_BROKER_START_FAILED) if a port is taken or the store belongs to another cluster.
   * @throws StoreCorruptError (STAN_BROKER_STORE_CORRUPT)
   */
  static async start(options: StanBrokerOptions = {}): Promise<StanBroker> {
    const broker = new StanBroker(resolveBrokerOptions(options));
    try {
      await broker.lifecycle.run(() => broker.open());
      await broker.openMonitoring();
    } catch (error) {
      await broker.close();
      throw error;
    }
    return broker;
  }

  get clusterId(): string {
    return this.options.clusterId;
  }

  /** The TCP port; the same after every restart. 0 if the broker listens on none. */
  get port(): number {
    return this.listeningPort ?? 0;
  }

  /** The URL for NATS clients. */
  get url(): string {
    return `nats://${urlHost(this.options.host)}:${this.port}`;
  }

  /** The URL of the monitoring endpoints; undefined if they are off. */
  get monitoringUrl(): string | undefined {
    return this.monitoring === undefined ? undefined : `http://${urlHost(this.options.host)}:${this.monitoring.port}`;
  }

  /** False after `stop()` or `close()`. */
  get isRunning(): boolean {
    return this.running !== undefined;
  }

  /** Serves one NATS connection over any duplex stream: no socket is needed. A stopped broker ends it at once. */
  handle(stream: Duplex): void {
    if (this.running !== undefined) this.running.nats.handle(stream);
    else stream.destroy();
  }

  /** Calls `listener` for everything that happens at the broker, until the function it returns is called. */
  observe(listener: BrokerEventListener): () => void {
    return this.events.listen(listener);
  }

  /**
   * Advances a virtual clock. Timers fire in order; after each due time the broker waits until its connections are
   * idle, so that clients in this process have reacted.
   * @throws BrokerOptionError (STAN_INVALID_OPTION) on a real clock, or for an invalid duration.
   */
  async advance(duration: Duration): Promise<void> {
    const { clock } = this;
    if (!(clock instanceof VirtualClock)) throw new BrokerOptionError('clock', 'real', "'virtual', to be advanced");
    await clock.advance(durationToMs(duration), () => this.settle());
  }

  /** Resolves when the broker and its connections are idle. */
  async settle(): Promise<void> {
    await settle({
      activity: () => this.running?.nats.activity ?? 0,
      isBusy: () => !this.frozen && (this.running?.streaming?.isBusy ?? false),
      awaitsReply: () =>
        !this.frozen && ((this.running?.streaming?.awaitsReply ?? false) || (this.running?.nats.awaitsPong ?? false)),
    });
  }

  /**
   * Stops as if killed: connections are cut, unflushed writes are lost and the port is closed. `restart()` starts it
   * again.
   */
  async stop(): Promise<void> {
    await this.lifecycle.run(() => this.shut());
  }

  /**
   * Stops as if killed and starts again on the same port, with or without the contents of its store.
   * @throws BrokerStartError (STAN_BROKER_START_FAILED) after `close()`, or if the port was taken meanwhile.
   */
  async restart(how: { readonly state: 'keep' | 'lose' } = { state: 'keep' }): Promise<void> {
    await this.lifecycle.run(async () => {
      if (this.isClosed) throw new BrokerStartError('the broker was closed; start a new one');
      await this.shut();
      if (how.state === 'lose') {
        await this.options.store.clear();
        this.jetstream?.clear();
        // Clients distinguish new messages from lost ones with the same sequence by their timestamps.
        if (this.clock instanceof VirtualClock) await this.advance(1);
      }
      await this.open();
    });
  }

  /** Permanently closes the connections, the ports and the store. Idempotent. */
  async close(): Promise<void> {
    await this.lifecycle.run(async () => {
      this.isClosed = true;
      await this.shut();
      await this.monitoring?.close();
    });
  }

  private async open(): Promise<void> {
    const { options, clock } = this;
    const nats = new NatsServer(randomId(), { ...options, clock });
    const { store, logger } = options;
    const { jetstream } = this;
    const parts = { settings: options, bus: nats.bus, store, clock, faults: this.plan, events: this.events, logger };
    const streaming = jetstream === undefined ? new StreamingServer(parts) : undefined;
    this.running = {
      nats,
      ...(streaming !== undefined && { streaming }),
      ...(jetstream !== undefined && { jetstream }),
    };
    try {
      jetstream?.start(nats.bus);
      await streaming?.start();
      if (options.port !== false) await this.listen(nats, this.listeningPort ?? options.port);
    } catch (error) {
      await this.shut();
      throw error;
    }
    options.logger.info(
      jetstream === undefined ? `streaming server "${options.clusterId}" is ready` : 'JetStream is ready',
    );
  }

  private async listen(nats: NatsServer, port: number): Promise<void> {
    // A client that reconnects to an ephemeral port can be assigned that same port as its local port.
    const attempts = this.listeningPort === undefined ? 1 : restartAttempts;
    try {
      await this.listenWithRetry(nats, port, attempts);
    } catch (error) {
      const reason = asError(error).message;
      throw new BrokerStartError(`cannot listen on ${this.options.host}:${port}: ${reason}`, { cause: error });
    }
    this.listeningPort = nats.port;
  }

  private async listenWithRetry(nats: NatsServer, port: number, attempts: number): Promise<void> {
    try {
      await nats.listen(port);
    } catch (error) {
      if (attempts <= 1 || (error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
      await pause(restartPauseMs);
      await this.listenWithRetry(nats, port, attempts - 1);
    }
  }

  private async openMonitoring(): Promise<void> {
    const { host, monitoringPort } = this.options;
    if (monitoringPort === false) return;
    // Imported lazily: most brokers have no monitoring port, and start faster without it.
    const { MonitoringServer } = await import('./monitoring/monitoring-server.js');
    const monitoring = new MonitoringServer(() => this.running, this.options.logger);
    try {
      await monitoring.listen(host, monitoringPort);
    } catch (error) {
      const reason = asError(error).message;
      throw new BrokerStartError(`cannot serve monitoring on ${host}:${monitoringPort}: ${reason}`, { cause: error });
    }
    this.monitoring = monitoring;
  }

  private async shut(): Promise<void> {
    const { running } = this;
    this.running = undefined;
    if (running === undefined) return;
    running.jetstream?.stop();
    running.streaming?.stop(); // first, so that output held by a freeze is never sent
    await running.nats.close();
    this.thaw();
    await this.options.store.close();
  }

  private forgetClient(clientId: string): boolean {
    if (this.jetstream !== undefined)
      throw new BrokerOptionError('forgetClient', clientId, 'STAN: on JetStream use cutConnections()');
    return this.running?.streaming?.forgetClient(clientId) ?? false;
  }

  private freeze(): void {
    this.frozen = true;
    this.clock.pause();
    this.running?.nats.freeze();
  }

  private unfreeze(): void {
    if (!this.frozen) return;
    this.running?.nats.unfreeze();
    this.thaw();
  }

  private thaw(): void {
    this.frozen = false;
    this.clock.resume();
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}

function urlHost(host: string): string {
  if (host === '0.0.0.0') return '127.0.0.1';
  if (host === '::') return '[::1]';
  return host.includes(':') ? `[${host}]` : host;
}
