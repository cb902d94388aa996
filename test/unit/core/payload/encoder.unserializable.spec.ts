import { from, of } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { SerializationFailedError } from '../../../../lib/core/errors/publish.js';
import { assertEmittable } from '../../../../lib/core/payload/json-limits.js';
import { encodeJson, Encoder } from '../../../../lib/core/payload/encoder.js';
import { toJsonText } from '../../../../lib/core/payload/json-limits.js';

const pending: [string, () => unknown, RegExp][] = [
  ['a promise', () => Promise.resolve(1), /it is a promise; await it first/],
  ['a promise that rejects', () => Promise.reject(new Error('later')), /it is a promise/],
  ['a thenable', () => ({ then: () => undefined }), /it is a promise/],
  [
    'a promise with a non-enumerable then',
    () => Object.assign(Promise.resolve(1), { then: undefined }),
    /it is a promise/,
  ],
  ['an observable', () => of(1), /it is an observable; emit its value/],
  ['an iterator', () => [1][Symbol.iterator](), /it is an iterator; emit its values/],
  ['a generator', () => (function* () {})(), /it is an iterator/],
  ['an async generator', () => (async function* () {})(), /it is an iterator/],
];

/** Plain data that only resembles the values above. */
const resembling: [string, object][] = [
  ['an object with a method "subscribe"', { subscribe: () => undefined }],
  ['an object with a method "pipe"', { pipe: () => undefined }],
  ['an object with a method "next"', { next: () => undefined }],
  ['an object whose "then" is a string', { then: 'tomorrow' }],
  ['an object with an empty method name', { '': () => undefined }],
  ['a list', [1, 2]],
];

describe('an async or lazy value', () => {
  it.each(pending)('is rejected as event data: %s', (_what, make, reason) => {
    expect(() => assertEmittable(make())).toThrow(SerializationFailedError);
    expect(() => assertEmittable(make())).toThrow(reason);
  });

  it.each(pending)('is rejected with its path when nested: %s', (_what, make, reason) => {
    const encode = () => encodeJson({ list: [{ price: make() }] });
    expect(encode).toThrow(reason);
    expect(encode).toThrow('"list.0.price": ');
  });

  it.each(resembling)('is not detected in %s', (_what, data) => {
    expect(() => assertEmittable(data)).not.toThrow();
    expect(encodeJson(data).toString()).toBe(JSON.stringify(data));
  });

  it.each([undefined, null, 7, 'text', true, 1n, () => 1])(
    'is not detected in %s, which a serializer may handle',
    (data) => {
      expect(() => assertEmittable(data)).not.toThrow();
    },
  );

  it('is not searched for behind a proxy, whose traps are user code', () => {
    const trapped = new Proxy(
      {},
      {
        get: () => {
          throw new Error('trap');
        },
      },
    );
    expect(() => assertEmittable(trapped)).not.toThrow();
  });
});

describe('data that JSON would turn into {} or null', () => {
  it.each<[string, object, RegExp]>([
    ['a Map', new Map([[1, 2]]), /cannot represent a Map or a Set; emit an array or an object/],
    ['a Set', new Set([1]), /cannot represent a Map or a Set/],
    ['an Error', new Error('no seats'), /cannot represent an Error; emit its message/],
  ])('is rejected if it is %s', (_what, value, reason) => {
    expect(() => encodeJson(value)).toThrow(reason);
    expect(() => encodeJson(value)).not.toThrow(/in "/);
  });

  it.each<[string, unknown]>([
    ['a Set', new Set()],
    ['an Error', new Error('no seats')],
    ['a RegExp', /^a/],
    ['an ArrayBuffer', new ArrayBuffer(1)],
    ['a Map from a toJSON', { toJSON: () => new Map() }],
    ['NaN', NaN],
    ['Infinity', -Infinity],
    ['an invalid date', new Date('never')],
  ])('is rejected with its path if it contains %s', (_what, value) => {
    expect(() => encodeJson({ lines: [{ value }] })).toThrow(SerializationFailedError);
    expect(() => encodeJson({ lines: [{ value }] })).toThrow('"lines.0.value": ');
  });

  it('is rejected when a serializer returns it', () => {
    const encoder = new Encoder({ serializer: { serialize: ({ data }) => data } });
    expect(() => encoder.encode('orders', { tags: new Set() })).toThrow('"tags": ');
  });

  it.each<[string, unknown, string]>([
    ['an empty object', {}, '{}'],
    ['an empty object next to values', { a: {}, b: 'text', c: null, d: 7 }, '{"a":{},"b":"text","c":null,"d":7}'],
    ['an empty object next to empty values', { a: {}, b: undefined, c: [undefined] }, '{"a":{},"c":[null]}'],
    ['a Map that has fields', Object.assign(new Map(), { size2: 0 }), '{"size2":0}'],
    ['an Error with its own fields', Object.assign(new Error('x'), { code: 7, at: {} }), '{"code":7,"at":{}}'],
    ['an Error with toJSON', Object.assign(new Error('x'), { toJSON: () => ({}) }), '{}'],
    ['an empty typed array', { bytes: new Uint8Array() }, '{"bytes":{}}'],
    ['an object whose constructor is null', { constructor: null }, '{"constructor":null}'],
    ['a string that contains {}', '{}', '"{}"'],
  ])('is encoded if it is %s', (_what, value, json) => {
    expect(encodeJson(value).toString()).toBe(json);
  });

  it('is searched for only if the JSON contains {} or null', () => {
    let reads = 0;
    const counting = {
      get price() {
        reads += 1;
        return 5;
      },
    };
    const countReads = (note: unknown) => {
      reads = 0;
      toJsonText({ counting, note }, 'event');
      return reads;
    };
    expect(countReads(null) - countReads('')).toBe(1);
  });

  it('keeps a toJSON error as the cause, and the error of a nested emit unchanged', () => {
    const thrown = new RangeError('too long');
    const failing = {
      toJSON: () => {
        throw thrown;
      },
    };
    expect(() => encodeJson(failing)).toThrow(expect.objectContaining({ cause: thrown }) as Error);
    const own = new SerializationFailedError('mine');
    const refusing = {
      toJSON: () => {
        throw own;
      },
    };
    expect(() => encodeJson(refusing)).toThrow(own);
  });

  it('rejects an observable as data', () => {
    expect(() => encodeJson(from([1]))).toThrow(/it is an observable/);
  });
});
