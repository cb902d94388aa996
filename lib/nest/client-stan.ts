import type { OnApplicationBootstrap, OnApplicationShutdown } from '@nestjs/common';
import { ClientProxy } from '@nestjs/microservices';
import type { ReadPacket, WritePacket } from '@nestjs/microservices';
import { throwError } from 'rxjs';
import type { Observable } from 'rxjs';

import { isDoneWithin } from '../core/clock.js';
import type { Driver, StanStatus } from '../core/driver/driver.js';
import { DrainTimeoutError, NotConnectedError, StanClosedError } from '../core/errors/connection.js';
import { MessagePatternUnsupportedError } from '../core/errors/options.js';
import { GuardedTelemetry, getServerAddress } from '../core/observe/telemetry.js';
import { PublishObserver } from '../core/observe/publish-observer.js';
import { resolveClientOptions } from '../core/options/resolve-server.js';
import type { ResolvedClientOptions, StanClientOptions } from '../core/options/server-and-client.js';
import type { ResolvedConnectionOptions } from '../core/options/connection.js';
import { createEncoder } from '../core/payload/codec.js';
import type { StanEmitOptions } from '../core/payload/headers.js';
import type { PublishReceipt } from '../core/options/publish.js';
import type { StanRecord } from '../core/publishing/outgoing-event.js';
import { assertCancelable } from '../core/publishing/publish-timing.js';
import { Publisher, patternText } from '../core/publishing/publisher.js';
import { brokerNamesOf, driverFor } from '../drivers/choose-driver.js';
import { stanOptionNames } from '../drivers/stan/stan-option-names.js';
import { ClientConnection } from './client/client-connection.js';
import { EmittedEvent, PromisedOutcome } from './client/emitted-event.js';
import { registerIdleClient, unregisterIdleClient } from './diagnostics/shared-client-id.js';
import type { PayloadOf, SubjectOf } from './event-contract.js';
import { ClientEvents, clientEventNames } from './events/client-events.js';
import type { StanClientEvents } from './events/client-events.js';
import { checkListener } from './events/event-hub.js';
import { SafeLogger } from './log/log.js';
import { assertPattern } from './metadata/handler-metadata.js';
import { forcedCloseTimeoutMs, getRemainingDrainMs } from './shutdown/drain-budget.js';

/**
 * The Nest client that publishes. An event counts as emitted only when the server has acknowledged that it is stored.
 *
 * It connects with the first event, with `connect()`, or when the application has started, whichever comes first; a
 * start is not held up by an absent broker. It closes in `onApplicationShutdown`, which Nest calls after the handlers
 * of `ServerStan` have drained, so they can publish to the end. Server and client are two sessions with the server:
 * give each a `clientId` of its own.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor, naming the option
 * @publicApi
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- without a contract any event is taken
export class ClientStan<TEvents extends Record<string, any> = any>
  extends ClientProxy<StanClientEvents>
  implements OnApplicationBootstrap, OnApplicationShutdown
{
  private readonly logger = new SafeLogger(ClientStan.name);
  private readonly options: ResolvedClientOptions;
  private readonly publisher: Publisher;
  private readonly clientEvents: ClientEvents;
  private connection: ClientConnection | undefined;
  private closing: Promise<void> | undefined;

  constructor(
    options: StanClientOptions<TEvents>,
    private readonly makeDriver: (options: ResolvedConnectionOptions) => Driver = driverFor,
  ) {
    super();
    this.options = resolveClientOptions(options, stanOptionNames);
    this.logger.wantFields(this.options.logFields);
    this.clientEvents = new ClientEvents(this.options.connection, this.logger);
    this.publisher = this.makePublisher();
    registerIdleClient(this.options.connection);
  }

  /** The connection's states as they happen, the current one first. */
  override get status(): Observable<StanStatus> {
    // The class's type argument says string, since Nest's ClientsModule would not accept our own union for a
    // `customClass`. Only a driver's status is ever emitted.
    return super.status as Observable<StanStatus>;
  }

  /**
   * Resolves once a session is up, waiting for an absent broker until `reconnect.firstConnectTimeoutMs`. Idempotent;
   * later session losses are mended without it. Opens a closed or given-up client again.
   */
  async connect(): Promise<void> {
    await this.resetIfClosed();
    if (this.closing !== undefined) throw new StanClosedError('connect');
    await this.openConnection().connected;
  }

  /**
   * Waits until everything emitted has its outcome, at most `drainTimeoutMs`, fails the rest with `StanClosedError`, and
   * closes the session. Events that come later fail with `StanClosedError`. Idempotent, callable at any time; never
   * rejects.
   */
  close(): Promise<void> {
    unregisterIdleClient(this.options.connection);
    this.closing ??= this.drainAndClose();
    return this.closing;
  }

  /**
   * Emits an event, even without a subscriber. The observable emits one {@link PublishReceipt} and completes when the
   * server has stored the event, or it errors. If no subscriber handles the failure, it is logged and passed to
   * `on('publishError')`. `data` may be a `StanRecord`, made by `StanRecordBuilder`, to give the event an id, a key or
   * headers.
   */
  /* eslint-disable @typescript-eslint/no-unused-vars, @typescript-eslint/unified-signatures -- Nest's order of type arguments; a mistake is told about the payload, not about a union */
  override emit<TResult = PublishReceipt, _TInput = unknown, Subject extends SubjectOf<TEvents> = SubjectOf<TEvents>>(
    pattern: Subject,
    record: StanRecord<PayloadOf<TEvents, Subject>>,
  ): Observable<TResult>;
  override emit<TResult = PublishReceipt, _TInput = unknown, Subject extends SubjectOf<TEvents> = SubjectOf<TEvents>>(
    pattern: Subject,
    data: PayloadOf<TEvents, Subject>,
  ): Observable<TResult>;
  /* eslint-enable @typescript-eslint/no-unused-vars, @typescript-eslint/unified-signatures */
  override emit<TResult>(pattern: unknown, data: unknown): Observable<TResult> {
    const emitted = new EmittedEvent((error) => this.clientEvents.onUnhandledFailure(pattern, data, error));
    this.publisher.publish(pattern, data, undefined, emitted);
    // Nest lets the caller choose the type of the result, but it is always a receipt.
    return emitted as unknown as Observable<TResult>;
  }

  /** Emits an event; resolves once the server has stored it, else rejects. The fastest way. */
  emitAsync<Subject extends SubjectOf<TEvents>>(
    pattern: Subject,
    data: PayloadOf<TEvents, Subject>,
    options?: StanEmitOptions,
  ): Promise<PublishReceipt> {
    return new Promise((resolve) => {
      this.publisher.publish(pattern, data, options, new PromisedOutcome(resolve));
    });
  }

  /**
   * Takes back an event that was emitted with this `id` and `delayMs` or `at`. Resolves with false if none waits: it has gone
   * out, or never was there.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) on NATS Streaming, or if the id is no text; InvalidSubjectError for a
   * pattern; CancelFailedError if the server does not answer within `publishTimeoutMs`, or refuses: rejects with them
   */
  async cancel(pattern: SubjectOf<TEvents>, id: string): Promise<boolean> {
    const subject = assertPattern(pattern);
    assertCancelable(subject, id, this.isStan);
    if (this.closing !== undefined) throw new StanClosedError(`cancel an event for "${subject}"`);
    const { driver } = this.openConnection();
    return (await driver.cancel?.(subject, id, this.options.publish.publishTimeoutMs)) ?? false;
  }

  /**
   * An event bus has no requests: this does not compile, and through `ClientProxy` it errors with
   * `MessagePatternUnsupportedError`.
   */
  override send<TResult = never>(pattern: never): Observable<TResult> {
    return throwError(() => new MessagePatternUnsupportedError('send()', patternText(pattern)));
  }

  /**
   * Adds a listener for one kind of event; see {@link StanClientEvents}. A listener that throws is logged. For an
   * unknown name it logs a warning, since the listener is never called.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) if the listener is no function
   */
  override on<Type extends keyof StanClientEvents>(type: Type, listener: StanClientEvents[Type]): void {
    const warning = checkListener('ClientStan', clientEventNames, type, listener);
    if (warning !== undefined) this.logger.warn(warning);
    this.clientEvents.hub.on(type, listener);
  }

  /** Removes a listener that `on()` has added. */
  off<Type extends keyof StanClientEvents>(type: Type, listener: StanClientEvents[Type]): void {
    this.clientEvents.hub.off(type, listener);
  }

  /** Events without an outcome, and the bytes that count against `maxPendingPublishBytes`. */
  pending(): { readonly count: number; readonly bytes: number } {
    const ledger = this.connection?.ledger;
    return { count: this.publisher.pendingCount + (ledger?.pendingCount ?? 0), bytes: ledger?.pendingBytes ?? 0 };
  }

  /**
   * The node-nats-streaming client of the current session; with `jetstream()` the `NatsConnection`.
   * @throws NotConnectedError (STAN_NOT_CONNECTED) while there is none
   */
  unwrap<T>(): T {
    const native = this.connection?.driver.native();
    if (native === undefined) throw new NotConnectedError('unwrap the client');
    return native as T;
  }

  /** Nest's hook: starts to connect, without holding up the start of the application. */
  onApplicationBootstrap(): void {
    if (this.closing === undefined) this.openConnection();
  }

  /** Nest's hook: closes, after the servers of the application have. */
  onApplicationShutdown(): Promise<void> {
    this.closing ??= this.drainAndClose(getRemainingDrainMs(this.options.drainTimeoutMs));
    return this.closing;
  }

  /** What `StanOutbox` needs to encode events now and publish them later. @internal */
  get outboxAccess(): {
    readonly publisher: Publisher;
    readonly maxPendingBytes: number;
    readonly getMaxDataBytes: Driver['maxDataBytes'];
  } {
    return {
      publisher: this.publisher,
      maxPendingBytes: this.options.publish.maxPendingPublishBytes,
      getMaxDataBytes: (subject, headerBytes) => this.connection?.driver.maxDataBytes(subject, headerBytes),
    };
  }

  protected dispatchEvent<T = PublishReceipt>(packet: ReadPacket): Promise<T> {
    return this.emitAsync(packet.pattern as never, packet.data as never) as Promise<T>;
  }

  protected publish(packet: ReadPacket, callback: (packet: WritePacket) => void): () => void {
    callback({ err: new MessagePatternUnsupportedError('send()', patternText(packet.pattern)), isDisposed: true });
    return () => undefined;
  }

  private get isStan(): boolean {
    return this.options.connection.driver === undefined;
  }

  /** Clears a closed or given-up connection away, so that a new one can be opened. */
  private async resetIfClosed(): Promise<void> {
    const { closing, connection } = this;
    await closing;
    // If close() was called again meanwhile, the client stays closed.
    if (closing !== undefined && this.closing === closing) this.closing = undefined;
    if (connection?.isOver) await this.discard(connection);
  }

  private makePublisher(): Publisher {
    const { options } = this;
    const { connection, serializer, telemetry } = options;
    const observer = new PublishObserver({
      telemetry:
        telemetry === undefined
          ? undefined
          : new GuardedTelemetry(telemetry, (error) => this.logger.failed('the telemetry', error)),
      hasListeners: () => this.clientEvents.hub.has('publishSettled'),
      emit: (event) => this.clientEvents.hub.emit(event),
    });
    const warn = (text: string): void => this.logger.warn(text);
    return new Publisher({
      options,
      observer,
      warn,
      encoder: createEncoder(serializer, warn),
      connection: {
        clientId: connection.clientId,
        ...brokerNamesOf(connection),
        ...getServerAddress(connection.servers),
      },
      toSubject: assertPattern,
      dispatchHook: {
        isSet: () => this.onDispatchHook !== undefined,
        getMetadata: (pattern, data) =>
          (this.createPacket(pattern, data) as ReadPacket & { readonly metadata?: unknown }).metadata,
      },
      isClosed: () => this.closing !== undefined,
      isStan: this.isStan,
      ledger: () => this.connection?.ledger,
      openLedger: () => this.openConnection().ledger,
    });
  }

  /** The current connection. Opens one at the start, and again if the last one could never connect. */
  private openConnection(): ClientConnection {
    const { connection } = this;
    if (connection !== undefined) return connection;
    unregisterIdleClient(this.options.connection);
    const driver = this.makeDriver(this.options.connection);
    const opened = new ClientConnection(driver, this.options, (event) => {
      if (event.type === 'status') this._status$.next(event.status);
      this.clientEvents.onConnectionEvent(event, driver);
    });
    this.connection = opened;
    // If close() has taken it already, close() also ends it.
    opened.connected.catch(() => this.connection === opened && void this.discard(opened));
    return opened;
  }

  private async discard(connection: ClientConnection): Promise<void> {
    if (this.connection === connection) this.connection = undefined;
    await connection.discard();
  }

  private async drainAndClose(drainTimeoutMs = this.options.drainTimeoutMs): Promise<void> {
    const isDrained = await isDoneWithin(drainTimeoutMs, this.drain());
    if (!isDrained) this.logger.warn(new DrainTimeoutError(drainTimeoutMs, 0, this.pending().count).message);
    this.publisher.abort();
    const { connection } = this;
    this.connection = undefined;
    if (connection === undefined) this._status$.next('closed');
    else await connection.close(isDrained ? undefined : forcedCloseTimeoutMs);
  }

  private async drain(): Promise<void> {
    // Events that a serializer still works on reach the ledger first.
    await this.publisher.drain();
    await this.connection?.ledger.drain();
  }
}
