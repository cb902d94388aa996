import * as fc from 'fast-check';
import { defineEvents } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

import { toJsonText } from '../../../../lib/core/payload/json-limits.js';
import { copyPlainJson } from '../../../../lib/core/payload/plain-json.js';

describe('the copy of plain data', () => {
  it('equals its parsed JSON, in the same order, and exists only if JSON loses nothing', async () => {
    const key = fc.oneof(fc.string({ maxLength: 2 }), fc.constantFrom('then', 'toJSON', 'constructor', '__proto__'));
    const anything = fc.anything({
      key,
      maxDepth: 2,
      maxKeys: 3,
      withDate: true,
      withBigInt: true,
      withMap: true,
      withBoxedValues: true,
      withNullPrototype: true,
      withSparseArray: true,
      withTypedArray: true,
    });
    await fc.assert(
      fc.property(anything, (data) => {
        const copy = copyPlainJson(data);
        if (copy === undefined) return;
        const text = toJsonText(data, 'event');
        expect([copy, JSON.stringify(copy)]).toEqual([JSON.parse(text), text]);
      }),
      { numRuns: 1_000, seed: 4 },
    );
  });

  it('has dates as text, and neither -0, undefined, symbols nor inherited properties', () => {
    const inherited = Object.assign(Object.create({ hidden: 1 }), { own: 1 });
    const data = { at: new Date(0), list: [-0, null, {}], unset: undefined, [Symbol()]: 1, inherited };
    expect(copyPlainJson(data)).toStrictEqual({
      at: '1970-01-01T00:00:00.000Z',
      list: [0, null, {}],
      inherited: { own: 1 },
    });
  });

  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);

  it.each([
    ['a cycle', cycle],
    ['an invalid date', new Date(NaN)],
    [
      'an instance',
      new (class User {
        id = 1;
      })(),
    ],
    ['an empty built-in object', Math],
    ['an iterator without own properties', Object.create({ next: () => ({}), [Symbol.iterator]: () => ({}) })],
    ['a toJSON() that is not enumerable', Object.defineProperty({}, 'toJSON', { value: () => 1 })],
    ['a getter that throws', Object.defineProperty({}, 'a', { enumerable: true, get: expect.unreachable })],
  ])('does not exist for data with %s', (_, value) => {
    expect(copyPlainJson({ value })).toBeUndefined();
  });
});

describe('a contract that gets plain data', () => {
  it('sends the value that it has checked, even if a getter returns another one each time', () => {
    let count = 0;
    const data = Object.defineProperty({}, 'count', { enumerable: true, get: () => (count += 1) });
    expect(defineEvents({ counted: z.object({ count: z.literal(1) }) }).toJson('counted', data).text).toBe(
      '{"count":1}',
    );
  });

  it('refuses a property that its schema deletes in place', async () => {
    const schema = z.any().overwrite((value) => {
      delete value.hash;
      return value;
    });
    await expect(defineEvents({ user: schema }).check('user', { hash: 'secret' })).rejects.toThrow('not declared');
  });
});
