import { StanError } from './base.js';
import { errorText, redactServerUrl } from './describe.js';
import type { PublishFailureDetails } from './publish.js';

/**
 * The server, or the network on the way to it, refused the connection.
 * @publicApi
 */
export class ConnectFailedError extends StanError {
  readonly code = 'STAN_CONNECT_FAILED';

  /** The servers that were tried, without credentials. */
  readonly servers: readonly string[];
  /** False if no later attempt can succeed, e.g. on wrong credentials. */
  override readonly retryable: boolean;

  constructor(
    servers: readonly string[],
    readonly reason: string,
    options: ConnectFailedDetails = {},
  ) {
    const shown = servers.map(redactServerUrl);
    const { retryable = true, advice = getAdvice(retryable), ...errorOptions } = options;
    super(`could not connect to ${shown.join(', ')}: ${reason}; ${advice}`, errorOptions);
    this.servers = Object.freeze(shown);
    this.retryable = retryable;
  }
}

/**
 * What else is known about a refused connection; `retryable` is true unless said otherwise.
 * @publicApi
 */
export interface ConnectFailedDetails extends ErrorOptions {
  readonly retryable?: boolean;
  /** What to do, if it differs from what a STAN server needs. */
  readonly advice?: string;
}

function getAdvice(retryable: boolean): string {
  return retryable ? 'check servers, clusterId and the network' : 'check credentials and clusterId';
}

/**
 * What else is known about a connection that got no answer.
 * @publicApi
 */
export interface ConnectTimeoutDetails extends ErrorOptions {
  /** What did not answer, if it is no STAN server. */
  readonly broker?: string;
  /** The cluster id that was asked for. */
  readonly clusterId?: string;
  /** What to do, if it differs from what a STAN server needs. */
  readonly advice?: string;
}

/**
 * No STAN server answered in time. A wrong cluster id looks just like this: no server listens under it.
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
    const shown = servers.map(redactServerUrl);
    const { broker = 'STAN server', clusterId, advice = stanAdvice(clusterId), ...errorOptions } = options;
    super(`no ${broker} answered at ${shown.join(', ')} within ${timeoutMs} ms; ${advice}`, errorOptions);
    this.servers = Object.freeze(shown);
  }
}

function stanAdvice(clusterId: string | undefined): string {
  return `check that it runs and that clusterId${clusterId === undefined ? '' : ` "${clusterId}"`} is its own`;
}

/**
 * Something was asked that needs a session while there is none.
 * @publicApi
 */
export class NotConnectedError extends StanError {
  readonly code = 'STAN_NOT_CONNECTED';
  override readonly retryable = true;

  /** True if the event of a publish that failed with this may be stored nevertheless; else false. */
  readonly mayBeStored: boolean;

  constructor(
    readonly action: string,
    options: PublishFailureDetails = {},
  ) {
    const { mayBeStored = false, ...errorOptions } = options;
    const { cause } = errorOptions;
    const reason = cause === undefined ? '' : `: ${errorText(cause)}`;
    super(`cannot ${action}: not connected${reason}; await connect() or wait for the status "connected"`, errorOptions);
    this.mayBeStored = mayBeStored;
  }
}

interface SessionLostOptions extends ErrorOptions {
  /** A broker without sessions: its connection was lost for good. */
  readonly isConnection?: boolean;
}

/**
 * The session with the server is dead; with a broker that has none, the connection for good. What was published and not
 * acknowledged in it may or may not be stored.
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
    const next = isConnection ? 'it is not opened again by itself' : 'a new one is opened unless the client is closed';
    super(`the ${what} of client id "${clientId}" was lost: ${reason}; ${next}`, options);
  }
}

/**
 * Another live process has connected with this client id, and the server gave it the session.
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
  /** True if the other one is known to be in this process. */
  readonly isInThisProcess?: boolean;
}

/**
 * The server still holds a session with this client id and its client answers. Retryable, since a dead one is let go.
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

/** What to do if a listener and a publisher have one client id on STAN. */
export const publisherIdAdvice =
  'give the publisher another clientId, and leave that of the listener, to which its durables belong';

const inThisProcess =
  ' by another ServerStan or ClientStan of this process, or by the same module imported twice; each of them is a client of ' +
  `its own: ${publisherIdAdvice}`;

const elsewhere = '; give every process a clientId of its own, or stop the other one';

/**
 * The client or server was closed by this process, so nothing more is sent or received.
 * @publicApi
 */
export class StanClosedError extends StanError {
  readonly code = 'STAN_CLOSED';

  /** True if the event of a publish that failed with this may be stored nevertheless; else false. */
  readonly mayBeStored: boolean;

  constructor(
    readonly action: string,
    options: PublishFailureDetails = {},
  ) {
    const { mayBeStored = false, ...errorOptions } = options;
    super(
      `cannot ${action}: closed by this process before that was done; await it before close(), or make a new client`,
      errorOptions,
    );
    this.mayBeStored = mayBeStored;
  }
}

/**
 * The server did not confirm a close in time. The connection was cut; the server notices by its heartbeats.
 * @publicApi
 */
export class CloseTimeoutError extends StanError {
  readonly code = 'STAN_CLOSE_TIMEOUT';

  constructor(
    readonly what: string,
    readonly timeoutMs: number,
    options?: ErrorOptions,
  ) {
    super(
      `the server did not confirm the close of ${what} within ${timeoutMs} ms; the connection was dropped, and the server releases it once heartbeats fail`,
      options,
    );
  }
}

/**
 * The drain ran out of time. Events of handlers that still ran are delivered again; publishes still pending were rejected.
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
  const running = `${handlers} ${handlers === 1 ? 'handler' : 'handlers'} still running`;
  const pending = `${publishes} ${publishes === 1 ? 'publish' : 'publishes'} pending`;
  if (handlers > 0) {
    return `${publishes > 0 ? `${running}, ${pending}` : running}; raise drainTimeoutMs above the slowest handler`;
  }
  if (publishes > 0) return `${pending}; check that the server can be reached, or raise drainTimeoutMs`;
  return 'some events are not settled yet; raise drainTimeoutMs';
}

export interface SubscribeFailedDetails extends ErrorOptions {
  readonly retryable?: boolean;
  /** What to do about it, if that is known. */
  readonly advice?: string | undefined;
  /** What has the problem, if the server has refused nothing. */
  readonly about?: string;
}

/**
 * The server refused a subscription, or something keeps its events from being handled.
 * @publicApi
 */
export class SubscribeFailedError extends StanError {
  readonly code = 'STAN_SUBSCRIBE_FAILED';
  /** True for a refusal of the moment, as while the server looks for a leader: it is tried again. */
  override readonly retryable: boolean;

  constructor(
    readonly subject: string,
    readonly reason: string,
    {
      retryable = false,
      advice = retryable ? 'it is tried again' : subscribeAdvice,
      about = `the server refused the subscription to "${subject}"`,
      ...options
    }: SubscribeFailedDetails = {},
  ) {
    super(`${about}: ${reason}; ${advice}`, options);
    this.retryable = retryable;
  }
}

const subscribeAdvice = "check the handler's options and the server's limits";

/**
 * The server did not confirm a subscription in time; it may exist there all the same.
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
    super(
      `the server did not confirm the subscription to "${subject}" within ${timeoutMs} ms; raise connectTimeoutMs if the server is slow`,
      options,
    );
  }
}
