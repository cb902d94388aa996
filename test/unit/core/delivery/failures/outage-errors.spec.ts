import { BadRequestException, HttpException, ServiceUnavailableException } from '@nestjs/common';
import { NoReplyError, ServiceError } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { isOutageError } from '../../../../../lib/core/delivery/failures/outage-errors.js';

const errorWith = (fields: object) => Object.assign(new Error('failed'), fields);
const prismaError = (originalCode: string, message = 'Database error') =>
  errorWith({ code: 'P2039', message, meta: { driverAdapterError: errorWith({ cause: { originalCode } }) } });

it.each<[string, unknown]>([
  ['a system code', errorWith({ code: 'ECONNREFUSED' })],
  ['a system code in a message', new Error('connect ECONNREFUSED 127.0.0.1:5432')],
  ['pg without a code', new Error('Connection terminated unexpectedly')],
  ['the pool of pg', new Error('timeout exceeded when trying to connect')],
  ['a Postgres shutdown', errorWith({ code: '57P01' })],
  ['Prisma', errorWith({ code: 'P1001' })],
  ['mysql2', errorWith({ code: 'PROTOCOL_CONNECTION_LOST' })],
  ['MongoDB', errorWith({ name: 'MongoServerSelectionError' })],
  ['ioredis', new Error('Connection is closed.')],
  ['gRPC', new Error('14 UNAVAILABLE: No connection established')],
  ['rxjs', new Error('Timeout has occurred')],
  ['AbortSignal.timeout()', new DOMException('aborted', 'TimeoutError')],
  ['a cause', new Error('Failed query', { cause: new Error('wrapped', { cause: errorWith({ code: 'EPIPE' }) }) })],
  ['an AggregateError', new AggregateError([errorWith({ code: 'ETIMEDOUT' })])],
  ['axios', errorWith({ response: { status: 429 } })],
  ['got', errorWith({ response: { statusCode: 502 } })],
  ['the AWS SDK', errorWith({ $metadata: { httpStatusCode: 503 } })],
  ['Nest', new ServiceUnavailableException('later')],
  ['a status in a message', new Error('Request failed with status code 504')],
  ['a thrown string', 'HTTP 503'],
  ['a thrown object', { statusCode: 429 }],
  ['a read-only Postgres', errorWith({ code: '25006', routine: 'PreventCommandIfReadOnly' })],
  ['a statement timeout', errorWith({ code: '57014' })],
  ['PgBouncer', errorWith({ code: '08P01', message: 'query_wait_timeout' })],
  ["Prisma's transaction API", errorWith({ code: 'P2028' })],
  ['a raw query of Prisma', errorWith({ code: 'P2010', meta: { code: '25006' } })],
  ['a Postgres code in Prisma 7', prismaError('53100')],
  ['PgBouncer in Prisma 7', prismaError('08P01')],
  ['a Redis without memory', new Error("OOM command not allowed when used memory > 'maxmemory'.")],
  ['a Kinesis limit', errorWith({ name: 'LimitExceededException', $metadata: { httpStatusCode: 400 } })],
  ['a MongoDB time limit', errorWith({ name: 'MongoServerError', code: 50 })],
  ['a MongoDB failover', errorWith({ name: 'MongoServerError', code: 10107 })],
  ['a Redis failover', new Error("READONLY You can't write against a read only replica.")],
  ['a Redis restart', new Error('LOADING Redis is loading the dataset in memory')],
  ['an aborted fetch()', new DOMException('This operation was aborted', 'AbortError')],
  ['an aborted axios request', errorWith({ code: 'ERR_CANCELED' })],
  ['HTTP 408', errorWith({ response: { status: 408 } })],
  ['AWS throttling', errorWith({ name: 'ThrottlingException', $metadata: { httpStatusCode: 400 } })],
  ['gRPC status 8', errorWith({ code: 8, details: 'quota' })],
  ['a NATS service', new ServiceError('charge', { serviceCode: '503', description: 'try again' })],
  ['a request without a reply', new NoReplyError('charge', 'it timed out after 5 ms')],
  ['no responders', errorWith({ name: 'RequestError', cause: errorWith({ name: 'NoResponders' }) })],
  ['a full publish buffer', errorWith({ code: 'STAN_PUBLISH_BUFFER_FULL' })],
  ['a cause behind status 400', new HttpException('failed', 400, { cause: errorWith({ code: 'ECONNRESET' }) })],
  ["the message of the app's own status 400", new BadRequestException('connect ECONNREFUSED 127.0.0.1:5432')],
  ["the message of the app's own error class", errorWith({ statusCode: 422, message: 'Query read timeout' })],
  ['a disconnected ioredis', new Error("Stream isn't writeable and enableOfflineQueue options is false")],
  ['a disconnected node-redis', new Error('The client is offline')],
  ['the message of a status 500', new HttpException('upstream connection refused', 500)],
])('recognizes an outage from %s', (_source, error) => {
  expect(isOutageError(error)).toBe(true);
});

it.each<[string, unknown]>([
  ['a bug', new TypeError("Cannot read properties of undefined (reading 'timeout')")],
  ['a property path', new TypeError('options.timeout is not a function')],
  ['part of a word', new Error('timeoutMs is missing in the REPIPED field')],
  ['an id that equals a status', new Error('order 503 not found')],
  ['a longer number', new Error('status 5031 is unknown')],
  ['a business error', new Error('this seat is unavailable')],
  ['a constraint violation', errorWith({ code: '23505' })],
  ['HTTP 500', new HttpException('failed', 500)],
  ['a declined request', new ServiceError('charge', { serviceCode: '402', description: 'declined' })],
  ['null', null],
  ['a payload that Drizzle quotes', new Error('params: gateway timeout', { cause: errorWith({ code: '23502' }) })],
  ['a key that MongoDB quotes', errorWith({ name: 'MongoServerError', code: 11000, message: 'dup key: timed out' })],
  ['a value that Prisma quotes', errorWith({ code: 'P2002', message: 'reason: rate limited' })],
  ['a row that Prisma 7 quotes', prismaError('23514', 'Failing row contains (gateway timeout)')],
  ['a reply that axios quotes', errorWith({ response: { status: 400 }, message: 'invalid timeout' })],
  ['a reply that an SDK quotes', errorWith({ statusCode: 404, headers: {}, message: 'no such rate limit' })],
  ['a validation message', new HttpException('timeout must be a number', 400)],
  ['a malformed statement', errorWith({ code: '08P01', routine: 'exec_bind_message' })],
  ["another library's code 8 or 50", new AggregateError([errorWith({ code: 8 }), errorWith({ code: 50 })])],
])('does not mistake %s for an outage', (_what, error) => {
  expect(isOutageError(error)).toBe(false);
});

it.each<[string, () => unknown, boolean[]]>([
  ['true', () => true, [true, true]],
  ['false', () => false, [false, false]],
  ['undefined', () => undefined, [true, false]],
  ['a rejected promise', () => Promise.reject(new Error('late')), [true, false]],
  ['an exception', () => JSON.parse(''), [true, false]],
])('asks isOutage first, and falls back to the table unless it gets a boolean: %s', (_result, isOutage, expected) => {
  const errors = [errorWith({ code: 'ECONNREFUSED' }), errorWith({ code: '23505' })];
  expect(errors.map((error) => isOutageError(error, isOutage))).toEqual(expected);
});
