import type { LagOf, SubscriptionLag } from '../channel-info.js';
import type { StanEventStore } from '../event-store.js';
import { StanConnectionOptions } from './connection.js';
import type { ResolvedConnectionOptions } from './connection.js';
import { isServiceName, serviceNameExpected } from './service.js';
import { StanPublishOptions } from './publish.js';
import type { PublishReceipt, ResolvedPublishOptions, StanPublishContract } from './publish.js';
import { Expect, ExpectDurationMs, ExpectGroup, isObject } from './rules.js';
import { StanSubscriptionOptions, legalSubjectExpected, subjectProblem } from './subscription.js';

/**
 * Limits for shutting down a server or a client.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanDrainOptions {
  /**
   * Time for running handlers to finish, acks to be sent and publishes to be flushed when closing. The close request to
   * the server follows and takes milliseconds, or up to twice `connectTimeoutMs` if the server does not answer.
   * Unit: milliseconds, 1 to 2147483647. Keep it above the slowest handler and well below the grace period of whatever
   * stops the process; events not finished by then are redelivered.
   * @defaultValue 10000
   */
  @ExpectDurationMs({ min: 1 })
  readonly drainTimeoutMs?: number = 10_000;
}

/**
 * Telemetry of a server or a client.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanTelemetryOptions {
  /**
   * Tracing, such as `openTelemetry()` of `nestjs-stan/opentelemetry`. Without it nothing is traced.
   * Limits: an object with the methods `publish` and `handle`.
   */
  @Expect(
    'an object with the methods publish() and handle(), such as openTelemetry()',
    (value) => hasMethod(value, 'publish') && hasMethod(value, 'handle'),
  )
  readonly telemetry?: StanTelemetry;
  /**
   * Whether the app's own logger gets log lines as objects, with `message` and fields such as `subject`, `sequence` and
   * `handler`. Default: Nest's JSON logger, pino and winston get fields, any other logger gets text.
   */
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly logFields?: boolean;
}

/**
 * What `ServerStan` takes besides the options that it shares with `ClientStan`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @internal
 */
export class OwnServerOptions {
  /**
   * The name of the service, from which its handlers get safe defaults under those of `subscription`: one queue group that
   * is durable and begins with the first event, `retry`, 10 deliveries that no outage uses up, dead letters on `<service>:dead`; and pauses on
   * `<service>:control`. `StanModule.forRoot()` sets it, and a server without handlers then opens no session.
   * Limits: letters, digits, `_` and `-`, 1 to 64 of them; one name per service.
   */
  @Expect(serviceNameExpected, isServiceName)
  readonly service?: string;
  /** Defaults for every handler; a handler's own options override them one by one. */
  @ExpectGroup(StanSubscriptionOptions)
  readonly subscription?: StanSubscriptionOptions;
  /**
   * Decodes the bytes of events, sync or async. Default: JSON.
   * Limits: an object with a method `deserialize`. Events on which it throws never reach a handler: see `onUndecodable`.
   * If it throws a `RetryLaterException`, because a schema registry is away for example, the event is read again later.
   * Source: Nest microservices 12.1.1 interfaces/deserializer.interface.d.ts.
   */
  @Expect('an object with a method deserialize()', (value) => hasMethod(value, 'deserialize'))
  readonly deserializer?: StanDeserializer;
  /**
   * Accepted so that server and client can share one options object; not used, because events have no replies.
   * Source: Nest microservices 12.1.1 interfaces/serializer.interface.d.ts.
   */
  @Expect('an object with a method serialize()', (value) => hasMethod(value, 'serialize'))
  readonly serializer?: StanSerializer;
  /**
   * Records which events have counted, for handlers with `version` or `inbox`. A function is called at start, so that it
   * can get the store from the app.
   * Limits: a `StanEventStore`, or a function that returns one.
   */
  @Expect('a StanEventStore, or a function that returns one', isStoreOrFunction)
  readonly store?: StanEventStore | (() => StanEventStore);
  /**
   * Finds events that the channel's limits dropped while the service was away; they are logged and emitted as `eventsLost`.
   * For STAN only, which reports them on its monitoring port alone. `StanMetrics` passes its own `lag` on to the server.
   * Limits: a `StanLag`.
   */
  @Expect('a StanLag', (value) => hasMethod(value, 'of'))
  readonly lag?: StanLagSource;
  /**
   * The channel that stores which subjects of this service are paused, such as `orders:control`, for `nestjs-stan pause`.
   * Pauses then hold for all instances, and over restarts. Limits: a legal subject that nothing else uses.
   */
  @Expect(legalSubjectExpected, (value) => subjectProblem(value) === undefined)
  readonly control?: string;
}

/**
 * A `StanLag`, or whatever tells the lag of a subscription as it does.
 * @publicApi
 */
export interface StanLagSource {
  of(subject: string, who: LagOf): Promise<SubscriptionLag | undefined>;
}

/**
 * The options of `ServerStan`. The publish options are for its dead letters.
 * @publicApi
 */
export interface StanServerOptions
  extends StanConnectionOptions, StanPublishOptions, StanDrainOptions, StanTelemetryOptions, OwnServerOptions {}

/** The groups that {@link StanServerOptions} consists of. */
export const serverOptionGroups = [
  ...[StanConnectionOptions, StanPublishOptions, StanDrainOptions],
  ...[StanTelemetryOptions, OwnServerOptions],
];

/**
 * What `ClientStan` takes besides the options that it shares with `ServerStan`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @internal
 */
export class OwnClientOptions {
  /**
   * Encodes the bytes of events, sync or async. Default: the plain JSON of the data.
   * Limits: an object with a method `serialize`. Every listener of the subject must be able to decode its output.
   * Source: Nest microservices 12.1.1 interfaces/serializer.interface.d.ts.
   */
  @Expect('an object with a method serialize()', (value) => hasMethod(value, 'serialize'))
  readonly serializer?: StanSerializer;
  /**
   * What this client may publish: payloads are checked before they are sent, and subjects that are not in it are refused.
   * Limits: a contract made by `defineEvents()`, or some of its subjects by `pick()`.
   */
  @Expect('a contract made by defineEvents()', (value) => hasMethod(value, 'toWire'))
  readonly contract?: StanPublishContract;
}

/**
 * The options of `ClientStan`.
 * @publicApi
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- without a contract any event is taken
export interface StanClientOptions<TEvents extends Record<string, any> = any>
  extends StanConnectionOptions, StanPublishOptions, StanDrainOptions, StanTelemetryOptions, OwnClientOptions {
  readonly contract?: StanPublishContract<TEvents>;
}

/** The groups that {@link StanClientOptions} consists of. */
export const clientOptionGroups = [
  ...[StanConnectionOptions, StanPublishOptions, StanDrainOptions],
  ...[StanTelemetryOptions, OwnClientOptions],
];

export interface ResolvedServerOptions {
  readonly service: string | undefined;
  readonly connection: ResolvedConnectionOptions;
  readonly publish: ResolvedPublishOptions;
  /** Validated and copied, still without our defaults: a handler's options go between. */
  readonly subscription: StanSubscriptionOptions;
  readonly drainTimeoutMs: number;
  readonly deserializer: StanDeserializer | undefined;
  readonly store: StanEventStore | (() => StanEventStore) | undefined;
  readonly control: string | undefined;
  readonly telemetry: StanTelemetry | undefined;
  readonly logFields: boolean | undefined;
  readonly lag: StanLagSource | undefined;
}

export interface ResolvedClientOptions {
  readonly connection: ResolvedConnectionOptions;
  readonly publish: ResolvedPublishOptions;
  readonly drainTimeoutMs: number;
  readonly serializer: StanSerializer | undefined;
  readonly contract: StanPublishContract | undefined;
  readonly telemetry: StanTelemetry | undefined;
  readonly logFields: boolean | undefined;
}

type Methods = StanLagSource & StanSerializer & StanDeserializer & StanTelemetry & StanPublishContract;

function hasMethod(value: unknown, name: keyof Methods): boolean {
  return isObject(value) && typeof (value as Record<string, unknown>)[name] === 'function';
}

function isStoreOrFunction(value: unknown): boolean {
  return typeof value === 'function' || isEventStore(value);
}

export function isEventStore(value: unknown): value is StanEventStore {
  return isObject(value) && typeof (value as Partial<StanEventStore>).advance === 'function';
}

/**
 * Turns an event into bytes, in the shape of Nest's serializers: it gets the packet `{ pattern, data }` and returns bytes or
 * text, which are sent as they are, or a packet, whose `data` is sent as JSON.
 * @publicApi
 */
export interface StanSerializer {
  serialize(packet: unknown, options?: Record<string, unknown>): unknown;
}

/**
 * Turns bytes into an event, in the shape of Nest's deserializers: it gets the bytes and `{ channel }`, the subject, and
 * returns the data, or a packet with `pattern` and `data`. What it returns is what the handler gets: bytes stay bytes. A
 * packet's `metadata: { id, key, headers }` is what the handler's `StanContext` shows as id, key and headers of the event,
 * over those that were sent beside it.
 * @publicApi
 */
export interface StanDeserializer {
  deserialize(bytes: Buffer, options?: Record<string, unknown>): unknown;
}

/**
 * What is known of a publish while it is under way. Never the event's data.
 * @publicApi
 */
export interface PublishAbout {
  readonly subject: string;
  readonly clientId: string;
  /** Of the payload; `undefined` until an asynchronous serializer has answered, and if the event was refused. */
  bytes: number | undefined;
  /** What goes beside the payload. A subscriber of the channel's `start` may add to it. */
  readonly headers: Map<string, string>;
  /** What the broker is called: `NATS Streaming`, or `JetStream`. */
  readonly broker: string;
  /** What OpenTelemetry's `messaging.system` is: `nats_streaming`, or `nats_jetstream`. */
  readonly messagingSystem: string;
  /** The server's host, if the client knows one server only. */
  readonly serverAddress: string | undefined;
  readonly serverPort: number | undefined;
  /** Set when the server has stored the event. */
  receipt?: PublishReceipt;
  /** Set when it is not known to be stored. */
  error?: unknown;
}

/**
 * What is known of one run of a handler. Never the event's data.
 * @publicApi
 */
export interface HandleAbout {
  readonly subject: string;
  /** The subject of the handler, if it is a pattern: it stays the same for all events, as labels of metrics must. */
  readonly pattern?: string;
  readonly sequence: number;
  /** When the server stored the event. */
  readonly timestamp: Date;
  /** The handler's method, as far as it is known. */
  readonly handler: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
  readonly clientId: string;
  /** Deliveries of this event by the server's count, this one included. */
  readonly deliveries: number;
  /** Of the payload. */
  readonly bytes: number;
  readonly headers: ReadonlyMap<string, string>;
  /** What the broker is called: `NATS Streaming`, or `JetStream`. */
  readonly broker: string;
  /** What OpenTelemetry's `messaging.system` is: `nats_streaming`, or `nats_jetstream`. */
  readonly messagingSystem: string;
  /** The server's host, if the client knows one server only. */
  readonly serverAddress: string | undefined;
  readonly serverPort: number | undefined;
  /** The trace of the run, set by tracing; log lines about the delivery show it. */
  traceId?: string;
  /** Set when the run has failed. */
  error?: unknown;
}

/**
 * What became of an event after a run of its handler: acked; left `unacked` by a handler of the ack mode `'manual'`; what
 * follows a failure (see `AfterFailure`); stored on the dead-letter subject, or not.
 * @publicApi
 */
export type HandleOutcome =
  'acked' | 'unacked' | 'retry' | 'redelivery' | 'givenUp' | 'lost' | 'deadLettered' | 'deadLetterFailed';

/**
 * The interface for tracing, for server and client alike; `openTelemetry()` of `nestjs-stan/opentelemetry` is one.
 *
 * `publish` and `handle` call `run` at once, inside their own context, and return its result. If they throw, the error is
 * logged, and `run` is called unless they have done so.
 * @publicApi
 */
export interface StanTelemetry {
  /** Around a publish, from `emit()` until its outcome. May add headers, which go out as far as there is room for them. */
  publish<T>(about: PublishAbout, headers: Map<string, string>, run: () => T): T;
  /** Adds the current trace to the headers of an event in `StanOutbox.add()`. `publish` later finds it there. */
  inject?(headers: Map<string, string>): void;
  /** Around one run of a handler. */
  handle<T>(about: HandleAbout, headers: ReadonlyMap<string, string>, run: () => T): T;
  /** Called once after each run with the outcome for the event; `about` is the object that `handle` got. */
  settled?(about: HandleAbout, outcome: HandleOutcome): void;
}
