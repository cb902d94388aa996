import type { Driver } from '../../core/driver/driver.js';
import { ConnectFailedError, ConnectTimeoutError, DuplicateClientIdError } from '../../core/errors/connection.js';
import { uniqueClientId } from '../../core/options/connection.js';
import { resolveConnectionOptions } from '../../core/options/resolve-server.js';
import { systemClock } from '../../core/util/clock.js';
import {
  closeConnection,
  getInboxPrefix,
  openConnection,
} from '../../drivers/jetstream/connection/jetstream-connection.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { JetStreamApi, JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { StanDriver } from '../../drivers/stan/stan-driver.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { StanMonitoring } from '../../stan-monitoring/index.js';
import type { JetStreamEndpoint, Endpoints, StanEndpoint } from './endpoints.js';
import { assertSameSystem } from './same-system.js';

/** How to reach both servers. The URLs may contain credentials. */
export interface EndpointOptions extends Pick<JetStreamEndpoint, 'onTraceProgress'> {
  readonly servers: string;
  readonly cluster: string;
  /** The comma-separated monitoring URLs of all STAN servers. */
  readonly monitoring: string;
  /** Options for the STAN client, such as `tls`. */
  readonly connection?: object | undefined;
  /** The JetStream server URLs. */
  readonly to: string;
  /** Options for the JetStream client, such as `tls` and `authenticator`. */
  readonly toConnection?: object | undefined;
  /** The JetStream domain; by default that of the server in `to`. */
  readonly domain?: string | undefined;
  /** The timeout for the first connection to either server, in milliseconds. */
  readonly timeoutMs: number;
}

/**
 * Connects to source and target, runs `work`, and closes all connections.
 * @param stop - aborts the work immediately and rejects with the signal's reason
 * @throws StanError if a server cannot be reached
 */
export async function withEndpoints<Result>(
  options: EndpointOptions,
  work: (endpoints: Endpoints) => Promise<Result>,
  stop: AbortSignal = new AbortController().signal,
): Promise<Result> {
  const jetstream = await connectJetStream(options, stop);
  const { connection } = jetstream;
  const drivers = new Set<Driver>();
  try {
    const stan = createStanEndpoint(options, drivers);
    const working = assertSameSystem(stan).then(() => work({ stan, jetstream }));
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

/** Like {@link withEndpoints}, for when JetStream is gone. */
export async function withStanEndpoint<Result>(
  options: EndpointOptions,
  work: (stan: StanEndpoint) => Promise<Result>,
): Promise<Result> {
  const drivers = new Set<Driver>();
  try {
    const stan = createStanEndpoint(options, drivers);
    await assertSameSystem(stan);
    return await work(stan);
  } finally {
    await Promise.all([...drivers].map((driver) => driver.close()));
  }
}

/**
 * Rejects when the signal aborts. The JetStream connection is closed first: to work that is still running, a closed
 * STAN session is indistinguishable from a durable without unacked events, and that position must not be written.
 */
async function rejectOnAbort(connection: NatsConnection, stop: AbortSignal): Promise<never> {
  await untilAborted(stop);
  await closeConnection(connection);
  throw stop.reason;
}

export async function untilAborted(stop: AbortSignal): Promise<void> {
  if (!stop.aborted) await new Promise((resolve) => stop.addEventListener('abort', resolve, { once: true }));
}

/** The NATS client's errors for a lost connection. Source: @nats-io/nats-core 3.3.1 lib/errors.js. */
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

/**
 * The server also rejects a client id while it is still probing the previous, dead owner. The probe takes this long.
 */
const duplicateIdProbeMs = 500;

/** Retries an unreachable server until the timeout, but fails early if a live process has the client id. */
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
  { to, cluster, toConnection = {}, domain, timeoutMs, onTraceProgress }: EndpointOptions,
  stop: AbortSignal,
): Promise<JetStreamEndpoint> {
  const clientId = uniqueClientId('nestjs-stan-migrate');
  const options = resolveConnectionOptions(
    { clusterId: cluster, clientId, servers: to, connectTimeoutMs: timeoutMs, connection: toConnection },
    stanOptionNames,
  );
  const opening = openConnection(options, {
    domain,
    reconnectDelayMs: () => 250,
    vendorConnect: undefined,
  });
  try {
    await Promise.race([opening, untilAborted(stop)]);
    stop.throwIfAborted();
    return { ...createJetStreamEndpoint(await opening, domain, getInboxPrefix(options)), onTraceProgress };
  } catch (error) {
    void opening.then(closeConnection, () => undefined);
    const flags = domain === undefined ? '--to' : '--to, --js-domain';
    throw withAdvice(error, `start it with JetStream (-js), or check ${flags} and the user there`);
  }
}

/**
 * Replaces the driver's advice for an unreachable server, which names service options, with advice about flags.
 * Rejections keep their own advice.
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

function createJetStreamEndpoint(
  connection: NatsConnection,
  domain: string | undefined,
  inboxPrefix: string,
): JetStreamEndpoint {
  const api = new JetStreamApi(() => connection, requestTimeoutMs, domain);
  const isRemote =
    domain !== undefined && domain !== (connection.info as { readonly domain?: string } | undefined)?.domain;
  return { connection, inboxPrefix, isRemote, api, request: (subject, body) => api.request(subject, body) };
}
