import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { createDecoder, outboxEnvelope } from '../../../../lib/core/payload/decoder.js';
import { parseJson } from '../../../../lib/core/payload/long-integers.js';

const id = '1790000000000000123';

describe('an integer that JavaScript would round', () => {
  it.each([
    [`{"user":{"ids":[1, -${id}]}}`, /^"user\.ids\.1" is an integer.*longIntegers/],
    [`{"path":"C:\\\\","id":\n9007199254740993}`, /^"id" is/],
    [id, /^the payload is/],
  ])('is refused with its path in %s', (text, message) => {
    expect(() => parseJson(text, undefined)).toThrow(message);
  });

  it("keeps its digits with 'string', as does every unsafe integer", () => {
    const unsafe = [id, '1790000000000000300', '-9007199254740992'];
    expect(parseJson(`[${unsafe.join()},9007199254740991,1]`, 'string')).toEqual([...unsafe, 2 ** 53 - 1, 1]);
  });

  it("is rounded with 'number'", () => {
    expect(parseJson(`[${id}]`, 'number')).toEqual([Number(id)]);
  });

  it('is treated the same inside an outbox envelope', () => {
    const bytes = Buffer.from(`{"id":"a","topic":"t","key":null,"headers":{},"createdAt":1,"payload":${id}}`);
    const deserializer = outboxEnvelope();
    expect(() => createDecoder({ deserializer }).decode('t', bytes)).toThrow(/longIntegers/);
    expect(createDecoder({ deserializer, longIntegers: 'string' }).decode('t', bytes)).toMatchObject({ data: id });
  });
});

it.each([`"${id}"`, `"{\\"id\\":${id}}"`, `{"${id}":1}`, `[${id}.5, ${id}e0, 0.${id}, 1e+16]`])(
  'parses %s as JSON.parse does',
  (text) => {
    expect(parseJson(text, undefined)).toEqual(JSON.parse(text));
  },
);

it('accepts every number that JavaScript has written', async () => {
  const numbers = fc.oneof(fc.double({ noNaN: true, noDefaultInfinity: true }), fc.bigInt().map(Number));
  await fc.assert(
    fc.property(fc.array(numbers), (list) => {
      const text = JSON.stringify(list);
      expect(parseJson(text, undefined)).toEqual(JSON.parse(text));
    }),
  );
});
