import { systemClock } from '../../core/clock.js';
import type { Driver } from '../../core/driver/driver.js';
import { ConnectFailedError, ConnectTimeoutError, DuplicateClientIdError } from '../../core/errors/connection.js';
import { resolveConnectionOptions } from '../../core/options/resolve-server.js';
import { uniqueClientId } from '../../core/options/connection.js';
import { JetStreamApi, JetStreamApiError } from '../../drivers/jetstream/jetstream-api.js';
import { closeConnection, openConnection } from '../../drivers/jetstream/connection/jetstream-connection.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { StanDriver } from '../../drivers/stan/stan-driver.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { StanMonitoring } from '../../monitoring/index.js';
import { assertSameSystem } from './same-system.js';
import type { JetStreamEndpoint, Endpoints, StanEndpoint } from './endpoints.js';

/** How to reach both servers; user, password and token may stand in the URLs. */
export interface EndpointOptions {
  readonly servers: string;
  readonly cluster: string;
  /** The monitoring URLs of all its servers, joined by commas. */
  readonly monitoring: string;
  /** Options of the STAN server's client, such as `tls`. */
  readonly connection?: object | undefined;
  /** The server with JetStream. */
  readonly to: string;
  /** Options of its client, such as `tls` and `authenticator`. */
  readonly toConnection?: object | undefined;
  /** How long either server may stay away at first, in milliseconds. */
  readonly timeoutMs: number;
}

/**
 * Connects to both sides, lets `work` use them, and closes what it has opened.
 * @param stop - ends the work wherever it is, and rejects with its reason
 * @throws StanError if one cannot be reached
 */
export async function withEndpoints<Result>(
  options: EndpointOptions,
  work: (endpoints: Endpoints) => Promise<Result>,
  stop: AbortSignal = new AbortController().signal,
): Promise<Result> {
  const connection = await connectJetStream(options, stop);
  const drivers = new Set<Driver>();
  try {
    const stan = createStanEndpoint(options, drivers);
    const working = assertSameSystem(stan).then(() => work({ stan, jetstream: createJetStreamEndpoint(connection) }));
    return await Promise.race([working, rejectOnAbort(connection, stop)]);
  } catch (error) {
    throw isConnectionLost(error)
      ? new JetStreamApiError(`the connection is lost: ${error.message}`, 503, 0, { cause: error })
      : error;
  } finally {
    await Promise.all([...drivers].map((driver) => driver.close()));
    await closeConnection(connection);
  }
}

/**
 * Rejects once the work is stopped. JetStream's connection ends first: to work that goes on for a moment, a session with STAN
 * that is closed looks like a durable without unacked events, and nothing must be written for that.
 */
async function rejectOnAbort(connection: NatsConnection, stop: AbortSignal): Promise<never> {
  await untilAborted(stop);
  await closeConnection(connection);
  throw stop.reason;
}

async function untilAborted(stop: AbortSignal): Promise<void> {
  if (!stop.aborted) await new Promise((resolve) => stop.addEventListener('abort', resolve, { once: true }));
}

/** Thrown by the client of the nats-server itself, whatever was under way. Source: @nats-io/nats-core 3.3.1 lib/errors.js. */
const connectionErrors: readonly string[] = [
  'ClosedConnectionError',
  'ConnectionError',
  'DrainingConnectionError',
  'RequestError',
  'TimeoutError',
];

const isConnectionLost = (error: unknown): error is Error =>
  error instanceof Error && connectionErrors.includes(error.name);

function createStanEndpoint(options: EndpointOptions, drivers: Set<Driver>): StanEndpoint {
  const { servers, cluster: clusterId, monitoring, connection = {}, timeoutMs } = options;
  return {
    servers,
    clusterId,
    monitoring: new StanMonitoring({ url: monitoring }),
    open: async (clientId) => {
      const reconnect = { firstConnectTimeoutMs: timeoutMs };
      const driver = new StanDriver(
        resolveConnectionOptions({ clusterId, clientId, servers, reconnect, connection }, stanOptionNames),
      );
      drivers.add(driver);
      await connect(driver).catch((error: unknown) => {
        throw withAdvice(error, 'start it, or check --servers and --cluster');
      });
      return driver;
    },
  };
}

/** A refusal may come from a question to a dead process that is still open; after this time the question is over. */
const duplicateIdProbeMs = 500;

/** A server that is away is tried again until its time is over, a client id that a live process has is not. */
async function connect(driver: Driver): Promise<void> {
  let firstRefusedAtMs = Infinity;
  let stopListening: () => void = () => undefined;
  const isHeld = new Promise<never>((_, reject) => {
    stopListening = driver.on((event) => {
      if (event.type !== 'connectAttemptFailed') return;
      const { error } = event;
      const nowMs = systemClock.nowMs();
      if (!(error instanceof DuplicateClientIdError)) firstRefusedAtMs = Infinity;
      else if (nowMs - firstRefusedAtMs > duplicateIdProbeMs) reject(error);
      else firstRefusedAtMs = Math.min(firstRefusedAtMs, nowMs);
    });
  });
  await Promise.race([driver.connect(), isHeld]).finally(stopListening);
}

async function connectJetStream(
  { to, cluster, toConnection = {}, timeoutMs }: EndpointOptions,
  stop: AbortSignal,
): Promise<NatsConnection> {
  const clientId = uniqueClientId('nestjs-stan-migrate');
  const options = resolveConnectionOptions(
    { clusterId: cluster, clientId, servers: to, connectTimeoutMs: timeoutMs, connection: toConnection },
    stanOptionNames,
  );
  const opening = openConnection(options, {
    domain: undefined,
    reconnectDelayMs: () => 250,
    vendorConnect: undefined,
  });
  try {
    await Promise.race([opening, untilAborted(stop)]);
    stop.throwIfAborted();
    return await opening;
  } catch (error) {
    void opening.then(closeConnection, () => undefined);
    throw withAdvice(error, 'start it with JetStream (-js), or check --to and the user there');
  }
}

/**
 * The same error for somebody at a terminal: if a server is away, the drivers advise on the options of a service. What a
 * server has refused has its own advice.
 */
function withAdvice(error: unknown, advice: string): unknown {
  const hasNoJetStream =
    error instanceof Error && error.cause instanceof JetStreamApiError && error.cause.isNoResponders;
  if (error instanceof ConnectFailedError && (error.retryable || hasNoJetStream))
    return new ConnectFailedError(error.servers, error.reason, { retryable: error.retryable, advice, cause: error });
  if (error instanceof ConnectTimeoutError)
    return new ConnectTimeoutError(error.servers, error.timeoutMs, { broker: 'server', advice, cause: error });
  return error;
}

const requestTimeoutMs = 10_000;

function createJetStreamEndpoint(connection: NatsConnection): JetStreamEndpoint {
  const api = new JetStreamApi(() => connection, requestTimeoutMs, undefined);
  return { connection, api, request: (subject, body) => api.request(subject, body) };
}
