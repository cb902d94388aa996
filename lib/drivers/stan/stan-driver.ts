import { randomBytes } from 'node:crypto';

import type {
  BrokerNames,
  BrokerDescription,
  Driver,
  DriverEventListener,
  DriverMessage,
  DriverSubscription,
  DriverSubscriptionRequest,
  LastEvent,
  PublishAttemptDone,
} from '../../core/driver/driver.js';
import { createProbeRequest } from '../../core/driver/driver.js';
import type { StanError } from '../../core/errors/base.js';
import {
  ClientReplacedError,
  ConnectTimeoutError,
  DuplicateClientIdError,
  SessionLostError,
  StanClosedError,
  SubscribeFailedError,
} from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import type { Problem } from '../../core/reports/problems.js';
import { afterAtMost, isDoneWithin, queueMicrotask } from '../../core/util/clock.js';
import type { EncodedData } from '../../core/util/encoded-data.js';
import { CoreClient } from '../shared/core-client.js';
import { Reconnector } from '../shared/reconnector.js';
import type { FailedAttempt, DriverDependencies } from '../shared/reconnector.js';
import { DataLimit } from './publish-message.js';
import { startReplyTimeout } from './reply-timeout.js';
import type { VendorConnect } from './stan-client.js';
import { createStanCore } from './stan-core.js';
import { hasDuplicateInProcess, registerClient } from './stan-error-mapping.js';
import { StanSession } from './stan-session.js';
import type { StanSessionListener } from './stan-session.js';
import { StanSubscriptions } from './stan-subscriptions.js';

export const stanBroker: BrokerNames = { broker: 'NATS Streaming', messagingSystem: 'nats_streaming' };

/** Dependencies that tests replace. */
export interface StanDriverSetup extends DriverDependencies {
  /** Instead of node-nats-streaming's own `connect()`. */
  readonly vendorConnect?: VendorConnect | undefined;
}

interface OpenedSession {
  readonly session: StanSession;
  readonly serverChanged: boolean;
}

/**
 * If the server has dropped this client and then rejects it this many times in a row with "clientID already
 * registered", another live process has the id. The server checks the holder each time, and would have removed a dead
 * one.
 */
const maxDuplicateIdRejections = 3;

/** How long another client of this process may take to release the id, for example if an app restarts in its process. */
const clientIdReleaseMs = 700;

/** A permission problem is considered fixed once the server has not reported it for this long. */
const permissionProblemMs = 120_000;

/** The driver for node-nats-streaming. It has one client id and one session at a time, and replaces a lost session. */
export class StanDriver implements Driver {
  readonly isMigrationSource = true;
  readonly core: CoreClient;
  private readonly reconnector: Reconnector;
  private readonly vendorConnect: VendorConnect | undefined;
  private readonly subscriptions: StanSubscriptions;
  private dataLimit: DataLimit;
  private session: StanSession | undefined;
  private lastSession: StanSession | undefined;
  /**
   * Counts the signs that STAN has restarted without its state. The id of the NATS server does not always show that,
   * since with `-ns` the two are separate processes.
   */
  private possibleRestartCount = 0;
  private attemptCount = 0;
  private unregister: () => void = () => undefined;

  constructor(
    private options: ResolvedConnectionOptions,
    { vendorConnect, ...surroundings }: StanDriverSetup = {},
  ) {
    this.vendorConnect = vendorConnect;
    this.dataLimit = new DataLimit(options.clientId);
    const host = { isUp: () => this.isReady(), onGivenUp: () => this.unregister() };
    this.reconnector = new Reconnector(options.reconnect, host, surroundings);
    this.subscriptions = new StanSubscriptions(options, this.reconnector, () => this.session);
    const transport = createStanCore(() => this.session);
    this.core = new CoreClient(transport, this.reconnector, options.connectTimeoutMs);
  }

  isReady(): boolean {
    return this.session?.isReady() ?? false;
  }

  maxDataBytes(subject: string, headerBytes: number): number | undefined {
    const limitBytes = this.session?.maxPayloadBytes();
    return limitBytes === undefined ? undefined : this.dataLimit.get(limitBytes, subject, headerBytes);
  }

  native(): unknown {
    return this.session?.native;
  }

  describe(): BrokerDescription {
    return { broker: stanBroker.broker, afterTransportLost: 'reconnecting to resume the session' };
  }

  problems(): readonly Problem[] {
    return this.reconnector.problems.list();
  }

  on(listener: DriverEventListener): () => void {
    return this.reconnector.on(listener);
  }

  connect(): Promise<void> {
    return this.reconnector.connect(() => this.openFirst());
  }

  publish(subject: string, data: EncodedData, done: PublishAttemptDone, headerText: string): void {
    const session = this.session;
    if (session !== undefined) {
      session.publish(subject, data, done, headerText);
      return;
    }
    const cause = this.reconnector.whyNotUp('publish');
    queueMicrotask(() => done({ outcome: 'not-sent', cause }, ''));
  }

  checkServer(): void {
    this.session?.checkServer();
  }

  subscribe(
    request: DriverSubscriptionRequest,
    onMessage: (message: DriverMessage) => void,
    previous?: DriverSubscription,
  ): Promise<DriverSubscription> {
    return this.subscriptions.add(request, onMessage, previous).finally(() => this.reportIfConnected());
  }

  openDiscovery(subject: string, onMessage: (data: Uint8Array) => void): (data: Buffer, to?: string) => void {
    this.session?.subscribeCore(subject, onMessage);
    this.reconnector.on(({ type }) => {
      if (type === 'sessionRestored') this.session?.subscribeCore(subject, onMessage);
    });
    return (data, to = subject) => this.session?.publishCore(to, data);
  }

  /** STAN has no request to create a channel, but creates one for its first subscriber. */
  async ensureChannel(subject: string): Promise<void> {
    const subscription = await this.subscribe(createProbeRequest(subject, 'new'), () => undefined);
    await subscription.close();
  }

  /** STAN does not report that a channel is empty, so only silence shows it. */
  async readLast(subject: string, emptyAfterMs: number): Promise<LastEvent | undefined> {
    let last = undefined as LastEvent | undefined;
    const { promise: waiting, resolve: stopWaiting }: PromiseWithResolvers<void> = Promise.withResolvers();
    const request = createProbeRequest(subject, 'lastReceived');
    const subscription = await this.subscribe(request, ({ timestampNs, headerText, data }) => {
      last = { timestampNs, headerText, data };
      stopWaiting();
    });
    const cancelTimeout = startReplyTimeout(this.reconnector.clock, emptyAfterMs, () => stopWaiting(), afterAtMost);
    await waiting;
    cancelTimeout();
    await subscription.close();
    if (last === undefined && !this.isReady()) throw this.reconnector.whyNotUp('subscribe');
    return last;
  }

  close(withinMs = Infinity): Promise<void> {
    return this.reconnector.close(() => this.end(withinMs));
  }

  private async openFirst(): Promise<void> {
    this.unregister = registerClient(this.options);
    const startedAtMs = this.reconnector.clock.nowMs();
    const isLocalDuplicate = (error: StanError): boolean =>
      error instanceof DuplicateClientIdError &&
      hasDuplicateInProcess(this.options) &&
      this.reconnector.clock.nowMs() - startedAtMs > clientIdReleaseMs;
    // Report a wrong configuration at once, instead of retrying for a minute.
    await this.openWithin(
      this.options.reconnect.firstConnectTimeoutMs,
      (error) => !error.retryable || isLocalDuplicate(error),
    );
  }

  /** Retries with backoff until a session is up, `limitMs` has elapsed, or an error is final. */
  private openWithin(
    limitMs: number | undefined,
    isFinal: (error: StanError) => boolean,
    onFailed?: (failed: FailedAttempt) => void,
  ): Promise<OpenedSession> {
    const open = async (): Promise<OpenedSession> => {
      const session = await this.openOnce();
      return { session, serverChanged: this.adopt(session) };
    };
    return this.reconnector.repeat(open, {
      action: 'connect',
      limitMs,
      isFinal,
      onFailed: (failed) => {
        onFailed?.(failed);
        this.reconnector.connectFailed(failed);
      },
    });
  }

  /** A script or worker thread in a service's pod derives the same publisher id as the service. Switches at most once. */
  private switchToUniqueId(): boolean {
    const { clientIdSource, ...options } = this.options;
    if (clientIdSource !== 'publisher') return false;
    this.options = { ...options, clientId: `${options.clientId}-${randomBytes(4).toString('hex')}` };
    this.dataLimit = new DataLimit(this.options.clientId);
    return true;
  }

  private async openOnce(): Promise<StanSession> {
    const listener: StanSessionListener = {
      onTransportLost: () => this.transportLost(session),
      onTransportRestored: (isOtherServer) => this.transportRestored(session, isOtherServer),
      onSilent: () => this.serverSilent(session),
      onResponsive: (silentMs) => this.serverResponsive(session, silentMs),
      onLost: (error, isUnknownClient) => this.sessionLost(session, error, isUnknownClient),
      onWarning: (error) => this.reconnector.emit({ type: 'warning', error }),
      onRefused: (error) => this.reconnector.report('login', { kind: 'connection' }, error),
      onReconnectFailed: (error, retryInMs) => this.reconnector.reconnectFailed(error, retryInMs),
      onForbidden: (subject, action) => this.reportForbidden(subject, action),
    };
    const session: StanSession = new StanSession(this.options, listener, {
      possibleRestartCount: this.possibleRestartCount,
      clock: this.reconnector.clock,
      vendorConnect: this.vendorConnect,
    });
    this.attemptCount += 1;
    try {
      await session.open(this.attemptCount - 1, this.reconnector.stopped);
    } catch (error) {
      if (error instanceof DuplicateClientIdError && this.switchToUniqueId()) return this.openOnce();
      // NATS responded and STAN did not, so the next response may come from a restarted STAN server.
      if (error instanceof ConnectTimeoutError && session.receivedServerInfo()) this.possibleRestartCount += 1;
      throw error;
    }
    return session;
  }

  /**
   * Makes `session` the current session. Returns true if the server may have changed since the previous session.
   * @throws StanError if close() was called or the session was lost in the meantime
   */
  private adopt(session: StanSession): boolean {
    if (this.reconnector.stopped.aborted) {
      void session.close();
      throw new StanClosedError('connect');
    }
    if (!session.isAlive()) throw new SessionLostError(this.options.clientId, 'it closed right after it opened');
    const serverChanged = this.lastSession !== undefined && !session.isAtSameServerAs(this.lastSession);
    this.lastSession = session;
    this.session = session;
    this.core.resubscribe();
    this.reconnector.markUp();
    return serverChanged;
  }

  private transportLost(session: StanSession): void {
    if (session !== this.session) return;
    this.reconnector.emit({ type: 'transportLost' });
    this.reconnector.setStatus('reconnecting');
  }

  private transportRestored(session: StanSession, isOtherServer: boolean): void {
    if (session !== this.session) return;
    this.reconnector.problems.clear('login');
    this.reconnector.emit({ type: 'transportRestored' });
    this.reconnector.markUp();
    if (isOtherServer) void this.renewSubscriptions(session);
    else this.reportIfConnected();
  }

  private serverSilent(session: StanSession): void {
    if (session !== this.session) return;
    this.reconnector.emit({ type: 'serverSilent' });
    this.reconnector.setStatus('reconnecting');
  }

  private serverResponsive(session: StanSession, silentMs: number): void {
    if (session !== this.session) return;
    this.reconnector.emit({ type: 'serverAnswered', silentMs });
    this.reconnector.markUp();
    // With an external NATS server (`-ns`), STAN may have restarted.
    void this.renewSubscriptions(session);
  }

  private async renewSubscriptions(session: StanSession): Promise<void> {
    // The renewal may wait for a long job.
    this.reportIfConnected();
    await this.subscriptions.renewAll(session);
    this.reportIfConnected();
  }

  private sessionLost(session: StanSession, error: StanError, isUnknownClient: boolean): void {
    if (session !== this.session) return;
    this.session = undefined;
    if (isUnknownClient) this.possibleRestartCount += 1;
    this.reconnector.emit({ type: 'sessionLost', error });
    this.reconnector.setStatus('reconnecting');
    void this.reopen(isUnknownClient);
  }

  /** Never rejects: the outcome is emitted as an event. */
  private async reopen(isUnknownClient: boolean): Promise<void> {
    const startedAt = this.reconnector.clock.nowMs();
    let attempts = 1;
    try {
      const { session, serverChanged } = await this.openWithin(
        this.options.reconnect.giveUpAfterMs,
        this.replacementDetector(isUnknownClient),
        ({ attempt }) => (attempts = attempt + 1),
      );
      const downMs = Math.round(this.reconnector.clock.nowMs() - startedAt);
      this.reconnector.problems.clear('login');
      this.reconnector.emit({ type: 'sessionRestored', downMs, attempts, serverChanged });
      await this.subscriptions.attachAll(session);
      this.reportIfConnected();
    } catch (error) {
      this.reconnector.giveUp(this.finalError(error as StanError, isUnknownClient));
    }
  }

  private replacementDetector(isUnknownClient: boolean): (error: StanError) => boolean {
    let rejections = 0;
    return (error) => {
      rejections = error instanceof DuplicateClientIdError ? rejections + 1 : 0;
      return isUnknownClient && rejections >= maxDuplicateIdRejections;
    };
  }

  private finalError(error: StanError, isUnknownClient: boolean): StanError {
    const replaced = isUnknownClient && error instanceof DuplicateClientIdError;
    return replaced ? new ClientReplacedError(this.options.clientId, { cause: error }) : error;
  }

  private reportForbidden(subject: string, action: 'publish' | 'subscribe'): void {
    if (action === 'subscribe' && this.core.onRefused(subject)) return;
    const isForAcks = action === 'subscribe' && subject.endsWith('.>');
    const timeoutEffect = isForAcks ? 'publishes time out' : 'the request times out';
    const effect = subject === '_INBOX.>' ? 'handled events are redelivered' : timeoutEffect;
    const reason = `this user may not ${action} to it, so ${effect}`;
    const advice = `add "${subject}" to its permissions to ${action}`;
    const error = new SubscribeFailedError(subject, reason, { advice, about: `permission for "${subject}"` });
    this.reconnector.report(`permission ${subject}`, { kind: 'permission' }, error, permissionProblemMs);
  }

  private async end(withinMs: number): Promise<void> {
    const stepMs = Math.min(withinMs, this.options.connectTimeoutMs);
    this.unregister();
    const session = this.session;
    if (session !== undefined) {
      const closing = this.subscriptions.closeAll();
      await (withinMs === Infinity ? closing : isDoneWithin(stepMs, closing, this.reconnector.clock));
      const problem = await session.close(stepMs);
      if (problem !== undefined) this.reconnector.emit({ type: 'warning', error: problem });
    }
    this.session = undefined;
  }

  /** Reports `connected` once every subscription is restored. */
  private reportIfConnected(): void {
    const { session } = this;
    // Returns early, since this is called after each subscription and checks all of them.
    if (this.reconnector.isConnected) return;
    if (session?.isReady() && this.subscriptions.areAttachedTo(session)) this.reconnector.setStatus('connected');
  }
}
