import { runInNewContext } from 'node:vm';
import { describe, expect, it } from 'vitest';

import {
  createDeadLetter,
  decodePayload,
  encodeDeadLetter,
  encodePayload,
  toHeadersField,
  originalMessage,
  parseDeadLetter,
  unwrapFailedReplay,
} from '../../../../lib/core/dead-letters/dead-letter.js';
import { describeError } from '../../../../lib/core/errors/describe.js';
import { getDeliveryId } from '../../../../lib/core/exactly-once/inbox-ids.js';
import type { DeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';

const deadLetter: DeadLetter = {
  version: 1,
  subject: 'ticket:created',
  sequence: 17,
  timestamp: '2026-01-01T12:00:00.000Z',
  deliveries: 5,
  failedAt: '2026-01-01T12:02:31.000Z',
  error: { name: 'TypeError', message: 'no price', stack: 'TypeError: no price\n    at Tickets.created' },
  handler: 'Tickets.created',
  service: 'orders',
  clientId: 'orders-0',
  payload: { encoding: 'utf8', data: '{}' },
};

const circular: { self?: unknown } = {};
circular.self = circular;

describe('the error in a dead letter', () => {
  it('has the name, message and stack of an Error, even from another realm', () => {
    for (const error of [new RangeError('too far'), runInNewContext('new RangeError("too far")')])
      expect(describeError(error)).toEqual({
        name: 'RangeError',
        message: 'too far',
        stack: expect.stringContaining('too far') as string,
      });
  });

  it.each([
    ['a string', 'out of stock', 'out of stock'],
    ['an object', { code: 7 }, '{"code":7}'],
    ['nothing', undefined, 'undefined'],
    ['null', null, 'null'],
    ['a symbol', Symbol('no'), 'Symbol(no)'],
    ['a bigint', 7n, '7n'],
    ['a circular object', circular, '{"self":"{ self }"}'],
    [
      'an object that cannot be converted to a string',
      Object.assign(Object.create(null) as object, { n: 7n }),
      '{"n":"7"}',
    ],
  ])('has a message when the handler throws %s', (_, thrown, message) => {
    expect(describeError(thrown)).toEqual({ name: typeof thrown, message });
  });
});

describe('the original event in a dead letter', () => {
  it.each<[string, Buffer, DeadLetter['payload']]>([
    ['text as text', Buffer.from('žluťoučký'), { encoding: 'utf8', data: 'žluťoučký' }],
    ['binary data as base64', Buffer.from([0, 255]), { encoding: 'base64', data: 'AP8=' }],
    ['an empty payload as an empty string', Buffer.alloc(0), { encoding: 'utf8', data: '' }],
  ])('keeps its payload: %s', (_what, bytes, payload) => {
    expect(encodePayload(bytes)).toEqual(payload);
    expect(decodePayload(payload)).toEqual(bytes);
    expect(parseDeadLetter(encodeDeadLetter({ ...deadLetter, payload }))?.payload).toEqual(payload);
  });

  it('keeps its headers, and omits the field if there are none', () => {
    expect(toHeadersField('stan-headers/1?id=1&tenant=a')).toEqual({ headers: { id: '1', tenant: 'a' } });
    expect(Object.keys(toHeadersField(''))).toEqual([]);
    const headers = { id: '1', tenant: 'a' };
    expect(parseDeadLetter(encodeDeadLetter({ ...deadLetter, headers }))?.headers).toEqual(headers);
    expect(parseDeadLetter(encodeDeadLetter({ ...deadLetter, headers: {} }))?.headers).toEqual({});
  });
});

describe('the delivery id of a replayed event', () => {
  const message = { ...originalMessage(deadLetter, {} as never), timestampNs: Number('1767268800000123392') };
  const getReplayedId = (stored: DeadLetter) =>
    getDeliveryId(originalMessage(parseDeadLetter(encodeDeadLetter(stored))!, {} as never));
  const failReplay = (stored: DeadLetter) =>
    unwrapFailedReplay(createDeadLetter({ ...message, timestampNs: 2e18, data: encodeDeadLetter(stored) }, deadLetter));

  it('is that of the original, also after a failed replay', () => {
    const stored = createDeadLetter(message, deadLetter);
    expect(getReplayedId(stored)).toBe('ticket:created/17@1767268800000123392');
    expect(getReplayedId(failReplay(stored))).toBe(getDeliveryId(message));
  });

  it.each([undefined, null, 'soon', '1', { toString: 1 }])(
    'has the time of `timestamp` if timestampNs is %j',
    (timestampNs) => {
      const stored = { ...deadLetter, timestampNs } as DeadLetter;
      for (const replayed of [stored, failReplay(stored)])
        expect(getReplayedId(replayed)).toBe('ticket:created/17@1767268800000000000');
    },
  );
});

describe('parsing a dead letter', () => {
  it('returns what was written', () => {
    expect(parseDeadLetter(encodeDeadLetter(deadLetter))).toEqual(deadLetter);
  });

  it('accepts a missing stack, as when a non-Error was thrown', () => {
    const error = { name: 'string', message: 'no price' };
    expect(parseDeadLetter(encodeDeadLetter({ ...deadLetter, error }))).toEqual({ ...deadLetter, error });
  });

  it.each([
    ['no error', { error: null }],
    ['an error without a message', { error: { name: 'Error' } }],
    ['an error without a name', { error: { message: 'no' } }],
    ['an error that is a string', { error: 'no' }],
    ['payload data that is not a string', { payload: { encoding: 'utf8', data: 7 } }],
    ['a payload that is a string', { payload: '{}' }],
    ['headers that are a list', { headers: ['a'] }],
    ['headers that are a string', { headers: 'tenant=a' }],
    ['headers that are null', { headers: null }],
    ['a header that is a number', { headers: { tenant: 'a', attempt: 1 } }],
    ['a stack that is not a string', { error: { name: 'Error', message: 'no', stack: 7 } }],
    ['no deliveries', { deliveries: undefined }],
    ['an invalid timestamp', { timestamp: 'yesterday' }],
    ['no failure time', { failedAt: undefined }],
    ['no client id', { clientId: undefined }],
    ['no payload', { payload: null }],
    ['an unknown payload encoding', { payload: { encoding: 'hex', data: '00' } }],
    ['another version', { version: 2 }],
    ['a non-numeric sequence', { sequence: '17' }],
  ])('finds no dead letter in a message with %s', (_, fields) => {
    expect(parseDeadLetter(Buffer.from(JSON.stringify({ ...deadLetter, ...fields })))).toBeUndefined();
  });

  it.each(['', 'null', '[]', '7', '{', '"text"'])('finds no dead letter in %j', (text) => {
    expect(parseDeadLetter(Buffer.from(text))).toBeUndefined();
  });
});
