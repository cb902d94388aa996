import type { Logger } from '@nestjs/common';
import { Server } from '@nestjs/microservices';
import type { CustomTransportStrategy, MessageHandler, Transport } from '@nestjs/microservices';

import type { ChannelSource, SubscriptionLag } from '../core/channel-info.js';
import { isDoneWithin, systemClock } from '../core/clock.js';
import type { Clock } from '../core/clock.js';
import type { DeliveryEvent } from '../core/delivery/delivery-event.js';
import { LostEvents } from '../core/delivery/lost-events.js';
import type { EventsLostEvent } from '../core/delivery/lost-events.js';
import type { Driver, DriverEvent, StanStatus } from '../core/driver/driver.js';
import { NotConnectedError, StanClosedError } from '../core/errors/connection.js';
import type { ParkedStream } from '../core/event-store.js';
import { checkTransactionLimit } from '../core/inbox/transaction-limit.js';
import type { CountingEvent } from '../core/inbox/gated-handler.js';
import {
  GuardedTelemetry,
  publishConnectionEvent,
  publishDeliveryEvent,
  getServerAddress,
} from '../core/observe/telemetry.js';
import { resolveServerOptions } from '../core/options/resolve-server.js';
import type { ResolvedConnectionOptions, StanDriverChoice } from '../core/options/connection.js';
import type { ResolvedServerOptions, StanLagSource, StanServerOptions } from '../core/options/server-and-client.js';
import { createDecoder } from '../core/payload/codec.js';
import { brokerNamesOf, driverFor } from '../drivers/choose-driver.js';
import { stanOptionNames } from '../drivers/stan/stan-option-names.js';
import { receiveSameEvents } from './diagnostics/duplicate-server.js';
import { EventHub, checkListener, serverEventNames } from './events/event-hub.js';
import type { StanServerEvents } from './events/event-hub.js';
import type { CheckedHandlers } from './handlers/handler-pipelines.js';
import type { HandlerLoad } from './subscriptions/handler-subscription.js';
import {
  selectTransactionalHandlers,
  logHandlerWarnings,
  resolveStore,
  toSubscribableHandlers,
} from './handlers/handlers.js';
import type { SubscribableHandler } from './handlers/handlers.js';
import { findNestCopies } from './patches/nest-copies.js';
import { patchBaseExceptionFilter } from './patches/exception-filters.js';
import { HandlerRegistry, listenerKey, patchRegistration } from './patches/registration.js';
import type { RegistrationListener } from './patches/registration.js';
import { logConnectionEvent, logCountingEvent, logDeliveryEvent, logEventsLost } from './events/log-events.js';
import { SafeLogger } from './log/log.js';
import { checkNatsTransport } from './diagnostics/nats-transport.js';
import { checkSharedClientId } from './diagnostics/shared-client-id.js';
import { HandlerRunner } from './handlers/run-handler.js';
import type { ProcessingHooks } from './handlers/run-handler.js';
import { STAN_TRANSPORT } from './stan-event-pattern.js';
import { Subscriptions } from './subscriptions/subscriptions.js';
import type { SubscriptionInfo, SubscriptionsSetup } from './subscriptions/subscriptions.js';
import { noteStop } from './shutdown/drain-budget.js';

/**
 * The Nest transport that listens: one STAN subscription per `@EventPattern` handler, each event acked when its handler
 * has finished. Given to Nest as `strategy`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor, naming the option
 * @publicApi
 */
export class ServerStan extends Server<StanServerEvents, StanStatus> implements CustomTransportStrategy {
  /** An app with several servers gives each an id of its own by `setTransportId()`, before they listen. */
  override transportId: symbol = STAN_TRANSPORT;
  /** Tells Nest not to log failures of handlers, since this transport does. */
  override readonly propagatesEventHandlerErrors = true;
  /** A subclass may have one of its own. */
  protected override readonly logger: Logger = new SafeLogger(ServerStan.name);
  private readonly options: ResolvedServerOptions;
  private readonly setup: Omit<SubscriptionsSetup, 'clock'>;
  private clock = systemClock;
  private readonly hub = new EventHub((error) => this.log.failed('a listener of on()', error));
  private readonly registry = new HandlerRegistry((text) => this.log.warn(text));
  private readonly nestStartHook = this.onProcessingStartHook;
  private readonly loggedProblems = new Set<string>();
  /** Of {@link Subscriptions.failureProblems}: logged again if one is over and comes back. */
  private loggedHeldUp: ReadonlySet<string> = new Set();
  private readonly lostEvents = new LostEvents((event) => this.emitEventsLost(event));
  private lagSource: StanLagSource | undefined;
  private safeLogger: SafeLogger | undefined;
  private opened: Subscriptions | undefined;
  private closing: Promise<void> | undefined;
  private hasListened = false;
  private wasRegistered = false;
  private whyNotStarted: string | undefined;

  constructor(
    options: StanServerOptions,
    private readonly makeDriver: DriverFactory = driverFor,
  ) {
    super();
    this.options = resolveServerOptions(options, stanOptionNames);
    this.lagSource = this.options.lag;
    this.setup = this.setupSubscriptions();
    for (const { BaseRpcExceptionFilter, NestMicroservice } of findNestCopies()) {
      patchBaseExceptionFilter(BaseRpcExceptionFilter.prototype);
      patchRegistration(NestMicroservice.prototype);
    }
  }

  /**
   * Nest calls this to start. It connects, waiting for an absent broker until `reconnect.firstConnectTimeoutMs`, and
   * subscribes every handler. If that fails, it closes everything and calls back with a `StanError`.
   */
  async listen(callback: (error?: unknown) => void): Promise<void> {
    try {
      if (this.isUsed()) await this.start();
      else {
        this.findProblems();
        this.log.log(`"${this.service}" only publishes: no controller of its modules has a handler`);
      }
    } catch (error) {
      await this.close();
      callback(error);
      return;
    }
    callback();
  }

  /**
   * Stops in order: starts nothing new, lets running handlers finish and ack, closes the subscriptions (durables stay),
   * then the session. Handlers have `drainTimeoutMs`; a server that does not answer is waited for no longer than twice
   * `connectTimeoutMs` after that. Idempotent, callable at any time; never rejects.
   */
  close(): Promise<void> {
    this.closing ??= noteStop(this.drainAndClose());
    return this.closing;
  }

  /**
   * Adds a listener for one kind of event; see `StanServerEvents`. A listener that throws is logged. For an unknown
   * name it logs a warning, since the listener is never called.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) if the listener is no function
   */
  on<Type extends keyof StanServerEvents>(type: Type, listener: StanServerEvents[Type]): void {
    const warning = checkListener('ServerStan', serverEventNames, type, listener);
    if (warning !== undefined) this.log.warn(warning);
    this.hub.on(type, listener);
  }

  /** Removes a listener that `on()` has added. */
  off<Type extends keyof StanServerEvents>(type: Type, listener: StanServerEvents[Type]): void {
    this.hub.off(type, listener);
  }

  /** Follows `logger`, which a subclass sets after this class's constructor. */
  private get log(): SafeLogger {
    if (this.safeLogger?.writesTo(this.logger) !== true) {
      this.safeLogger = SafeLogger.of(this.logger);
      this.safeLogger.wantFields(this.options.logFields);
    }
    return this.safeLogger;
  }

  /** What each subscription has to do now, replays included; empty before `listen()` and after `close()`. */
  load(): readonly HandlerLoad[] {
    return this.opened?.load() ?? [];
  }

  /** Each subscription with its load, and whether it is paused; empty before `listen()` and after `close()`. */
  subscriptions(): readonly SubscriptionInfo[] {
    return this.opened?.states() ?? [];
  }

  /**
   * Handles no more events of a subject until `resume()`, or for `forMs`. Running handlers finish and ack; the service keeps
   * its position. With the option `control` this holds for all instances of the service, and over restarts; without it for
   * this instance, until it stops. Resolves once no handler of the subject runs here.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) before `listen()`; NewerEventVersionError (STAN_NEWER_EVENT_VERSION) if a
   * newer release has paused something; InvalidOptionError (STAN_INVALID_OPTION) for a part of a handler's pattern
   */
  async pause({ subject, forMs, by = this.options.connection.clientId }: PauseOptions): Promise<void> {
    const now = Date.now();
    const until = forMs === undefined ? {} : { until: new Date(now + forMs).toISOString() };
    await this.demandOpened('pause').pause({ subject, by, at: new Date(now).toISOString(), ...until });
  }

  /**
   * Goes on with a subject that was paused, where it stopped.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) before `listen()`
   */
  async resume({ subject }: Pick<PauseOptions, 'subject'>): Promise<void> {
    await this.demandOpened('resume').resume(subject);
  }

  private demandOpened(what: string): Subscriptions {
    if (this.opened === undefined) throw new NotConnectedError(what);
    return this.opened;
  }

  /** Has ack waits and retries follow the clock of a test; to be called before `listen()`. @internal */
  followClock(clock: Clock): void {
    this.clock = clock;
  }

  /** The option `driver`, so that a test can publish by the same one. @internal */
  get chosenDriver(): StanDriverChoice | undefined {
    return this.options.connection.driver;
  }

  /** The broker's facts about its channels, for `StanLag`; undefined for STAN and while nothing is open. @internal */
  channelSource(): ChannelSource | undefined {
    return this.opened?.driver.channels;
  }

  /**
   * Sets the source by which lost events are found before subscribing, unless the option `lag` has set one. @internal
   */
  lookAtLag(source: StanLagSource): void {
    this.lagSource ??= source;
  }

  /** Takes the lag of a subscription that was read elsewhere, and reports its lost events once. @internal */
  lagSeen(lag: SubscriptionLag): void {
    this.lostEvents.observe(lag);
  }

  /**
   * How many gaps in the versions of entities stay open, so that later events wait in the event store; 0 without a
   * store.
   */
  openGapCount(): number {
    return this.opened?.openGapCount() ?? 0;
  }

  /**
   * Reasons why events stay unhandled although the connection works, each a sentence that is logged once. While there
   * are any, `StanHealthIndicator.check()` is `degraded`.
   */
  problems(): readonly string[] {
    const { opened: subscriptions } = this;
    return [
      ...(this.whyNotStarted === undefined ? [] : [this.whyNotStarted]),
      ...this.findProblems(),
      ...(subscriptions?.driver.problems?.() ?? []),
      ...(subscriptions?.pauseProblems() ?? []),
      ...(subscriptions?.controlProblems() ?? []),
      ...(subscriptions?.failureProblems() ?? []),
      ...(subscriptions?.channelProblems() ?? []),
      ...(subscriptions?.storeProblems() ?? []),
    ];
  }

  /**
   * The parked events of this server's services, by stream; empty without an event store. Rejects if the store does.
   */
  async parkedByStream(): Promise<readonly ParkedStream[]> {
    return (await this.opened?.parkedByStream()) ?? [];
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

  /**
   * Nest calls this for each handler. Nest's own servers run all handlers of a pattern as one; here each has its own
   * subscription and its own ack.
   */
  override addHandler(
    pattern: unknown,
    callback: MessageHandler,
    isEventHandler = false,
    extras?: Record<string, unknown>,
  ): void {
    callback.isEventHandler = isEventHandler;
    callback.extras = extras ?? {};
    this.registry.add({ pattern, callback, isEventHandler, extras }, this.transportId);
    // Only for Nest's list of patterns: no event goes through this map.
    if (typeof pattern === 'string' && !this.messageHandlers.has(pattern)) this.messageHandlers.set(pattern, callback);
  }

  /** Names this server among several of an app; to be called before it listens. */
  override setTransportId(transportId: Transport | symbol): void {
    const isOther = transportId !== this.transportId;
    super.setTransportId(transportId);
    // `connectMicroservice()` has registered the handlers already.
    if (isOther) this.registry.registerAgain();
  }

  /** Called by Nest's registration, see {@link patchRegistration}. @internal */
  get [listenerKey](): RegistrationListener {
    this.wasRegistered = true;
    this.whyNotStarted = undefined;
    return this.registry;
  }

  /** Whether Nest has registered its handlers here. @internal */
  isAttached(): boolean {
    return this.wasRegistered;
  }

  /** Whether another server of its app gets each event for the same handlers, too. @internal */
  isDoubledBy(other: ServerStan): boolean {
    return other !== this && other.transportId === this.transportId && receiveSameEvents(this.options, other.options);
  }

  /** Reports that its handlers were not started, until they are. @internal */
  notStarted(problem: string): void {
    this.whyNotStarted = problem;
  }

  /** The name of a service that has one. @internal */
  get service(): string {
    return this.options.service ?? '';
  }

  /** False for a service that only publishes, whose server has nothing to connect for. @internal */
  isUsed(): boolean {
    return this.options.service === undefined || this.registry.handlers.length > 0 || this.whyNotStarted !== undefined;
  }

  private async start(): Promise<void> {
    const checked = this.checkHandlers();
    await this.reopen();
    const subscriptions = this.openConnection();
    await checked.store?.prepare();
    void this.warnOfTransactionLimit(checked);
    await subscriptions.driver.connect();
    const { clientId } = this.options.connection;
    const handlers = handlersText(checked.handlers.length);
    this.log.log(`connected as "${clientId}", subscribing ${handlers}`);
    await this.findLostEvents(checked.handlers);
    await subscriptions.start(checked);
    this.log.log(`listening as "${clientId}" with ${handlers}`);
    const sharedId = checkSharedClientId(this.options.connection);
    if (sharedId !== undefined) this.log.warn(sharedId);
    void checkNatsTransport(this.registry.handlersOfNats(), subscriptions.driver, (text) => this.log.warn(text));
  }

  /** Mistakes in the handlers' options end the start before anything is connected. */
  private checkHandlers(): CheckedHandlers {
    const handlers = toSubscribableHandlers(this.registry.handlers, this.options);
    const counted = selectTransactionalHandlers(handlers);
    const store = resolveStore(this.options, counted);
    const problems = this.findProblems();
    logHandlerWarnings(this.log, handlers, problems.length > 0);
    return { handlers, transactional: counted, store };
  }

  private async warnOfTransactionLimit({ store, transactional: counted }: CheckedHandlers): Promise<void> {
    if (store === undefined) return;
    const warning = await checkTransactionLimit(store, counted);
    if (warning !== undefined) this.log.warn(warning);
  }

  /** Before subscribing, since the server does not show afterwards what is missing. */
  private async findLostEvents(handlers: readonly SubscribableHandler[]): Promise<void> {
    const { lagSource } = this;
    if (lagSource === undefined) return;
    const { clientId, connectTimeoutMs } = this.options.connection;
    const looks = handlers.map(async ({ subject, options: { queueGroup, durableName } }) => {
      if (durableName === undefined) return;
      const who = { queueGroup, durableName, clientId: queueGroup === undefined ? clientId : undefined };
      const lag = await lagSource.of(subject, who);
      if (lag !== undefined) this.lagSeen(lag);
    });
    // A monitoring port that does not answer must not keep events from being handled.
    await isDoneWithin(connectTimeoutMs, Promise.allSettled(looks));
  }

  /** Handlers that Nest does not hand over. A module that is loaded later may add to them. */
  private findProblems(): readonly string[] {
    const problems = this.registry.findProblems(this.transportId);
    for (const problem of problems) {
      if (!this.loggedProblems.has(problem)) this.log.warn(problem);
      this.loggedProblems.add(problem);
    }
    return problems;
  }

  /**
   * A server that was closed can listen again, over a new connection. If close() came before the first listen(), the app
   * was closed while it started, and the start fails.
   */
  private async reopen(): Promise<void> {
    const { closing } = this;
    if (closing !== undefined && !this.hasListened) throw new StanClosedError('listen');
    this.hasListened = true;
    await closing;
    // close() was called again meanwhile.
    if (closing !== this.closing) throw new StanClosedError('listen');
    this.closing = undefined;
  }

  private openConnection(): Subscriptions {
    const { clock } = this;
    const driver = this.makeDriver(this.options.connection, clock);
    const subscriptions = new Subscriptions(driver, { ...this.setup, clock });
    // The subscriptions listen already, so they update their state before the app's listeners run.
    driver.on((event) => this.emitConnectionEvent(event));
    this.opened = subscriptions;
    return subscriptions;
  }

  private setupSubscriptions(): Omit<SubscriptionsSetup, 'clock'> {
    const { options } = this;
    const { telemetry, connection, deserializer } = options;
    const runner = new HandlerRunner({
      connection: {
        clientId: connection.clientId,
        ...brokerNamesOf(connection),
        ...getServerAddress(connection.servers),
      },
      hooks: () => this.hooks(),
      onHookFailure: (what, error) => this.log.failed(what, error),
    });
    return {
      options,
      runner,
      decoder: createDecoder(deserializer),
      telemetry:
        telemetry === undefined
          ? undefined
          : new GuardedTelemetry(telemetry, (error) => this.log.failed('the telemetry', error)),
      hasListeners: () => this.hub.has('handled'),
      emit: (event) => this.emitEvent(event),
      onLost: (loss) => this.lostEvents.observe(loss),
      onStoreFailure: (error) => this.log.error('looking into the event store failed; it is tried again', error),
      warn: (text) => this.log.warn(text),
      onResumeFailure: (error) => this.log.failed('going on after a pause', error),
    };
  }

  private hooks(): ProcessingHooks | undefined {
    const start = this.onProcessingStartHook as ProcessingHooks['start'];
    // Nest types it as always there, but sets it only if an app asks for it.
    const end = this.onProcessingEndHook as ProcessingHooks['end'];
    if (end === undefined && start === this.nestStartHook) return undefined;
    return { transportId: this.transportId, start, end };
  }

  private emitConnectionEvent(event: DriverEvent): void {
    if (event.type === 'status') this._status$.next(event.status);
    else this.hub.emit(event);
    publishConnectionEvent(event, this.options.connection.clientId);
    logConnectionEvent(this.log, event, this.options.connection.clientId, this.opened?.driver.describe());
  }

  private emitEvent(event: DeliveryEvent | CountingEvent): void {
    if (event.type === 'parked' || event.type === 'unparked' || event.type === 'gapOpen')
      logCountingEvent(this.log, event);
    else logDeliveryEvent(this.log, event);
    if (event.type !== 'handled') this.logHeldUp();
    this.hub.emit(event);
    publishDeliveryEvent(event, this.options.connection.clientId);
  }

  private logHeldUp(): void {
    const problems = new Set(this.opened?.failureProblems());
    for (const problem of problems) if (!this.loggedHeldUp.has(problem)) this.log.warn(problem);
    this.loggedHeldUp = problems;
  }

  private emitEventsLost(event: EventsLostEvent): void {
    logEventsLost(this.log, event);
    this.hub.emit(event);
  }

  private async drainAndClose(): Promise<void> {
    const { opened: subscriptions } = this;
    this.opened = undefined;
    if (subscriptions === undefined) {
      this._status$.next('closed');
      return;
    }
    this.logWait(subscriptions);
    const problem = await subscriptions.close();
    if (problem !== undefined) this.log.warn(problem.message);
  }

  /** A stop that takes seconds says what it waits for. */
  private logWait(subscriptions: Subscriptions): void {
    const { runningHandlers, publishes } = subscriptions.pending();
    if (runningHandlers === 0 && publishes === 0) return;
    this.log.log(
      `stopping: waiting up to ${this.options.drainTimeoutMs} ms for ${handlersText(runningHandlers, 'running ')} ` +
        `and ${publishes} dead letters in flight`,
    );
  }
}

/**
 * What `ServerStan.pause()` takes.
 * @publicApi
 */
export interface PauseOptions {
  readonly subject: string;
  /** When it goes on by itself. Unit: milliseconds. */
  readonly forMs?: number;
  /** Who pauses it, as health and `paused` report it. @defaultValue the client id */
  readonly by?: string;
}

/** Makes the driver of a server; tests replace it. */
type DriverFactory = (options: ResolvedConnectionOptions, clock: Clock) => Driver;

function handlersText(count: number, state = ''): string {
  return count === 1 ? `1 ${state}handler` : `${count} ${state}handlers`;
}
