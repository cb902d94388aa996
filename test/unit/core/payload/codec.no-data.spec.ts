import { from, of } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { SerializationFailedError } from '../../../../lib/core/errors/publish.js';
import { assertEmittable } from '../../../../lib/core/payload/json-limits.js';
import { encodeJson, createEncoder } from '../../../../lib/core/payload/codec.js';

const textOf = (bytes: unknown): string => (bytes as Buffer).toString();

const pending: [string, () => unknown, RegExp][] = [
  ['a promise', () => Promise.resolve(1), /it is a promise; await it first/],
  ['a promise that rejects', () => Promise.reject(new Error('later')), /it is a promise/],
  ['a thenable', () => ({ then: () => undefined }), /it is a promise/],
  ['a promise whose then is hidden', () => Object.assign(Promise.resolve(1), { then: undefined }), /it is a promise/],
  ['an observable', () => of(1), /it is an observable; emit its value/],
  ['an iterator', () => [1][Symbol.iterator](), /it is an iterator; emit its values/],
  ['a generator', () => (function* () {})(), /it is an iterator/],
  ['an async generator', () => (async function* () {})(), /it is an iterator/],
];

/** What only resembles the above, and is plain data. */
const resembling: [string, object][] = [
  ['an object with a method "subscribe"', { subscribe: () => undefined }],
  ['an object with a method "pipe"', { pipe: () => undefined }],
  ['an object with a method "next"', { next: () => undefined }],
  ['an object with "then" as text', { then: 'tomorrow' }],
  ['an object with an empty method name', { '': () => undefined }],
  ['a list', [1, 2]],
];

describe('an event whose data is still to come', () => {
  it.each(pending)('is refused as data: %s', (_what, make, reason) => {
    expect(() => assertEmittable(make())).toThrow(SerializationFailedError);
    expect(() => assertEmittable(make())).toThrow(reason);
  });

  it.each(pending)(
    'is stored as JSON does it inside of data, and reported with its name: %s',
    (_what, make, reason) => {
      const losses: unknown[] = [];
      const bytes = encodeJson({ list: [{ price: make() }] }, (...loss) => losses.push(loss), 'orders');
      expect(JSON.parse(bytes.toString())).toEqual({ list: [{ price: {} }] });
      expect(losses).toEqual([['orders', 'price', expect.stringMatching(reason)]]);
    },
  );

  it.each(resembling)('is not seen in %s', (_what, data) => {
    expect(() => assertEmittable(data)).not.toThrow();
    expect(encodeJson(data).toString()).toBe(JSON.stringify(data));
  });

  it.each([undefined, null, 7, 'text', true, 1n, () => 1])(
    'is not seen in %s, for which a serializer may care',
    (data) => {
      expect(() => assertEmittable(data)).not.toThrow();
    },
  );

  it('is not looked for behind a proxy, whose traps are code of the user', () => {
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

describe('data that JSON would turn into {}', () => {
  it.each<[string, object, RegExp]>([
    ['a Map', new Map([[1, 2]]), /cannot represent a Map or a Set; emit an array or an object/],
    ['a Set', new Set([1]), /cannot represent a Map or a Set/],
    ['an Error', new Error('no seats'), /cannot represent an Error; emit its message/],
  ])('is refused where it is %s', (_what, value, reason) => {
    expect(() => encodeJson(value)).toThrow(reason);
    expect(() => encodeJson(value)).not.toThrow(/in "/);
  });

  it('is stored inside of data, with one warning per subject and property', () => {
    const warnings: string[] = [];
    const encoder = createEncoder(undefined, (text) => warnings.push(text));
    const event = { id: 1, tags: new Set(['a']), seats: new Map() };
    for (const subject of ['orders', 'orders', 'tickets'])
      expect(textOf(encoder.encode(subject, event))).toBe('{"id":1,"tags":{},"seats":{}}');
    expect(warnings).toHaveLength(4);
    expect(warnings[0]).toBe(
      '"tags" in events for "orders" is stored without its contents: JSON cannot represent a Map or a Set; emit an array ' +
        'or an object made from it',
    );
  });

  it('is warned of through a serializer that returns data as well', () => {
    const warnings: string[] = [];
    const encoder = createEncoder({ serialize: ({ data }) => data }, (text) => warnings.push(text));
    expect(textOf(encoder.encode('orders', { tags: new Set() }))).toBe('{"tags":{}}');
    expect(warnings).toHaveLength(1);
  });

  it('fills no memory with the names of properties that are always new', () => {
    const warnings: string[] = [];
    const encoder = createEncoder(undefined, (text) => warnings.push(text));
    for (let at = 0; at < 1_000; at += 1) void encoder.encode('orders', { [`tag${String(at)}`]: new Set() });
    expect(warnings).toHaveLength(200);
  });

  it.each<[string, unknown, string]>([
    ['an empty object', {}, '{}'],
    ['an empty object beside values', { a: {}, b: 'text', c: null, d: 7 }, '{"a":{},"b":"text","c":null,"d":7}'],
    ['an empty object beside nothing', { a: {}, b: undefined, c: [undefined] }, '{"a":{},"c":[null]}'],
    ['a Map that has fields', Object.assign(new Map(), { size2: 0 }), '{"size2":0}'],
    ['an Error with fields of its own', Object.assign(new Error('x'), { code: 7, at: {} }), '{"code":7,"at":{}}'],
    ['an Error that says its JSON', Object.assign(new Error('x'), { toJSON: () => ({}) }), '{}'],
    ['text that contains {}', '{}', '"{}"'],
  ])('is written where it is %s', (_what, value, json) => {
    expect(encodeJson(value).toString()).toBe(json);
  });

  it('is looked for only where the JSON contains {}: other data is walked once', () => {
    let reads = 0;
    const counting = {
      get price() {
        reads += 1;
        return 5;
      },
    };
    encodeJson(counting);
    expect(reads).toBe(1);
  });

  it('keeps what a toJSON throws as the cause, and the reason of a nested emit as it is', () => {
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

  it('has what an observable gives as its data, not the observable', () => {
    expect(() => encodeJson(from([1]))).toThrow(/it is an observable/);
  });
});
