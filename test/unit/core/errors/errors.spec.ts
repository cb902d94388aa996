import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { BrokerStartError, StoreCorruptError } from '../../../../lib/broker/base/errors.js';
import * as base from '../../../../lib/core/errors/base.js';
import * as connection from '../../../../lib/core/errors/connection.js';
import * as delivery from '../../../../lib/core/errors/delivery.js';
import * as options from '../../../../lib/core/errors/options.js';
import * as publish from '../../../../lib/core/errors/publish.js';
import * as requests from '../../../../lib/core/errors/requests.js';
import * as storesAndTools from '../../../../lib/core/errors/stores-and-tools.js';

const errors = {
  StanError: base.StanError,
  ...connection,
  ...delivery,
  ...options,
  ...publish,
  ...requests,
  ...storesAndTools,
};

const cause = new Error('the cause');
const servers = ['nats://app:secret@127.0.0.1:4222', 'nats://token@10.0.0.1:4222'];
const handlers = { firstHandler: 'Tickets.created', secondHandler: 'Tickets.updated' };

interface Row {
  readonly error: base.StanError;
  readonly retryable: boolean;
  readonly says: readonly string[];
}

/** One row per class. `AdminError` has several codes, and is tested with the admin API. */
const table: Partial<Record<base.StanErrorCode, Row>> = {
  STAN_UNUSABLE_KEY: {
    error: new errors.UnusableKeyError('ticket:updated', 7, 'version.key', 'text', 'undefined', { cause }),
    retryable: false,
    says: ['event 7 of "ticket:updated"', 'version.key', 'expected', 'got undefined'],
  },
  STAN_MISSING_EVENT_ID: {
    error: new errors.MissingEventIdError('payment:created', 7, { cause }),
    retryable: false,
    says: ['event 7 of "payment:created"', 'no id', 'option id'],
  },
  STAN_REUSED_EVENT_ID: {
    error: new errors.ReusedEventIdError('renewal:due', 7, 'renew-17', { cause }),
    retryable: false,
    says: ['event 7 of "renewal:due"', '"renew-17"', 'due time', 'new id'],
  },
  STAN_REUSED_VERSION: {
    error: new errors.ReusedVersionError('ticket:deleted', 7, { stream: 'ticket', key: 'a', version: 3 }, { cause }),
    retryable: false,
    says: ['event 7 of "ticket:deleted"', 'version 3 of ticket "a"', 'raise the version'],
  },
  STAN_EVENT_STORE_FAILED: {
    error: new errors.EventStoreError('count an event', { cause }),
    retryable: true,
    says: ['failed to count an event', 'the cause', 'check the database'],
  },
  STAN_EARLY_COMMIT: {
    error: new errors.EarlyCommitError({ cause }),
    retryable: true,
    says: ["committed the event store's transaction", 'the cause', 'leave BEGIN, COMMIT and ROLLBACK to the store'],
  },
  STAN_OUTSIDE_WRITE: {
    error: new errors.OutsideWriteError('Payments.paid', 'INSERT', 'audit', { cause }),
    retryable: false,
    says: ['Payments.paid', 'INSERT on audit', '@StanTransaction()', 'allowOutsideWrites()'],
  },
  STAN_TRANSACTION_ROLLED_BACK: {
    error: new errors.TransactionRolledBackError({ cause }),
    retryable: true,
    says: ['rolled back, although the handler did not throw', 'throw an error instead'],
  },
  STAN_TRANSACTION_TIMEOUT: {
    error: new errors.TransactionTimeoutError('transaction_timeout', '5s', { cause }),
    retryable: true,
    says: ['since its transaction_timeout is 5s', 'the cause', 'take slow work such as HTTP calls out of it'],
  },
  STAN_STORE_TIMEOUT: {
    error: new errors.StoreTimeoutError(10_000, { cause }),
    retryable: true,
    says: ['after 10 s', 'does not respond', 'no free connection'],
  },
  STAN_STORE_READ_ONLY: {
    error: new errors.StoreReadOnlyError({ cause }),
    retryable: false,
    says: ['read-only', 'address of the primary'],
  },
  STAN_STORE_SCHEMA: {
    error: new errors.StoreSchemaError('nestjs_stan', 1, 0, { cause }),
    retryable: false,
    says: ['"nestjs_stan"', 'migration 1', 'migrationSql()'],
  },
  STAN_NO_REPLICA_SET: {
    error: new errors.NoReplicaSetError('standalone', { cause }),
    retryable: false,
    says: ['standalone server', 'no transactions', '--replSet rs0', 'rs.initiate()'],
  },
  STAN_UNSAFE_ADAPTER: {
    error: new errors.UnsafeAdapterError('sharedConnection', { cause }),
    retryable: false,
    says: ['one connection', 'Pool'],
  },
  STAN_NO_TRANSACTION: {
    error: new errors.NoTransactionError('ticket:updated', { cause }),
    retryable: false,
    says: ['"ticket:updated"', 'version or inbox'],
  },
  STAN_HANDLER_TIMEOUT: {
    error: new errors.HandlerTimeoutError('ticket:updated', 7, 30_000, { cause }),
    retryable: true,
    says: ['"ticket:updated" did not finish event 7 within 30000 ms', 'raise timeoutMs'],
  },
  STAN_UNFINISHED_HANDLER: {
    error: new errors.UnfinishedHandlerError('ticket:updated', 7, 30_000, { cause }),
    retryable: true,
    says: ['"ticket:updated" is still running event 7, 30000 ms after', 'the cause', 'own calls a timeout'],
  },
  STAN_HANDLER_SKIPPED: {
    error: new errors.HandlerSkippedError({ cause }),
    retryable: true,
    says: ["without calling the handler's method", 'return EMPTY'],
  },
  STAN_BATCH_RERUN: {
    error: new errors.BatchRerunError('ticket:updated', 7, { cause }),
    retryable: true,
    says: ['event 7 of "ticket:updated"', 'let this error propagate'],
  },
  STAN_UNUSED_STREAM_OPTIONS: {
    error: new errors.UnusedStreamOptionsError('SHOP', { maxAgeMs: 60_000 }, { cause }),
    retryable: false,
    says: ['"SHOP" already exists', 'maxAgeMs: 60000', 'no effect', 'nats stream edit SHOP'],
  },
  STAN_INVALID_OPTION: {
    error: new errors.InvalidOptionError('ackWaitMS', 'a known option', 5, {
      nearest: 'ackWaitMs',
      owner: 'A.b',
      cause,
    }),
    retryable: false,
    says: ['unknown option "ackWaitMS" of A.b; did you mean "ackWaitMs"?'],
  },
  STAN_INVALID_PAYLOAD: {
    error: new errors.InvalidPayloadError({
      subject: 'order:created',
      direction: 'receive',
      sequence: 7,
      version: 2,
      cause,
      issues: Array.from({ length: 7 }, (_, index) => ({
        path: `items.${String(index)}`,
        message: 'expected a number',
      })),
    }),
    retryable: false,
    says: ['event 7', '"order:created"', 'items.0: expected a number', 'and 2 more', 'onUndecodable'],
  },
  STAN_SUBJECT_NOT_IN_CONTRACT: {
    error: new errors.SubjectNotInContractError('order:create', ['ticket:created', 'order:created'], { cause }),
    retryable: false,
    says: ['"order:create"', 'did you mean "order:created"?', 'Nothing was sent', 'pick()'],
  },
  STAN_NEWER_EVENT_VERSION: {
    error: new errors.NewerEventVersionError('order:created', 7, 3, 2, { cause }),
    retryable: true,
    says: ['event 7', '"order:created"', 'version 3', 'known here is 2', 'deploy listeners before publishers'],
  },
  STAN_ASYNCAPI_FAILED: {
    error: new errors.AsyncApiError('no document at asyncapi.json', { cause }),
    retryable: false,
    says: ['asyncapi.json'],
  },
  STAN_HANDLER_CONFLICT: {
    error: new errors.HandlerConflictError(
      { ...handlers, subject: 'ticket:created', queueGroup: 'orders', durableName: undefined },
      { cause },
    ),
    retryable: false,
    says: ['Tickets.created', 'Tickets.updated', '"ticket:created"', '"orders"', '(none)', 'queueGroup'],
  },
  STAN_NO_RESPONDERS: {
    error: new errors.NoRespondersError('price.get', { cause }),
    retryable: true,
    says: ['"price.get"', '@MessagePattern'],
  },
  STAN_NO_REPLY: {
    error: new errors.NoReplyError('price.get', 'the connection was lost', { cause }),
    retryable: true,
    says: ['"price.get"', 'the connection was lost', 'may have run'],
  },
  STAN_INVALID_REQUEST: {
    error: new errors.InvalidRequestError('price.get', [{ path: 'seat', message: 'is missing' }], { cause }),
    retryable: false,
    says: ['"price.get"', 'seat: is missing', 'has not run'],
  },
  STAN_INVALID_REPLY: {
    error: new errors.InvalidReplyError('price.get', [{ path: 'cents', message: 'is missing' }], { cause }),
    retryable: false,
    says: ['"price.get"', 'cents: is missing', 'has run'],
  },
  STAN_SERVICE_ERROR: {
    error: new errors.ServiceError('payment.charge', { serviceCode: '402', description: 'declined\u001b', cause }),
    retryable: false,
    says: ['"payment.charge"', '402 declined\\u001b'],
  },
  STAN_MESSAGE_PATTERN_UNSUPPORTED: {
    error: new errors.MessagePatternUnsupportedError('send()', 'ticket:get', { cause }),
    retryable: false,
    says: ['send()', '"ticket:get"', 'one-way', 'emitAsync()'],
  },
  STAN_DUPLICATE_PACKAGE: {
    error: new errors.DuplicatePackageError(['file:///a/main.js', 'file:///b/main.js'], { cause }),
    retryable: false,
    says: ['two copies of nestjs-stan', 'file:///a/main.js and file:///b/main.js', 'the same version'],
  },
  STAN_UNSUPPORTED_NODE: {
    error: new errors.UnsupportedNodeError('24.21.0', 26, { cause }),
    retryable: false,
    says: ['Node 26 or later', 'Node 24.21.0', 'update Node'],
  },
  STAN_INCOMPATIBLE_DEPENDENCY: {
    error: new errors.IncompatibleDependencyError(
      {
        dependency: 'nats',
        version: '1.9.0',
        testedVersion: '1.4.12',
        member: 'Client.sendCommand',
        expected: 'a function',
      },
      { got: undefined, fallback: 'events are sent by its publish()', cause },
    ),
    retryable: false,
    says: [
      'nats 1.9.0',
      'Client.sendCommand must be a function, got undefined',
      'sent by its publish()',
      'nats 1.4.12',
    ],
  },
  STAN_CONNECT_FAILED: {
    error: new errors.ConnectFailedError(servers, 'Authorization Violation', { retryable: false, cause }),
    retryable: false,
    says: ['127.0.0.1:4222', '10.0.0.1:4222', 'Authorization Violation', 'credentials'],
  },
  STAN_CONNECT_TIMEOUT: {
    error: new errors.ConnectTimeoutError(servers, 2_000, { cause }),
    retryable: true,
    says: ['127.0.0.1:4222', '2000 ms', 'clusterId'],
  },
  STAN_DUPLICATE_CLIENT_ID: {
    error: new errors.DuplicateClientIdError('orders-0', { cause }),
    retryable: true,
    says: ['"orders-0"', 'already registered', 'clientId of its own'],
  },
  STAN_CLIENT_REPLACED: {
    error: new errors.ClientReplacedError('orders-0', { cause }),
    retryable: false,
    says: ['"orders-0"', 'another process'],
  },
  STAN_SESSION_LOST: {
    error: new errors.SessionLostError('orders-0', 'no reply to pings', { cause }),
    retryable: true,
    says: ['"orders-0"', 'no reply to pings'],
  },
  STAN_NOT_CONNECTED: {
    error: new errors.NotConnectedError('publish', { cause }),
    retryable: true,
    says: ['cannot publish', 'connect()'],
  },
  STAN_CLOSED: {
    error: new errors.StanClosedError('publish', { cause }),
    retryable: false,
    says: ['cannot publish', 'closed by this process', 'await the call before close()'],
  },
  STAN_SUBSCRIBE_FAILED: {
    error: new errors.SubscribeFailedError('ticket:created', 'too many channels', { cause }),
    retryable: false,
    says: ['"ticket:created"', 'too many channels'],
  },
  STAN_SUBSCRIBE_TIMEOUT: {
    error: new errors.SubscribeTimeoutError('ticket:created', 2_000, { cause }),
    retryable: true,
    says: ['"ticket:created"', '2000 ms', 'connectTimeoutMs'],
  },
  STAN_CLOSE_TIMEOUT: {
    error: new errors.CloseTimeoutError('the session', 2_000, { cause }),
    retryable: false,
    says: ['the session', '2000 ms', 'heartbeats'],
  },
  STAN_DRAIN_TIMEOUT: {
    error: new errors.DrainTimeoutError(10_000, 3, 7, { cause }),
    retryable: false,
    says: ['10000 ms', '3 handlers', '7 publishes', 'drainTimeoutMs'],
  },
  STAN_PUBLISH_REFUSED: {
    error: new errors.PublishRefusedError('ticket:created', 'store is full', { cause }),
    retryable: false,
    says: ['"ticket:created"', 'store is full'],
  },
  STAN_PUBLISH_TIMEOUT: {
    error: new errors.PublishTimeoutError(
      { subject: 'ticket:created', timeoutMs: 30_000, attempts: 2, mayBeStored: true },
      { cause },
    ),
    retryable: true,
    says: ['"ticket:created"', '30000 ms', 'sent 2 times', 'it may be stored'],
  },
  STAN_PUBLISH_BUFFER_FULL: {
    error: new errors.PublishBufferFullError(100, 64, { cause }),
    retryable: true,
    says: ['100 bytes', '64', 'maxPendingPublishBytes'],
  },
  STAN_CANCEL_FAILED: {
    error: new errors.CancelFailedError('order.expired', 'expire-7', 'no reply', { cause }),
    retryable: true,
    says: ['"expire-7"', '"order.expired"', 'no reply', 'cancel it again'],
  },
  STAN_INVALID_SUBJECT: {
    error: new errors.InvalidSubjectError('ticket.*', 'it has the wildcard "*"', { cause }),
    retryable: false,
    says: ['"ticket.*"', 'wildcard', 'ticket:created'],
  },
  STAN_PAYLOAD_TOO_LARGE: {
    error: new errors.PayloadTooLargeError('ticket:created', 2_000_000, 1_048_576, { cause }),
    retryable: false,
    says: ['"ticket:created"', '2000000 bytes', '1048576', 'max_payload'],
  },
  STAN_INVALID_HEADERS: {
    error: new errors.InvalidHeadersError('ticket:created', 'they take 5000 bytes, the limit is 4096', { cause }),
    retryable: false,
    says: ['"ticket:created"', '5000 bytes', '4096'],
  },
  STAN_SERIALIZATION_FAILED: {
    error: new errors.SerializationFailedError('it is undefined', { cause }),
    retryable: false,
    says: ['it is undefined', 'serializer'],
  },
  STAN_UNDECODABLE_PAYLOAD: {
    error: new errors.UndecodablePayloadError('ticket:created', 17, { cause }),
    retryable: false,
    says: ['event 17', '"ticket:created"', 'the cause', 'onUndecodable'],
  },
  STAN_MALFORMED_MESSAGE: {
    error: new errors.MalformedMessageError('ticket:created', 'it ends within a field', { cause }),
    retryable: false,
    says: ['"ticket:created"', 'it ends within a field', 'publishes on this NATS server'],
  },
  STAN_DEAD_LETTER_FAILED: {
    error: new errors.DeadLetterFailedError('ticket:created', 17, 'orders:dead', { cause }),
    retryable: true,
    says: ['event 17', '"ticket:created"', '"orders:dead"', 'unacked'],
  },
  STAN_MONITORING_FAILED: {
    error: new errors.MonitoringError('http://app:secret@127.0.0.1:8222/streaming/serverz', 'HTTP 404', {
      status: 404,
      cause,
    }),
    retryable: true,
    says: ['127.0.0.1:8222/streaming/serverz', 'HTTP 404', '-m port'],
  },
  STAN_MONITORING_NOT_SET: {
    error: new errors.MonitoringNotSetError({ cause }),
    retryable: false,
    says: ['NATS_MONITORING_URL'],
  },
  STAN_BROKER_START_FAILED: {
    error: new BrokerStartError('port 4222 is in use', { cause }),
    retryable: false,
    says: ['port 4222 is in use'],
  },
  STAN_BROKER_STORE_CORRUPT: {
    error: new StoreCorruptError('./data', 'bad checksum', { cause }),
    retryable: false,
    says: ['./data', 'bad checksum'],
  },
};

describe('every exported error', () => {
  it('has a row in the table, and every row an exported class', () => {
    const ofBroker = [BrokerStartError.name, StoreCorruptError.name];
    const exported = [
      ...Object.keys(errors).filter((name) => /^[A-Z]/.test(name) && name !== 'StanError'),
      ...ofBroker,
    ];
    expect(
      Object.values(table)
        .map((row) => row.error.constructor.name)
        .sort(),
    ).toEqual(exported.sort());
  });

  it.each(Object.entries(table))('%s has its code, name, cause, details and a readable message', (code, row) => {
    const { error } = row;
    expect(error).toBeInstanceOf(errors.StanError);
    expect(error.code).toBe(code);
    expect(code).toMatch(/^STAN_[A-Z]+(_[A-Z]+)*$/);
    expect(error.name).toBe(error.constructor.name);
    expect(error.name).toMatch(/Error$/);
    expect(error.retryable).toBe(row.retryable);
    expect(error.cause).toBe(cause);
    for (const words of row.says) expect(error.message).toContain(words);
    expect(error.message).not.toMatch(/undefined \w|\[object|NaN/);
  });

  it.each(Object.entries(table))('%s never shows a credential, whichever way it is printed', (_code, { error }) => {
    for (const text of [error.message, inspect(error), JSON.stringify(error)])
      expect(text).not.toMatch(/secret|token@/);
  });
});

describe('an event store error', () => {
  it.each([
    [false, /^the event store failed to record an event: the cause; check the database$/],
    [true, /^the handler's transaction failed.*: the cause; .*even if it catches their errors/],
  ])('names the likely culprit first when hasBegun is %s', (hasBegun, message) => {
    expect(new errors.EventStoreError('record an event', { cause }, hasBegun).message).toMatch(message);
  });
});

describe('a drain timeout error', () => {
  it.each([
    [1, 0, '1 handler still running; raise drainTimeoutMs above the slowest handler, except for long jobs'],
    [
      2,
      1,
      '2 handlers still running, 1 publish pending; raise drainTimeoutMs above the slowest handler, except for long jobs',
    ],
    [0, 1, '1 publish pending; check that the server can be reached, or raise drainTimeoutMs'],
    [0, 2, '2 publishes pending; check that the server can be reached, or raise drainTimeoutMs'],
    [0, 0, 'some events are not settled yet; raise drainTimeoutMs'],
  ])('reports %i remaining handlers and %i publishes, and what to do', (handlers, publishes, rest) => {
    const { message } = new errors.DrainTimeoutError(500, handlers, publishes);
    expect(message).toBe(`not drained within 500 ms: ${rest}`);
  });
});

describe('an error created with only the required arguments', () => {
  it('has no cause', () => {
    expect(new errors.ConnectFailedError(['nats://h:1'], 'refused')).not.toHaveProperty('cause');
    expect(new errors.InvalidOptionError('a', 'b', 1)).not.toHaveProperty('cause');
    expect(new errors.MonitoringError('http://h', 'refused')).toMatchObject({ status: undefined, reason: 'refused' });
  });

  it('treats a refused connection as retryable, and an unsent publish as not stored', () => {
    expect(new errors.ConnectFailedError(['nats://h:1'], 'refused').retryable).toBe(true);
    const unsent = { subject: 's', timeoutMs: 1, attempts: 0, mayBeStored: false };
    expect(new errors.PublishTimeoutError(unsent).message).toContain('it is not stored');
  });
});
