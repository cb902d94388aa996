import { describe, expect, it } from 'vitest';
import { SerializationFailedError } from '../../../../lib/core/errors/publish.js';
import { encodeJson } from '../../../../lib/core/payload/encoder.js';

const circle: { self?: unknown } = {};
circle.self = circle;

/** Like an entity whose relation is not loaded. */
const unloaded = (how: 'get' | 'toJSON'): object => {
  const fail = () => {
    throw new Error('not loaded');
  };
  return how === 'get' ? Object.defineProperty({}, 'amount', { enumerable: true, get: fail }) : { toJSON: fail };
};

describe('encodeJson', () => {
  it.each<[unknown, string]>([
    [null, 'null'],
    [0, '0'],
    ['', '""'],
    ['žluťoučký 🐎', '"žluťoučký 🐎"'],
    [{ id: 1, at: new Date(0), left: undefined }, '{"id":1,"at":"1970-01-01T00:00:00.000Z"}'],
    [[1, undefined], '[1,null]'],
  ])('encodes %o as plain JSON, without an envelope', (data, json) => {
    expect(encodeJson(data).toString()).toBe(json);
  });

  it.each<[string, unknown, RegExp]>([
    ['undefined', undefined, /it is undefined/],
    ['a function', () => 1, /it is a function/],
    ['a symbol', Symbol('s'), /it is a symbol/],
    ['a BigInt', { price: 1n }, /"price": .*BigInt/],
    ['a BigInt in a list', { items: [{ id: 1 }, { id: 2n }] }, /"items\.1\.id": .*BigInt/],
    ['a getter that throws', { order: { id: 1, price: unloaded('get') } }, /"order\.price\.amount": not loaded/],
    ['a nested toJSON that throws', { order: [unloaded('toJSON')] }, /"order\.0": not loaded/],
    ['a circular reference', circle, /"\w+": .*circular/],
    [
      'a toJSON that throws',
      {
        toJSON: () => {
          throw new Error('no');
        },
      },
      /no/,
    ],
    [
      'a toJSON that throws a string',
      {
        toJSON: () => {
          throw 'text' as unknown as Error;
        },
      },
      /text/,
    ],
  ])('rejects %s with a one-line error', (_what, data, reason) => {
    const encode = () => encodeJson(data);
    expect(encode).toThrow(SerializationFailedError);
    expect(encode).toThrow(reason);
    expect(encode).not.toThrow(/\n/);
  });
});
