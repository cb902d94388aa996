import { describe, expect, it } from 'vitest';
import { SerializationFailedError } from '../../../../lib/core/errors/publish.js';
import { decodeJson } from '../../../../lib/core/payload/decoder.js';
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

describe('decodeJson', () => {
  it.each([null, 0, '', 'žluťoučký 🐎', { id: 1, list: [true, null] }])('round-trips %o', (data) => {
    expect(decodeJson(Buffer.from(encodeJson(data)))).toEqual(data);
  });

  it('decodes an empty payload as undefined', () => {
    expect(decodeJson(Buffer.alloc(0))).toBeUndefined();
  });

  it('reads only the bytes of a view into a larger buffer', () => {
    const memory = Buffer.from('xx{"id":1}xx');
    expect(decodeJson(new Uint8Array(memory.buffer, memory.byteOffset + 2, 8))).toEqual({ id: 1 });
  });

  it('skips a byte order mark', () => {
    expect(decodeJson(Buffer.from('\uFEFF{"id":1}'))).toEqual({ id: 1 });
  });

  it.each<[string, Buffer]>([
    ['a lone continuation byte', Buffer.from([0x22, 0x80, 0x22])],
    ['an overlong form', Buffer.from([0x22, 0xc0, 0xaf, 0x22])],
    ['a truncated sequence', Buffer.from([0x22, 0xf0, 0x9f, 0x22])],
    ['Latin-1', Buffer.from('"é"', 'latin1')],
  ])('rejects %s instead of decoding replacement characters', (_what, bytes) => {
    expect(() => decodeJson(bytes)).toThrow(/UTF-8/);
  });

  it.each(['{', 'ticket', '{"id":1}x', 'NaN', ' ', '\uFF5B{"id":1}', '{"id":1}\uFEFF'])(
    'rejects %o as invalid JSON',
    (text) => {
      expect(() => decodeJson(Buffer.from(text))).toThrow(SyntaxError);
    },
  );

  it('keeps a key named __proto__ as data', () => {
    const data = decodeJson(Buffer.from('{"__proto__":{"admin":true}}')) as object;
    expect(Object.getPrototypeOf(data)).toBe(Object.prototype);
    expect((data as { admin?: boolean }).admin).toBeUndefined();
  });
});
