/**
 * The error codes of common libraries, by cause. `outage`: the dependency is down, overloaded or failing
 * over. `rejected`: it is up, but has rejected the request. A code in neither list is inconclusive; a code in both is an
 * outage.
 */
export const errorCodes: Readonly<Record<string, LibraryCodes>> = {
  node: {
    read: ({ code, name }) => [code, name],
    outage: [
      /^E(?:CONN(?:REFUSED|RESET|ABORTED)|(?:SOCKET)?TIMEDOUT|PIPE|NOTFOUND|AI_AGAIN|(?:HOST|NET)(?:UNREACH|DOWN))$/,
      ...['ABORT_ERR', 'AbortError', 'TimeoutError', 'UND_ERR_SOCKET', 'UND_ERR_ABORTED'],
    ],
  },
  http: { read: readHttpStatuses, outage: [408, 429, 502, 503, 504, 'ERR_CANCELED'] },
  /** The app's own exception, such as `BadRequestException(error.message)`, has a status that says nothing about the cause. */
  httpReply: {
    read: (error) => (hasHttpReply(error) ? readHttpStatuses(error) : []),
    // Not 403, with which some APIs enforce a rate limit, nor 500, which may relay the outage of a third service.
    rejected: [400, 404, 405, 409, 410, 413, 415, 422],
  },
  /** Includes errors that Prisma or Sequelize has wrapped. */
  postgres: {
    read: ({ code, meta, original }) => [
      code,
      meta?.code,
      meta?.driverAdapterError?.cause?.originalCode,
      original?.code,
    ],
    outage: [
      /^0800[013467]$/, // connection exception
      /^57P0[1235]$/, // shutdown, crash, start-up, idle session
      /^53[123]00$/, // disk full, out of memory, too many connections
      '25006', // read-only, as after a failover
      ...['57014', '55P03', '25P03', '25P04'], // statement, lock and transaction timeouts
    ],
    // Data, constraints, deadlocks, syntax, limits and RAISE EXCEPTION.
    rejected: [/^(?:0A|2[1237]|4[024]|54|P0)[0-9A-Z]{3}$/],
  },
  /**
   * Postgres uses the same code for a malformed statement, but names the routine that raised it. Prisma drops the routine.
   * Source: pgbouncer/pgbouncer, src/proto.c (send_pooler_error).
   */
  pgbouncer: {
    read: ({ code, routine, meta }) => [
      routine === undefined ? code : undefined,
      meta?.driverAdapterError?.cause?.originalCode,
    ],
    outage: ['08P01'],
  },
  prisma: {
    read: ({ code, errorCode, name }) => [code, errorCode, name],
    outage: ['P1001', 'P1002', 'P1008', 'P1017', 'P2024', 'P2028', 'P2037'],
    // Not P2010 and P2039, which wrap any error of the database.
    rejected: [/^P20(?:0\d|1[1-9]|2[0-35])$/, 'PrismaClientValidationError'],
  },
  mysql: {
    read: ({ code, sqlState }) => [code, sqlState],
    outage: [
      ...['PROTOCOL_CONNECTION_LOST', 'ER_CON_COUNT_ERROR', 'ER_TOO_MANY_USER_CONNECTIONS', 'ER_SERVER_SHUTDOWN'],
      ...['ER_OPTION_PREVENTS_STATEMENT', 'ER_READ_ONLY_MODE'],
    ],
    rejected: [/^2[23]\d{3}$/],
  },
  sqlite: { read: ({ code }) => [code], rejected: [/^SQLITE_CONSTRAINT/] },
  /** Source: mongodb/mongo, src/mongo/base/error_codes.yml. */
  mongodb: {
    read: ({ name, code }) => (typeof name === 'string' && name.startsWith('Mongo') ? [code] : []),
    outage: [
      ...[6, 7, 89, 9001], // network
      ...[50, 262], // time limits
      ...[91, 189, 10107, 11600, 11602, 13435, 13436], // shutdown and failover
    ],
    rejected: [2, 14, 121, 11000],
  },
  /** The code is the first word of the reply. Source: redis/redis, src/server.c (createSharedObjects). */
  redis: {
    read: ({ message }) => (typeof message === 'string' ? [/^[A-Z]+(?= )/.exec(message)?.[0]] : []),
    outage: [
      ...['READONLY', 'LOADING', 'MASTERDOWN', 'CLUSTERDOWN', 'TRYAGAIN', 'NOREPLICAS', 'UNBLOCKED'], // failover
      ...['BUSY', 'MISCONF', 'OOM'], // a long script, a full disk, no memory
    ],
    rejected: ['WRONGTYPE'],
  },
  /**
   * Throttling comes with status 400. Version 2 of the SDK has the name in `code`.
   * Source: @smithy/service-error-classification (THROTTLING_ERROR_CODES).
   */
  aws: {
    read: ({ name, code }) => [name, code],
    outage: [
      /^(?:EC2|Request)?Throttl(?:ing|ed)(?:Exception)?$/,
      ...['ProvisionedThroughputExceededException', 'RequestLimitExceeded', 'TooManyRequestsException', 'SlowDown'],
      ...[
        'BandwidthLimitExceeded',
        'LimitExceededException',
        'PriorRequestNotComplete',
        'TransactionInProgressException',
      ],
    ],
  },
  grpc: {
    read: ({ code, details }) => (typeof details === 'string' || typeof code === 'string' ? [code] : []),
    outage: [4, 8, 14, 'DEADLINE_EXCEEDED', 'RESOURCE_EXHAUSTED', 'UNAVAILABLE'],
    rejected: [3, 5, 6, 11],
  },
  /** Version 2 of the client reports "no responders" with the code '503'. */
  nats: {
    read: ({ name, code }) => [name === 'NatsError' ? code : name],
    outage: ['NoRespondersError', 'NoResponders', '503'],
  },
  /** Services that use the services API of NATS report HTTP statuses, as text. */
  natsService: { read: ({ serviceCode }) => [serviceCode], outage: ['408', '429', '502', '503', '504'] },
  zod: { read: ({ name }) => [name], rejected: ['ZodError'] },
  'nestjs-stan': {
    read: ({ code }) => [code],
    outage: ['STAN_PUBLISH_BUFFER_FULL', 'STAN_PUBLISH_TIMEOUT', 'STAN_NOT_CONNECTED', 'STAN_STORE_READ_ONLY'],
    rejected: ['STAN_PAYLOAD_TOO_LARGE', 'STAN_INVALID_SUBJECT', 'STAN_INVALID_HEADERS'],
  },
};

/** Nest, axios, got and the AWS SDK. */
function readHttpStatuses({ status, statusCode, code, response, $metadata }: ErrorFields): unknown[] {
  return [status, statusCode, code, response?.status, response?.statusCode, $metadata?.httpStatusCode];
}

/** Nest's `HttpException` has a `response` too, but that is the outgoing response. */
function hasHttpReply({ getStatus, response, headers, requestId, $metadata }: ErrorFields): boolean {
  return getStatus === undefined && (response ?? headers ?? requestId ?? $metadata) !== undefined;
}

interface LibraryCodes {
  /** Reads the fields that may hold the library's code. */
  readonly read: (error: ErrorFields) => readonly unknown[];
  readonly outage?: readonly ErrorCode[];
  readonly rejected?: readonly ErrorCode[];
}

/** A pattern matches only strings. */
export type ErrorCode = string | number | RegExp;

export interface ErrorFields {
  readonly name?: unknown;
  readonly message?: unknown;
  readonly code?: unknown;
  readonly errorCode?: unknown;
  readonly serviceCode?: unknown;
  readonly backlogId?: unknown;
  readonly sqlState?: unknown;
  readonly routine?: unknown;
  readonly details?: unknown;
  readonly status?: unknown;
  readonly statusCode?: unknown;
  readonly getStatus?: unknown;
  readonly headers?: unknown;
  readonly requestId?: unknown;
  readonly response?: ErrorFields | null;
  readonly meta?: ErrorFields | null;
  readonly driverAdapterError?: { readonly cause?: { readonly originalCode?: unknown } | null } | null;
  readonly original?: ErrorFields | null;
  readonly $metadata?: { readonly httpStatusCode?: unknown } | null;
}
