import { formatCount } from '../util/format.js';
import { StanError } from './base.js';
import { errorText } from './describe.js';
import { mayBeCredentials, redactServerUrls } from './redact.js';
import type { PublishFailureDetails } from './publish.js';

/**
 * The server or the network refused the connection.
 * @publicApi
 */
export class ConnectFailedError extends StanError {
  readonly code = 'STAN_CONNECT_FAILED';

  /** The servers that were tried, without credentials. */
  readonly servers: readonly string[];
  /** False if no later attempt can succeed, e.g. on wrong credentials. */
  override readonly retryable: boolean;
  readonly reason: string;

  constructor(servers: readonly string[], reason: string, options: ConnectFailedDetails = {}) {
    const shown = redactServerUrls(servers);
    const { retryable = true, advice = getAdvice(retryable), ...errorOptions } = options;
    // A system error names the host after its code, as in "getaddrinfo ENOTFOUND host".
    const hidesHost = servers.some(mayBeCredentials);
    const shownReason = hidesHost ? reason.replace(/(\bE[A-Z_]{4,}) .*/s, '$1') : reason;
    const hint = hidesHost ? commaHint : '';
    super(`could not connect to ${shown.join(', ')}: ${shownReason}; ${advice}${hint}`, hidesHost ? {} : errorOptions);
    this.advice = advice + hint;
    this.reason = shownReason;
    this.servers = Object.freeze(shown);
    this.retryable = retryable;
  }
}

/**
 * Details of a refused connection. `retryable` defaults to true.
 * @publicApi
 */
export interface ConnectFailedDetails extends ErrorOptions {
  readonly retryable?: boolean;
  /** Overrides the default advice, which is for a STAN server. */
  readonly advice?: string;
}

const commaHint = '; write a "," in a user, password or token as "%2C"';

function getAdvice(retryable: boolean): string {
  return retryable ? 'check servers, clusterId and the network' : 'check credentials and clusterId';
}

/**
 * Details of a connect timeout.
 * @publicApi
 */
export interface ConnectTimeoutDetails extends ErrorOptions {
  /** The broker's name. Default: "STAN server". */
  readonly broker?: string;
  /** The configured cluster id. */
  readonly clusterId?: string;
  /** Overrides the default advice, which is for a STAN server. */
  readonly advice?: string;
}

/**
 * No server responded in time. On STAN, a wrong cluster id causes the same error.
 * @publicApi
 */
export class ConnectTimeoutError extends StanError {
  readonly code = 'STAN_CONNECT_TIMEOUT';
  override readonly retryable = true;

  /** The servers that were tried, without credentials. */
  readonly servers: readonly string[];

  constructor(
    servers: readonly string[],
    readonly timeoutMs: number,
    options: ConnectTimeoutDetails = {},
  ) {
    const shown = redactServerUrls(servers);
    const { broker = 'STAN server', clusterId, advice = stanAdvice(clusterId), ...errorOptions } = options;
    const message = `no ${broker} responded at ${shown.join(', ')} within ${timeoutMs} ms`;
    // The cause may name a host.
    const hidesHost = servers.some(mayBeCredentials);
    const fullAdvice = hidesHost ? advice + commaHint : advice;
    super(`${message}; ${fullAdvice}`, hidesHost ? {} : errorOptions);
    this.advice = fullAdvice;
    this.servers = Object.freeze(shown);
  }
}

function stanAdvice(clusterId: string | undefined): string {
  return `check that it is running and that clusterId${clusterId === undefined ? '' : ` "${clusterId}"`} is correct`;
}

/** Only a program can follow this advice, so the commands omit it. */
export const connectAdvice = '; await connect() or wait for the status "connected"';

/**
 * An operation needs a connection, and there is none.
 * @publicApi
 */
export class NotConnectedError extends StanError {
  readonly code = 'STAN_NOT_CONNECTED';
  override readonly retryable = true;

  /** For a failed publish: whether the event may have been stored anyway. */
  readonly mayBeStored: boolean;

  constructor(
    readonly action: string,
    options: PublishFailureDetails = {},
  ) {
    const { mayBeStored = false, ...errorOptions } = options;
    const { cause } = errorOptions;
    const reason = cause === undefined ? '' : `: ${errorText(cause)}`;
    super(`cannot ${action}: not connected${reason}${connectAdvice}`, errorOptions);
    this.mayBeStored = mayBeStored;
  }
}

interface SessionLostOptions extends ErrorOptions {
  /** For JetStream, which has no sessions: the connection was lost permanently. */
  readonly isConnection?: boolean;
}

/**
 * The STAN session, or the JetStream connection, is permanently lost. Its unacked publishes may or may not be stored.
 * @publicApi
 */
export class SessionLostError extends StanError {
  readonly code = 'STAN_SESSION_LOST';
  override readonly retryable = true;

  constructor(
    readonly clientId: string,
    readonly reason: string,
    { isConnection = false, ...options }: SessionLostOptions = {},
  ) {
    const what = isConnection ? 'connection' : 'session';
    const next = isConnection ? 'it will not be reopened' : 'a new one is opened unless the client is closed';
    super(`the ${what} of client id "${clientId}" was lost: ${reason}; ${next}`, options);
  }
}

/**
 * Another process connected with this client id and took over the session.
 * @publicApi
 */
export class ClientReplacedError extends StanError {
  readonly code = 'STAN_CLIENT_REPLACED';

  constructor(
    readonly clientId: string,
    options?: ErrorOptions,
  ) {
    super(
      `the session of client id "${clientId}" was taken over by another process; give every process a clientId of its own`,
      options,
    );
  }
}

interface DuplicateClientIdDetails extends ErrorOptions {
  /** True if the other client is known to be in this process. */
  readonly isInThisProcess?: boolean;
}

/**
 * A live client already has this client id. Retryable, because the server releases the id once that client is gone.
 * @publicApi
 */
export class DuplicateClientIdError extends StanError {
  readonly code = 'STAN_DUPLICATE_CLIENT_ID';
  override readonly retryable = true;

  constructor(
    readonly clientId: string,
    options: DuplicateClientIdDetails = {},
  ) {
    const { isInThisProcess = false, ...errorOptions } = options;
    super(
      `client id "${clientId}" is already registered with the server${isInThisProcess ? inThisProcess : elsewhere}`,
      errorOptions,
    );
  }
}

/** The advice for a listener and a publisher that share a client id on STAN. */
export const publisherIdAdvice =
  'give the publisher another clientId; the listener must keep its id, which owns its durables';

const inThisProcess =
  ' by another ServerStan or ClientStan of this process, or by the same module imported twice; each is a separate ' +
  'client. If a module is imported twice, register it once, in a shared module that exports it. ' +
  `Otherwise ${publisherIdAdvice}`;

const elsewhere = '; give every process a clientId of its own, or stop the other one';

/**
 * The client or server was closed by this process, so nothing more is sent or received.
 * @publicApi
 */
export class StanClosedError extends StanError {
  readonly code = 'STAN_CLOSED';

  /** For a failed publish: whether the event may have been stored anyway. */
  readonly mayBeStored: boolean;

  constructor(
    readonly action: string,
    options: PublishFailureDetails = {},
  ) {
    const { mayBeStored = false, ...errorOptions } = options;
    super(
      `cannot ${action}: closed by this process before the call finished; await the call before close(), or create a new client`,
      errorOptions,
    );
    this.mayBeStored = mayBeStored;
  }
}

/** For a call after the client's `onApplicationShutdown()`. Nest shuts down the first global module last. */
export function createShutDownError(action: string): StanClosedError {
  const error = new StanClosedError(action);
  error.message =
    `cannot ${action}: the app's shutdown has already closed this client; if the caller shuts down later, as BullModule ` +
    'may, import StanModule before it in the root module (register() needs isGlobal: true); otherwise await the call before app.close()';
  // The stack begins with the message.
  Error.captureStackTrace(error, createShutDownError);
  return error;
}

/**
 * The server did not confirm a close in time. The connection was dropped, which the server detects by its heartbeats.
 * @publicApi
 */
export class CloseTimeoutError extends StanError {
  readonly code = 'STAN_CLOSE_TIMEOUT';

  constructor(
    readonly what: string,
    readonly timeoutMs: number,
    options?: ErrorOptions,
  ) {
    // There is no wait while the connection is down.
    const waited = timeoutMs === 0 ? '' : ` within ${timeoutMs} ms`;
    super(
      `the server did not confirm the close of ${what}${waited}; the connection was dropped, and the server releases it once heartbeats fail`,
      options,
    );
  }
}

/**
 * Graceful shutdown timed out. Events of unfinished handlers are redelivered, and pending publishes were rejected.
 * @publicApi
 */
export class DrainTimeoutError extends StanError {
  readonly code = 'STAN_DRAIN_TIMEOUT';

  constructor(
    readonly timeoutMs: number,
    readonly runningHandlerCount: number,
    readonly pendingPublishCount: number,
    options?: ErrorOptions,
  ) {
    super(`not drained within ${timeoutMs} ms: ${undrained(runningHandlerCount, pendingPublishCount)}`, options);
  }
}

function undrained(handlers: number, publishes: number): string {
  const running = `${formatCount(handlers, 'handler')} still running`;
  const pending = `${formatCount(publishes, 'publish', 'publishes')} pending`;
  if (handlers > 0) {
    return `${publishes > 0 ? `${running}, ${pending}` : running}; raise drainTimeoutMs above the slowest handler, except for long jobs`;
  }
  if (publishes > 0) return `${pending}; check that the server can be reached, or raise drainTimeoutMs`;
  return 'some events are not settled yet; raise drainTimeoutMs';
}

export interface SubscribeFailedDetails extends ErrorOptions {
  readonly retryable?: boolean;
  /** How to fix it, if known. */
  readonly advice?: string | undefined;
  /** The start of the message, for problems other than a rejection by the server. */
  readonly about?: string;
}

/**
 * The server rejected a subscription, or something prevents its events from being handled.
 * @publicApi
 */
export class SubscribeFailedError extends StanError {
  readonly code = 'STAN_SUBSCRIBE_FAILED';
  /** True for a transient error, as during a leader election. The subscription is then retried. */
  override readonly retryable: boolean;

  constructor(
    readonly subject: string,
    readonly reason: string,
    {
      retryable = false,
      advice = retryable ? 'retrying' : subscribeAdvice,
      about = `the server refused the subscription to "${subject}"`,
      ...options
    }: SubscribeFailedDetails = {},
  ) {
    super(`${about}: ${reason}; ${advice}`, options);
    this.advice = advice;
    this.retryable = retryable;
  }
}

const subscribeAdvice = "check the handler's options and the server's limits";

/**
 * The server did not confirm a subscription in time; it may have been created anyway.
 * @publicApi
 */
export class SubscribeTimeoutError extends StanError {
  readonly code = 'STAN_SUBSCRIBE_TIMEOUT';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    readonly timeoutMs: number,
    options?: ErrorOptions,
  ) {
    const advice = 'raise connectTimeoutMs if the server is slow';
    super(`the server did not confirm the subscription to "${subject}" within ${timeoutMs} ms; ${advice}`, options);
    this.advice = advice;
  }
}
