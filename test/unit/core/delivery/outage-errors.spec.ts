import { HttpException, ServiceUnavailableException } from '@nestjs/common';
import { expect, it } from 'vitest';
import { isOutageError } from '../../../../lib/core/delivery/outage-errors.js';

const errorWith = (fields: object) => Object.assign(new Error('failed'), fields);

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
  ['null', null],
])('does not take %s for an outage', (_what, error) => {
  expect(isOutageError(error)).toBe(false);
});
