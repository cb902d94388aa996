// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { parseExactly, stringifyExactly } from '../../../../lib/admin/shared/exact-json.js';
import { printJsonList } from '../../../../lib/cli/shared/output.js';
import { createFieldMatcher, getField } from '../../../../lib/admin/shared/payload-fields.js';
import { isUnreadable, readPayload } from '../../../../lib/admin/shared/payload.js';
import { decodeJson } from '../../../../lib/core/payload/decoder.js';
import { testIo } from '../../../support/test-io.js';

describe('the payload reader of the commands', () => {
  it('reads exactly the payloads that a handler reads, with the same values', async () => {
    const json = fc.tuple(fc.constantFrom('', '\uFEFF', '\uFEFF\uFEFF'), fc.json(), fc.constantFrom('', '\n', ','));
    const payloads = fc.oneof(
      fc.uint8Array().map((bytes) => Buffer.from(bytes)),
      fc
        .tuple(json, fc.constantFrom('utf8', 'latin1'))
        .map(([parts, encoding]) => Buffer.from(parts.join(''), encoding)),
    );
    const property = fc.property(payloads, (bytes) => {
      const payload = readPayload(bytes);
      if (isUnreadable(payload)) expect(() => decodeJson(bytes)).toThrow();
      else if (payload.kind === 'json') expect(JSON.parse(stringifyExactly(payload.value))).toEqual(decodeJson(bytes));
      else expect(decodeJson(bytes)).toBeUndefined();
    });
    await fc.assert(property, { seed: 56, numRuns: 500 });
  });

  it.each([
    ['10.0', '10', true],
    ['1e2', '100.00', true],
    ['0.050', '5E-2', true],
    ['-0.0', '0', true],
    ['[1.50,{"a":2}]', '[1.5, {"a": 2.0}]', true],
    ['"10.0"', '10.0', true],
    ['"10.0"', '10', false],
    ['100', '10', false],
    ['-1', '1', false],
    ['9007199254740993', '9007199254740992', false],
    ['null', 'text', false],
  ])('compares the field %s with %s: %s', (field, expected, matches) => {
    expect(createFieldMatcher(expected)(parseExactly(field))).toBe(matches);
  });

  it('finds only fields that the payload has', () => {
    const data = parseExactly('{"price":1.0,"user":{"name":"Ann"}}');
    expect(['user.name', 'price.text', 'constructor'].map((path) => getField(data, path))).toEqual([
      'Ann',
      undefined,
      undefined,
    ]);
  });

  it('leaves line separators in a streamed JSON list unchanged', async () => {
    const io = testIo();
    const values = [{ text: 'a\u2028b\u2029c\r\nd' }];
    await printJsonList(
      io,
      (async function* () {
        yield* values;
      })(),
    );
    expect(JSON.parse(io.out())).toEqual(values);
  });
});
