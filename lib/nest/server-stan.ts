import type { Logger } from '@nestjs/common';
import { Server } from '@nestjs/microservices';
import type { CustomTransportStrategy, MessageHandler, Transport } from '@nestjs/microservices';
import { distinct, ReplaySubject } from 'rxjs';

import type { Driver, StanStatus } from '../core/driver/driver.js';
import { NotConnectedError, StanClosedError } from '../core/errors/connection.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { getQueriedCluster, serveFailingEvents } from '../core/instances/instance-query.js';
import type { RunningInstance } from '../core/instances/instance-query.js';
import { getMetricsHooks } from '../core/observe/metrics-hooks.js';
import type { RequestListener } from '../core/observe/metrics-hooks.js';
import type { ServiceState } from '../core/observe/service-state.js';
import { getServerAddress } from '../core/observe/telemetry.js';
import type { ResolvedConnectionOptions, StanDriverChoice } from '../core/options/connection.js';
import { resolveServerOptions } from '../core/options/resolve-server.js';
import type { ResolvedServerOptions, StanLagSource, StanServerOptions } from '../core/options/server-and-client.js';
import type { ChannelSource, SubscriptionLag } from '../core/reports/channel-info.js';
import { describeProblem, withoutDuplicates } from '../core/reports/problems.js';
import type { Problem } from '../core/reports/problems.js';
import type { ParkedStream } from '../core/store/event-store.js';
import { waitForPrepare } from '../core/store/store-timeout.js';
import { systemClock } from '../core/util/clock.js';
import type { Clock } from '../core/util/clock.js';
import { formatCount } from '../core/util/format.js';
import { brokerNamesOf, driverFor } from '../drivers/choose-driver.js';
import { stanOptionNames } from '../drivers/stan/stan-option-names.js';
import { Diagnostics } from './diagnostics/diagnostics.js';
import { checkStoreSetup } from './diagnostics/store-setup.js';
import { checkListener, serverEventNames } from './listeners/event-hub.js';
import type { StanServerEvents } from './listeners/event-hub.js';
import { ServerEvents } from './listeners/server-events.js';
import { prepareBatchStore } from './handlers/batch-store.js';
import { HandlerRegistry } from './handlers/handler-registry.js';
import type { RegisteredHandler } from './handlers/handler-registry.js';
import { checkHandlers, resolvePodDurables } from './handlers/handlers.js';
import type { ProcessingHooks } from './handlers/processing-hooks.js';
import { HandlerRunner } from './handlers/run-handler.js';
import { SafeLogger } from './log/log.js';
import { patchNest, serverHooksKey } from './patches/registration.js';
import type { ServerHooks } from './patches/registration.js';
import { splitHandlers } from './requests/request-handlers.js';
import { RequestServer } from './requests/request-server.js';
import { AppShutdown } from './shutdown/app-shutdown.js';
import { recordParallelDrain } from './shutdown/drain-budget.js';
import { STAN_TRANSPORT } from './stan-event-pattern.js';
import { describeInstance } from './subscriptions/describe-instance.js';
import type { HandlerLoad } from './subscriptions/handler-subscription.js';
import type { PauseOptions } from './subscriptions/pauses.js';
import { Subscriptions } from './subscriptions/subscriptions.js';
import type { SubscriptionInfo } from './subscriptions/subscriptions.js';

/**
 * The Nest transport that receives events: one subscription per `@EventPattern` handler, and each event is acked when
 * its handler has finished. With `answerRequests` it also runs `@MessagePattern` handlers. Pass it to Nest as `strategy`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor, naming the option
 * @publicApi
 */
export class ServerStan extends Server<StanServerEvents, StanStatus> implements CustomTransportStrategy {
  /** An app with several servers gives each its own id with `setTransportId()`, before they listen. */
  override transportId: symbol = STAN_TRANSPORT;
  /** Keeps Nest from logging handler errors, since this transport logs them. */
  override readonly propagatesEventHandlerErrors = true;
  /** A subclass may replace it. */
  protected override readonly logger: Logger = new SafeLogger(ServerStan.name);
  /** The other parts of its service, whose problems it reports to `doctor`. @internal */
  healthSources: Partial<Record<'client' | 'outbox', { listProblems(): readonly Problem[] }>> = {};
  /** The steps of this server in the shutdown of its app. @internal */
  readonly appShutdown: AppShutdown = new AppShutdown({
    drain: () => (this.opened === undefined ? this.closeOnce() : this.drain()),
    close: () => this.close(),
    closeSession: () => this.closeOnce(),
    onFailure: (error) => this.serverEvents.log.failed('a shutdown step', error),
  });
  /** For the metrics. @internal */
  readonly requestListeners = new Set<RequestListener>();
  private readonly foundServers = new ReplaySubject<ServerStan>();
  /** The app's servers of other clusters, from the start of this one on. For health and the metrics. @internal */
  readonly otherServers = this.foundServers.pipe(distinct());
  private readonly options: ResolvedServerOptions;
  private readonly registry = new HandlerRegistry();
  private readonly serverEvents: ServerEvents;
  private readonly diagnostics: Diagnostics;
  private readonly runner: HandlerRunner;
  private readonly nestStartHook = this.onProcessingStartHook;
  private clock = systemClock;
  private opened: Subscriptions | undefined;
  /** Set if there are request handlers. */
  private requests: RequestServer | undefined;
  private closing: Promise<void> | undefined;
  private hasListened = false;
  private isListening = false;
  private hasHandlerWithExtras = false;

  constructor(
    options: StanServerOptions,
    private readonly makeDriver: (options: ResolvedConnectionOptions, clock: Clock) => Driver = driverFor,
  ) {
    super();
    this.options = resolveServerOptions(options, stanOptionNames);
    this.serverEvents = new ServerEvents(
      this.options,
      () => this.logger,
      () => this.clock.nowMs(),
    );
    this.diagnostics = new Diagnostics(this.options, (text) => this.serverEvents.log.warn(text));
    const { connection } = this.options;
    this.runner = new HandlerRunner({
      connection: {
        clientId: connection.clientId,
        ...brokerNamesOf(connection),
        ...getServerAddress(connection.servers),
      },
      hooks: () => this.getProcessingHooks(),
    });
    const metrics = getMetricsHooks(this.options.telemetry);
    metrics?.stateSources.add(this);
    if (metrics !== undefined) this.requestListeners.add(metrics.onRequest);
    patchNest();
  }

  /**
   * Adds a handler with its own subscription. Nest calls this for each decorated method. Call it yourself before the
   * start for a subject that is known only at run time, with `isEventHandler: true` and the subscription's options as
   * `extras`.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) if the server has already started
   */
  override addHandler(
    pattern: unknown,
    callback: MessageHandler,
    isEventHandler = false,
    extras?: Record<string, unknown>,
  ): void {
    if (this.isListening && !this.publishOnly && !this.registry.isInController) {
      const expected = 'a call before startService() or listen(), as in onModuleInit(); the server has already started';
      throw new InvalidOptionError('pattern', expected, pattern, { owner: 'addHandler()' });
    }
    callback.isEventHandler = isEventHandler;
    callback.extras = extras ?? {};
    this.hasHandlerWithExtras ||= extras !== undefined;
    this.registry.add({ pattern, callback, isEventHandler, extras: callback.extras }, this.transportId);
    // Only for Nest's list of patterns: no event goes through this map.
    if (typeof pattern === 'string' && !this.messageHandlers.has(pattern)) this.messageHandlers.set(pattern, callback);
  }

  /** Identifies this server among several in one app. Call it before the server listens. */
  override setTransportId(transportId: Transport | symbol): void {
    if (transportId === this.transportId) return;
    // Nest 11.0 has no such method to inherit.
    this.transportId = transportId as symbol;
    // `connectMicroservice()` has already registered the handlers, and chose them by the old id.
    const { app } = this.diagnostics;
    if (app === undefined) return;
    this.registry.clear({ keepsOwn: !app.missingPatches.includes('controllers') });
    app.registerAgain();
  }

  /**
   * Nest calls this to start. It connects, retrying until `reconnect.firstConnectTimeoutMs`, and subscribes every
   * handler. If that fails, it closes everything and calls back with a `StanError`.
   */
  async listen(callback: (error?: unknown) => void): Promise<void> {
    this.isListening = true;
    getMetricsHooks(this.options.telemetry)?.stateSources.add(this);
    // Nest always passes extras, and a patched Nest has attached the server by now.
    this.diagnostics.isNestUnpatched = this.hasHandlerWithExtras && !this.isAttached();
    for (const other of this.listOtherServers()) this.foundServers.next(other);
    try {
      if (this.isUsed()) await this.start();
      else if (this.publishOnly) this.serverEvents.log.log('publishOnly is set: this instance subscribes no handlers');
      else {
        this.problems();
        this.serverEvents.log.log(`"${this.service}" only publishes: no controller of its modules has a handler`);
      }
    } catch (error) {
      await this.close();
      callback(error);
      return;
    }
    callback();
  }

  /** A service that only publishes has no connection here, so it reports its problems on its client's. @internal */
  servePublisherReports(driver: Driver): void {
    if (this.isUsed()) return;
    const describe = (): RunningInstance | undefined => {
      // The client may have connected before Nest registered the handlers.
      if (this.isUsed()) return undefined;
      const { clientId, problems = [] } = describeInstance(this.options, [], this.listServiceProblems());
      if (problems.length === 0) return undefined;
      return { clientId, services: [], problems: problems.map((problem) => ({ ...problem, service: this.service })) };
    };
    serveFailingEvents(driver, getQueriedCluster(this.options.connection), describe, () => []);
  }

  /** For the metrics. @internal */
  readState(): ServiceState {
    return { problems: this.listServiceProblems(), handlers: this.opened?.listHandlerStates() ?? [] };
  }

  /** Everything that makes the health of this service `degraded`, except its lag. */
  private listServiceProblems(): Problem[] {
    const { client, outbox } = this.healthSources;
    return withoutDuplicates([this, client, outbox].flatMap((source) => source?.listProblems() ?? []));
  }

  private listOtherServers(): ServerStan[] {
    const servers = this.diagnostics.app?.listServers() ?? [];
    return servers.filter((one): one is ServerStan => one instanceof ServerStan && one !== this);
  }

  /** Nest gives a `@MessagePattern` without a transport id to every server of the app. It is enough that one answers. */
  private listOwnHandlers(): readonly RegisteredHandler[] {
    const answering = this.answerRequests ? [] : this.listOtherServers().filter((other) => other.answerRequests);
    const theirs = answering.flatMap(({ registry }) => registry.handlers);
    const isAnswered = ({ isEventHandler, name, pattern }: RegisteredHandler): boolean =>
      !isEventHandler && theirs.some((one) => !one.isEventHandler && one.name === name && one.pattern === pattern);
    return this.registry.handlers.filter((handler) => !isAnswered(handler));
  }

  private async start(): Promise<void> {
    const { eventHandlers, requestHandlers } = splitHandlers(this.listOwnHandlers(), this.options);
    const checked = checkHandlers(eventHandlers, this.options, this.clock.scheduleTime !== undefined);
    this.diagnostics.beforeConnect(checked, this.transportId, requestHandlers.length > 0);
    await this.reopen();

    const { clock, options, serverEvents: events } = this;
    const driver = this.makeDriver(options.connection, clock);
    const subscriptions = new Subscriptions({ driver, clock, options, events }, this.runner);
    this.opened = subscriptions;
    const setup = {
      options,
      log: () => events.log,
      hooks: () => this.getProcessingHooks(),
      listeners: this.requestListeners,
    };
    const requests = requestHandlers.length === 0 ? undefined : new RequestServer(driver, requestHandlers, setup);
    this.requests = requests;
    // Added after the listeners of the subscriptions, so that the app's listeners see their updated state.
    driver.on((event) => {
      if (event.type === 'status') this._status$.next(event.status);
      this.serverEvents.onConnectionEvent(event, driver);
    });
    await subscriptions.cronJobs.prepare(checked);
    if (checked.store === undefined)
      subscriptions.factory.batchStore = await prepareBatchStore(this.diagnostics.app?.modules, options);
    else
      await waitForPrepare(checked.store.prepare(), (text) => events.log.warn(text), {
        problems: subscriptions.problems,
      });
    checkStoreSetup(checked.store ?? subscriptions.factory.batchStore, (text) => events.log.warn(text));
    await driver.connect();

    const { clientId } = this.options.connection;
    const handlers = formatCount(eventHandlers.length + requestHandlers.length, 'handler');
    this.serverEvents.log.log(`connected as "${clientId}", subscribing ${handlers}`);
    // Before the slower steps: health is already up, so a deploy may stop the old instance, and requests are not stored.
    await requests?.start();
    const resolved = await resolvePodDurables(checked, eventHandlers, options, driver, (text) => events.log.warn(text));
    await this.serverEvents.findLostEvents(resolved.handlers);
    subscriptions.serveReports(resolved, () => this.listServiceProblems());
    await subscriptions.start(resolved);
    this.serverEvents.log.log(`listening as "${clientId}" with ${handlers}`);
    this.diagnostics.afterSubscribe(resolved, driver);
  }

  /** A closed server can listen again, unless it was closed before its first start: then the app is shutting down. */
  private async reopen(): Promise<void> {
    const { closing } = this;
    if (closing !== undefined && !this.hasListened) throw new StanClosedError('listen');
    this.hasListened = true;
    await closing;
    // close() was called again in the meantime.
    if (closing !== this.closing) throw new StanClosedError('listen');
    this.closing = undefined;
  }

  /**
   * Starts no new handlers, gives running ones `drainTimeoutMs` to finish and ack, then closes the subscriptions
   * (durables are kept) and the session. An unresponsive server adds at most twice `connectTimeoutMs`. Idempotent,
   * callable at any time; never rejects. When the app shuts down it is called before Nest's lifecycle hooks, to drain, and
   * again after them, so an override must be idempotent too.
   */
  close(): Promise<void> {
    if (this.appShutdown.takeDeferredClose() && this.opened !== undefined) return this.drain();
    this.isListening = false;
    getMetricsHooks(this.options.telemetry)?.stateSources.delete(this);
    return this.closeOnce();
  }

  private async drain(): Promise<void> {
    await Promise.all([this.opened?.drain(), this.requests?.drain()]);
  }

  private closeOnce(): Promise<void> {
    this.closing ??= this.closeSession();
    return this.closing;
  }

  private async closeSession(): Promise<void> {
    if (this.requests !== undefined) await this.drain();
    if (this.opened === undefined) this._status$.next('closed');
    else await this.opened.close();
    recordParallelDrain(this.requests?.drainedInMs ?? 0);
    this.opened = undefined;
    this.requests = undefined;
  }

  /**
   * Stops handling a subject until `resume()`, or for `forMs`. Running handlers finish and ack, and the service keeps its
   * position. With the option `control` the pause applies to all instances and survives restarts; without it, to this
   * instance until it stops. Resolves once no handler of the subject is running here, but at the latest when the pause
   * ends, or after the longer of `ackWaitMs` and `drainTimeoutMs`. During shutdown it stores nothing.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) before `listen()`; NewerEventVersionError (STAN_NEWER_EVENT_VERSION) if a
   * newer release has stored a pause; InvalidOptionError (STAN_INVALID_OPTION) for a subject within a handler's pattern
   */
  async pause(options: PauseOptions): Promise<void> {
    if (this.opened === undefined) throw new NotConnectedError('pause');
    await this.opened.pause(options);
  }

  /**
   * Resumes a paused subject where it stopped.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) before `listen()`
   */
  async resume({ subject }: Pick<PauseOptions, 'subject'>): Promise<void> {
    if (this.opened === undefined) throw new NotConnectedError('resume');
    await this.opened.resume(subject);
  }

  /**
   * Adds a listener for one kind of event; see `StanServerEvents`. An error in a listener is logged. An unknown event
   * name logs a warning, since the listener is never called.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) if the listener is not a function
   */
  on<Type extends keyof StanServerEvents>(type: Type, listener: StanServerEvents[Type]): void {
    const warning = checkListener('ServerStan', serverEventNames, type, listener);
    if (warning !== undefined) this.serverEvents.log.warn(warning);
    this.serverEvents.hub.on(type, listener);
  }

  /** Removes a listener that `on()` has added. */
  off<Type extends keyof StanServerEvents>(type: Type, listener: StanServerEvents[Type]): void {
    this.serverEvents.hub.off(type, listener);
  }

  /** The current load of each subscription, replays included; empty before `listen()` and after `close()`. */
  load(): readonly HandlerLoad[] {
    return this.opened?.load() ?? [];
  }

  /** Each subscription with its load, and whether it is paused; empty before `listen()` and after `close()`. */
  subscriptions(): readonly SubscriptionInfo[] {
    return this.opened?.states() ?? [];
  }

  /**
   * Reasons why events are not handled although the connection works, one sentence each. While there are any,
   * `StanHealthIndicator.check()` is `degraded`.
   */
  problems(): readonly string[] {
    return this.listProblems().map(describeProblem);
  }

  /** The records behind `problems()`. @internal */
  listProblems(): readonly Problem[] {
    if (this.publishOnly) return [];
    return [
      ...this.diagnostics.findProblems(this.transportId, this.registry.handlers.length > 0),
      ...(this.opened?.listProblems() ?? []),
      ...this.serverEvents.lostEvents.listProblems(),
    ];
  }

  /** How many entities are missing a version, so that their later events are parked; 0 without an event store. */
  openGapCount(): number {
    return this.opened?.factory.gates?.openGapCount ?? 0;
  }

  /** The parked events of this server's services, by stream; empty without an event store. Rejects if the store does. */
  async parkedByStream(): Promise<readonly ParkedStream[]> {
    return (await this.opened?.factory.gates?.parkedByStream()) ?? [];
  }

  /**
   * The node-nats-streaming client of the current session; with `jetstream()` the `NatsConnection`.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) while there is none
   */
  unwrap<T>(): T {
    const native = this.opened?.driver.native();
    if (native === undefined) throw new NotConnectedError('unwrap the client');
    return native as T;
  }

  /** @internal */
  readonly [serverHooksKey]: ServerHooks = {
    shutdown: this.appShutdown,
    onAttach: (app) => this.diagnostics.attach(app),
    onController: (controller) => this.registry.setController(controller),
    onLateGlobal: (method) => {
      if (this.registry.handlers.length > 0) this.diagnostics.onLateGlobal(method);
    },
  };

  /** Whether Nest has registered its handlers here. @internal */
  isAttached(): boolean {
    return this.diagnostics.app !== undefined;
  }

  /** False for a service that only publishes, whose server does not connect. @internal */
  isUsed(): boolean {
    if (this.publishOnly) return false;
    return (
      this.options.service === undefined ||
      this.registry.handlers.length > 0 ||
      this.diagnostics.notStarted !== undefined
    );
  }

  /** Whether another server of the app delivers the same events to the same handlers. @internal */
  isDuplicatedBy(other: ServerStan): boolean {
    return other !== this && other.transportId === this.transportId && receiveSameEvents(this.options, other.options);
  }

  /** Sets a problem that lasts until Nest registers the handlers. @internal */
  setNotStarted(problem: Problem): void {
    this.diagnostics.notStarted = problem;
  }

  /** The option `service`, or an empty string. @internal */
  get service(): string {
    return this.options.service ?? '';
  }

  /** The option `publishOnly`. @internal */
  get publishOnly(): boolean {
    return this.options.publishOnly;
  }

  /** The option `answerRequests`. @internal */
  get answerRequests(): boolean {
    return this.options.answerRequests;
  }

  /** The option `driver`, so that a test can publish with the same one. @internal */
  get chosenDriver(): StanDriverChoice | undefined {
    return this.options.connection.driver;
  }

  /** Makes ack waits and retries follow the clock of a test. Call it before `listen()`. @internal */
  followClock(clock: Clock): void {
    this.clock = clock;
  }

  /** Publishes the due times that a test's clock has reached. Never rejects. @internal */
  async flushSchedules(): Promise<void> {
    await this.opened?.cronJobs.flush();
  }

  /** The broker's channel statistics, for `StanLag`; undefined on STAN and while not connected. @internal */
  channelSource(): ChannelSource | undefined {
    return this.opened?.driver.channels;
  }

  /** Sets the source that is checked for lost events, unless the option `lag` is set. @internal */
  setLagSource(source: StanLagSource): void {
    this.serverEvents.lagSource ??= source;
  }

  /** The option `lag`, or the source that was set. @internal */
  get lagSource(): StanLagSource | undefined {
    return this.serverEvents.lagSource;
  }

  /** Reports the lost events in a lag that was read elsewhere, once. @internal */
  reportLag(lag: SubscriptionLag): void {
    this.serverEvents.lostEvents.observe(lag);
  }

  private getProcessingHooks(): ProcessingHooks | undefined {
    const start = this.onProcessingStartHook as ProcessingHooks['start'];
    // Nest's type says that it is always set, but only an app sets it.
    const end = this.onProcessingEndHook as ProcessingHooks['end'];
    if (end === undefined && start === this.nestStartHook) return undefined;
    const { transportId, serverEvents } = this;
    return { transportId, start, end, onFailure: (what, error) => serverEvents.log.failed(what, error) };
  }
}

/**
 * Whether two servers with the same handlers both receive every event: they use the same broker, but different
 * consumers.
 */
function receiveSameEvents(one: ResolvedServerOptions, other: ResolvedServerOptions): boolean {
  return toBrokerKey(one) === toBrokerKey(other) && toConsumerKey(one) !== toConsumerKey(other);
}

function toBrokerKey({ connection }: ResolvedServerOptions): string {
  return [brokerNamesOf(connection).broker, connection.clusterId, ...connection.servers].join(' ');
}

function toConsumerKey({ service, subscription }: ResolvedServerOptions): string {
  const { queueGroup = service, durableName = service } = subscription;
  return JSON.stringify([queueGroup, durableName]);
}
