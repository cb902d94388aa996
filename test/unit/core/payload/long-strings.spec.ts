import fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { stringifyLong } from '../../../../lib/core/payload/long-strings.js';

const long = fc.oneof(
  fc.string({ minLength: 256, maxLength: 600 }),
  fc.string({ unit: 'binary', minLength: 256, maxLength: 400 }),
  fc.nat(300).map((more) => 'plain text, '.repeat(22) + 'x'.repeat(more)),
);

const plain = 'x'.repeat(3_000);

describe('the JSON of an event with long strings', () => {
  it('matches JSON.stringify for random data', () => {
    const data = fc.dictionary(fc.string(), fc.oneof(long, fc.anything()), { noNullPrototype: true });
    const check = fc.property(data, long, (rest, text) => {
      const event = { ...rest, text, plain };
      let expected;
      try {
        expected = JSON.stringify(event);
      } catch {
        return;
      }
      const made = stringifyLong(event);
      if (made !== undefined) expect(made).toBe(expected);
    });
    fc.assert(check, { numRuns: 1_000, seed: 42 });
  });

  it.each([
    { date: new Date(0), plain },
    { toJSON: () => 7, plain },
    { nested: { toJSON: (key) => `at ${key}` }, none: undefined, plain, f: () => 1 },
    JSON.parse(`{ "__proto__": 1, "7": 2, "a": 3, "1": 4, "plain": "${plain}" }`),
    { text: `${plain}\u007f`, plain },
    { text: `${plain}\ud800`, plain },
    { text: `${plain}"\\`, plain },
    { text: `${plain}\u0122ſ😀ü`, plain },
    { text: `${'x'.repeat(40_000)}\n`, plain },
    ...Array.from({ length: 40 }, (_, code) => ({ text: `${plain.slice(code)}${String.fromCharCode(code)}x`, plain })),
  ])('matches JSON.stringify, case %#', (data) => {
    expect(stringifyLong(data) ?? JSON.stringify(data)).toBe(JSON.stringify(data));
  });

  it('is built without JSON.stringify if a string is long and needs no escaping', () => {
    expect(stringifyLong({ id: 1, plain })).toBe(JSON.stringify({ id: 1, plain }));
  });
});
