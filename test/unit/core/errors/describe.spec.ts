import { runInNewContext } from 'node:vm';
import { HttpException } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';
import { describeValue, errorText, listed } from '../../../../lib/core/errors/describe.js';
import { redactServerUrl } from '../../../../lib/core/errors/redact.js';

describe('describeValue', () => {
  it.each<[unknown, string]>([
    [undefined, 'undefined'],
    [null, 'null'],
    [1.5, '1.5'],
    [Number.NaN, 'NaN'],
    [10n, '10n'],
    [Symbol('s'), 'Symbol(s)'],
    ['a "b"', '"a \\"b\\""'],
    ['nats://app:secret@h:4222', '"nats://***@h:4222"'],
    [[1, 2], 'an array of 2'],
    [{ user: 'app', pass: 'secret' }, '{ user, pass }'],
    [new Date(0), '1970-01-01T00:00:00.000Z'],
    [new Date(Number.NaN), 'an invalid Date'],
    [new TypeError('bad'), 'TypeError: bad'],
    [Object.create(null), '{  }'],
    [describeValue, 'function describeValue'],
    [() => 1, 'function (anonymous)'],
  ])('describes %o briefly', (value, words) => {
    expect(describeValue(value)).toBe(words);
  });

  it('truncates long values', () => {
    expect(describeValue('x'.repeat(1_000)).length).toBeLessThan(100);
    expect(describeValue(Object.fromEntries(Array.from({ length: 99 }, (_, i) => [`key${i}`, i]))).length).toBeLessThan(
      100,
    );
  });
});

describe('redactServerUrl', () => {
  it.each([
    ['nats://app:secret@h:4222', 'nats://***@h:4222'],
    ['tls://token@h', 'tls://***@h'],
    ['app:s@cr,et@h:4222', '***@h:4222'],
    ['nats://h:4222', 'nats://h:4222'],
  ])('shows %s as %s', (url, shown) => {
    expect(redactServerUrl(url)).toBe(shown);
  });
});

describe('errorText', () => {
  const refused = new AggregateError([new Error('connect ECONNREFUSED ::1:80'), new Error('no route')]);
  it.each<[unknown, string]>([
    [new Error('no such table'), 'no such table'],
    ['a thrown text', 'a thrown text'],
    [refused, 'connect ECONNREFUSED ::1:80; no route'],
    [new TypeError('fetch failed', { cause: refused }), 'fetch failed: connect ECONNREFUSED ::1:80; no route'],
    [undefined, 'undefined'],
  ])('returns the message for %o', (thrown, text) => {
    expect(errorText(thrown)).toBe(text);
  });

  it('marks a thrown promise as handled', () => {
    expect(errorText(Promise.reject(new Error('later')))).toBe('a promise');
  });
});

it('a long list of names in a message ends with the number of omitted names', () => {
  expect(listed(['a', 'b', 'a'])).toBe('a, b');
  expect(listed(Array.from({ length: 1_000 }, (_, index) => `c${index}`))).toMatch(/^c0, c1, .*c19 and 980 more$/);
});

describe('an error inside a thrown value', () => {
  const toJSON = () => ({ message: 'declined', config: { token: 'secret' } });
  const fields = { code: 'E_CARD', config: { token: 'secret' }, toJSON };
  const error = Object.assign(new Error('declined'), fields);
  const shown = { name: 'Error', code: 'E_CARD', message: 'declined' };

  it.each([
    ['an object', { id: 1, error }, { id: 1, error: shown }],
    ['nested arrays', [[1, error], { error }], [[1, shown], { error: shown }]],
    ['the result of a toJSON()', { toJSON: () => ({ error }) }, { error: shown }],
    ['a toJSON() that returns it', [{ toJSON: () => error }], [shown]],
    ['an HttpException', new HttpException({ status: 500, error }, 500), { status: 500, error: shown }],
    ['an RpcException', new RpcException([error]), [shown]],
    ['the message of an error', Object.assign(new Error(), { message: error }), shown],
    [
      'an array, if it is from another realm',
      [Object.assign(runInNewContext('new Error("declined")'), fields)],
      [shown],
    ],
  ])('is shown by name, code and message in %s', (_, thrown, expected) => {
    expect(JSON.parse(errorText(thrown))).toEqual(expected);
  });

  it('keeps the message that its toJSON() has masked', () => {
    const masked = Object.assign(new Error('bad key secret'), {
      toJSON: () => ({ ...toJSON(), message: 'bad key ***' }),
    });
    expect(errorText([masked])).toBe('[{"name":"Error","message":"bad key ***"}]');
  });

  it.each([
    ['text', () => 'masked', { message: 'masked' }],
    ['a list of messages', () => ({ message: ['no id', 'no name'] }), { message: 'no id; no name' }],
    ['only a code', () => ({ code: 'PAY', token: 'secret' }), { code: 'PAY' }],
    ['nothing', () => undefined, {}],
    ['an exception', () => JSON.parse('secret'), {}],
  ])('hides its own message and details if its toJSON() results in %s', (_, toJSON, expected) => {
    for (const masked of [new Error('secret'), new HttpException({ token: 'secret' }, 400)])
      expect(JSON.parse(errorText([Object.assign(masked, { toJSON })]))).toEqual([{ name: masked.name, ...expected }]);
  });

  it('keeps the object of a Nest exception, even if that contains the exception', () => {
    const details = { code: 'OUT_OF_STOCK', error };
    const exception = new RpcException(details);
    Object.assign(details, { exception });
    expect(errorText([exception])).toContain('OUT_OF_STOCK');
    expect(errorText([exception])).not.toContain('secret');
  });

  it('leaves the other values as JSON shows them, and the thrown value unchanged', () => {
    const thrown = { at: new Date(0), text: Object('a'), skipped: undefined, error };
    expect(errorText(thrown)).toBe(JSON.stringify({ ...thrown, error: shown }));
    expect(thrown.error).toBe(error);
  });

  it('is reduced in a circular value too', () => {
    const thrown = { error };
    expect(errorText(Object.assign(thrown, { self: thrown }))).toBe(
      JSON.stringify({ error: shown, self: '{ error, self }' }),
    );
  });
});

it('shows the details of a Nest exception inside a thrown object', () => {
  const getResponse = () => ({ message: ['email invalid'], statusCode: 400 });
  const error = Object.assign(new Error('Bad Request Exception'), { getResponse });
  expect(errorText({ error })).toBe('{"error":{"name":"Error","message":"email invalid"}}');
});

it('names the class of a nested error that shows no message', () => {
  class OutOfStock extends Error {}
  const masked = Object.assign(new OutOfStock('secret'), { toJSON: () => ({ detail: 'secret' }) });
  expect(errorText([new OutOfStock(), masked])).toBe('[{"name":"OutOfStock","message":""},{"name":"OutOfStock"}]');
});

describe('the details of an exception', () => {
  it('keep a BigInt as its digits', () => {
    expect(errorText(new RpcException({ order: { id: 7n }, reason: 'no stock' }))).toBe(
      '{"order":{"id":"7"},"reason":"no stock"}',
    );
  });

  it.each([
    ['a cycle', (details) => Object.assign(details, { order: { details } })],
    ['a toJSON() that throws', (details) => Object.assign(details, { order: { toJSON: () => JSON.parse('') } })],
    ['a getter that throws', (details) => Object.defineProperty(details, 'order', { enumerable: true, get: BigInt })],
  ])('survive %s, with only the keys of nested objects', (_, spoil) => {
    const details = spoil({ reason: 'no stock', config: { token: 'secret' } });
    expect(JSON.parse(errorText(new RpcException(details)))).toEqual({
      reason: 'no stock',
      config: '{ token }',
      order: expect.any(String),
    });
  });

  it('show only the keys of an instance with a cycle, such as a request', () => {
    class Request {
      header = 'Authorization: secret';
      socket = { request: this };
    }
    expect(errorText(new Request())).toBe('{ header, socket }');
  });
});

it('gives both reasons of a SuppressedError, the earlier one first', () => {
  const error = new SuppressedError(new Error('the file is gone'), new Error('the disk is full'), 'disposal failed');
  expect(errorText(error)).toBe('disposal failed: the disk is full; the file is gone');
});
