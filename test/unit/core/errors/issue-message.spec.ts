import { inspect } from 'node:util';
import { type } from 'arktype';
import { type as type2 } from 'arktype-2';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import { describeInvalidFields } from '../../../../lib/core/errors/invalid-fields.js';
import { toChecker } from '../../../../lib/core/payload/checkers.js';
import { createDecoder } from '../../../../lib/core/payload/decoder.js';

const secret = 'x7k2q9';
const check = async (schema, card: unknown = secret) =>
  (await toChecker(schema, 'paid', 'defineEvents')({ card })).issues;
const valibot = (...pipe) => v.object({ card: v.pipe(...(pipe as [never])) });
const arktype = (card) => type({ card }) as never;
// Unlike version 3, it quotes the value in its messages.
const arktype2 = (card) => type2({ card }) as never;

describe('the issues of a contract', () => {
  it.each([
    ['a valibot pattern', valibot(v.string(), v.regex(/^\d+$/)), String.raw`Invalid format: Expected /^\d+$/`],
    ['a valibot type', valibot(v.number()), 'Invalid type: Expected number'],
    ['a valibot format', valibot(v.string(), v.email()), 'Invalid email'],
    ['a valibot union', valibot(v.union([v.number(), v.null()])), 'Invalid type: Expected (number | null)'],
    ['an arktype pattern', arktype(/^\d+$/), String.raw`must be matched by ^\d+$`],
    ['an arktype format', arktype('string.email'), 'must be an email address'],
    ['arktype literals', arktype("'a' | 'b'"), 'must be "a" or "b"'],
    [
      'an arktype union',
      arktype('string.email | string.ip.v4'),
      expect.stringMatching(/email.* or .*IPv4|IPv4.* or .*email/),
    ],
    ['JSON in an arktype string', arktype('string.json.parse'), 'must be a JSON string'],
    ['an arktype 2 pattern', arktype2(/^\d+$/), String.raw`card must be matched by ^\d+$`],
    ['an arktype 2 format', arktype2('string.email'), 'card must be an email address'],
    ['arktype 2 literals', arktype2("'a' | 'b'"), 'card must be "a" or "b"'],
    [
      'an arktype 2 union',
      arktype2('string.email | string.ip.v4'),
      expect.stringMatching(/email.* or .*IPv4|IPv4.* or .*email/),
    ],
    ['an arktype 2 intersection', arktype2(type2(/^a/).and(/b$/)), 'card must be matched by ^a and matched by b$'],
    ['JSON in an arktype 2 string', arktype2('string.json.parse'), 'card must be a JSON string'],
    ['a zod enum', z.object({ card: z.enum(['a']) }), expect.stringContaining('"a"')],
    ['a zod 3 enum', z3.object({ card: z3.enum(['a']) }), "Invalid enum value. Expected 'a'"],
  ])('name the field and the expectation of %s, but not the value', async (_name, schema, message) => {
    const issues = await check(schema);
    expect(issues).toEqual([{ path: 'card', message }]);
    expect(inspect(issues)).not.toContain(secret);
  });

  it.each([
    ['arktype', arktype(type({ a: 'string.email' }).or({ b: 'number > 1' }))],
    ['arktype 2', arktype2(type2({ a: 'string.email' }).or({ b: 'number > 1' }))],
  ])('leave the values out of a union of objects in %s', async (_name, schema) => {
    expect(inspect(await check(schema, { a: secret, b: 0.4711 }))).not.toMatch(/x7k2q9|4711/);
  });

  it.each([
    ['valibot', valibot(v.string(), v.regex(/^\d+$/, 'Invalid card: use digits'))],
    ['arktype', arktype(type(/^\d+$/).configure({ message: 'Invalid card: use digits' }))],
    ['arktype 2', arktype2(type2(/^\d+$/).configure({ message: 'Invalid card: use digits' }))],
  ])("keep the app's own message with %s", async (_name, schema) => {
    expect(await check(schema)).toEqual([{ path: 'card', message: 'Invalid card: use digits' }]);
  });
});

it("leaves the value out of the issues in a pipe's exception", () => {
  const { issues } = v.safeParse(valibot(v.number()), { card: secret });
  expect(describeInvalidFields(issues)).toBe('card: Invalid type: Expected number');
});

it.each([
  ['by default', undefined],
  ['with a deserializer', { deserialize: (bytes) => JSON.parse(String(bytes)) }],
  ['with an asynchronous deserializer', { deserialize: async (bytes) => JSON.parse(String(bytes)) }],
])('quotes nothing of a payload that is not JSON, %s', async (_name, deserializer) => {
  for (const text of [`pin=${secret}`, `{"padding":"${'a'.repeat(50)}","pin":${secret},"more":"${'a'.repeat(50)}"}`]) {
    const decode = async () => createDecoder({ deserializer }).decode('paid', Buffer.from(text));
    const error = await decode().catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(SyntaxError);
    expect(inspect(error)).not.toContain(secret);
  }
});
