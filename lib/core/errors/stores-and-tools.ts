import { StanError } from './base.js';
import { describeError, isError, redactServerUrl } from './describe.js';

/**
 * The event store failed, not the handler: no connection, a lost commit, too many conflicts. Nothing was stored, or it is
 * not known; the event is delivered again, and is stale then if it was.
 * @publicApi
 */
export class EventStoreError extends StanError {
  readonly code = 'STAN_EVENT_STORE_FAILED';
  override readonly retryable = true;

  constructor(
    /** What was tried. */
    readonly action: string,
    options?: ErrorOptions,
    /** Whether the handler had begun. If so, what it has written may be the reason, and each further run may fail too. */
    readonly hasBegun = false,
  ) {
    const { cause } = options ?? {};
    const why = isError(cause) ? `: ${describeError(cause).message}` : '';
    const first = hasBegun ? 'the statements of the handler, then ' : '';
    super(`the event store failed to ${action}${why}; check ${first}the database`, options);
  }
}

/**
 * A handler has committed the transaction of the event store by itself, and failed afterwards. What it has written before stays,
 * so the next try writes it again.
 * @publicApi
 */
export class EarlyCommitError extends StanError {
  readonly code = 'STAN_EARLY_COMMIT';
  override readonly retryable = true;

  constructor(options?: ErrorOptions) {
    const { cause } = options ?? {};
    const why = isError(cause) ? `: ${describeError(cause).message}` : '';
    super(
      `the handler has committed the transaction of the event store, and failed afterwards${why}. What it wrote before stays; ` +
        'leave BEGIN, COMMIT and ROLLBACK to the store',
      options,
    );
  }
}

/**
 * The database has ended the transaction of a handler, because it took longer than a setting of the database allows. Nothing was
 * stored.
 * @publicApi
 */
export class TransactionTimeoutError extends StanError {
  readonly code = 'STAN_TRANSACTION_TIMEOUT';
  override readonly retryable = true;

  constructor(
    /** The setting of the database, and its value as the database writes it. */
    readonly setting: string,
    readonly value: string,
    options?: ErrorOptions,
  ) {
    const { cause } = options ?? {};
    const why = isError(cause) ? ` (${describeError(cause).message})` : '';
    super(
      `the database ended the transaction of the handler, since its ${setting} is ${value}${why}: raise that above the longest run ` +
        'of the handler, or take slow work such as HTTP calls out of it',
      options,
    );
  }
}

/** Whether the event store reports what became of a handler's transaction. What the handler has thrown is the cause. */
export function isTransactionError(error: unknown): error is EarlyCommitError | TransactionTimeoutError {
  return isError(error) && (error instanceof EarlyCommitError || error instanceof TransactionTimeoutError);
}

/** Whether the event store failed before the handler began, so that the event is not the reason. */
export function isStoreUnavailable(error: unknown): error is EventStoreError {
  return isError(error) && error instanceof EventStoreError && !error.hasBegun;
}

/**
 * The tables of the event store are not as this version needs them. Thrown at start, before anything is subscribed.
 * @publicApi
 */
export class StoreSchemaError extends StanError {
  readonly code = 'STAN_STORE_SCHEMA';

  constructor(
    readonly schema: string,
    /** The migration that is missing; 0 if there is one more than this release knows. */
    readonly missing: number,
    /** The newest migration that the database has; 0 for none. */
    readonly found: number,
    /** `problem` replaces the text about migrations, for tables that have no migration number. */
    { problem: given, ...options }: ErrorOptions & { readonly problem?: string } = {},
  ) {
    const { cause } = options;
    const remedy = isError(cause)
      ? `that this role may use (${describeError(cause).message}); run PostgresEventStore.migrationSql() as a role that may make ` +
        'tables, and grant this one USAGE on the schema and SELECT, INSERT, UPDATE and DELETE on its tables'
      : `(it has ${found}); run PostgresEventStore.migrationSql() or set migrate: 'auto'`;
    const problem =
      missing === 0
        ? `has migration ${found} of the event store, which a newer release made; start that release, or give this one a schema of its own (on MongoDB a prefix)`
        : `lacks migration ${missing} of the event store ${remedy}`;
    super(`schema "${schema}" ${given ?? problem}`, options);
  }
}

/**
 * The event store needs transactions, which MongoDB has only in a replica set; one server is enough for a set. Thrown at start,
 * before anything is subscribed.
 * @publicApi
 */
export class NoReplicaSetError extends StanError {
  readonly code = 'STAN_NO_REPLICA_SET';

  constructor(
    /** `notInitiated`: the server was started for a replica set that has not been initiated. */
    readonly found: 'standalone' | 'notInitiated',
    options?: ErrorOptions,
  ) {
    const problem =
      found === 'standalone'
        ? 'MongoDB runs as a standalone server, which has no transactions. Start it with --replSet rs0'
        : 'MongoDB was started with --replSet, but has no transactions before the replica set is made. Open mongosh';
    super(`${problem} and run rs.initiate() once; the data stays`, options);
  }
}

/**
 * The database of the event store takes no writes: it is a replica, or was made read-only. Thrown at start, before anything is
 * subscribed.
 * @publicApi
 */
export class StoreReadOnlyError extends StanError {
  readonly code = 'STAN_STORE_READ_ONLY';

  constructor(options?: ErrorOptions) {
    super(
      'the database of the event store is read-only: give the store the address of the primary, or allow writes ' +
        '(on Postgres default_transaction_read_only)',
      options,
    );
  }
}

/**
 * What else is known about a failed request; `status` is the HTTP status if there was an answer.
 * @publicApi
 */
export interface MonitoringErrorDetails extends ErrorOptions {
  readonly status?: number | undefined;
  /** What was asked; by default the monitoring port of a STAN server. `STAN`: several servers, as one system. */
  readonly asked?: 'JetStream' | 'STAN';
}

/**
 * A server did not say what it has: its monitoring endpoint, or JetStream, did not answer as it should.
 * @publicApi
 */
export class MonitoringError extends StanError {
  readonly code = 'STAN_MONITORING_FAILED';
  override readonly retryable = true;
  /** The HTTP status, if there was an answer. */
  readonly status: number | undefined;

  /** The endpoint that was asked, without credentials. */
  readonly url: string;

  constructor(
    url: string,
    readonly reason: string,
    options: MonitoringErrorDetails = {},
  ) {
    const { status, asked, ...errorOptions } = options;
    const shown = redactServerUrl(url);
    super(
      asked === undefined
        ? `${shown} did not answer as the monitoring endpoint does: ${reason}; check the server's -m port, or set NATS_DRIVER=jetstream if it has JetStream`
        : `${asked} at ${shown} did not say what it has: ${reason}`,
      errorOptions,
    );
    this.url = shown;
    this.status = status;
  }
}

/**
 * The lag of a STAN server is read from its monitoring port, whose address is not set.
 * @publicApi
 */
export class MonitoringNotSetError extends StanError {
  readonly code = 'STAN_MONITORING_NOT_SET';

  constructor(options?: ErrorOptions) {
    super('the lag is not known: set NATS_MONITORING_URL to the monitoring port, such as http://stan:8222', options);
  }
}

/**
 * An AsyncAPI document cannot be made or read.
 * @publicApi
 */
export class AsyncApiError extends StanError {
  readonly code = 'STAN_ASYNCAPI_FAILED';
}
