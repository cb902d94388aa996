import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { checkForRoundedKey } from '../../../../lib/core/exactly-once/rounded-keys.js';

type Data = Record<string, never>;

function check(json: string, derive: (data: Data) => string, data: unknown = JSON.parse(json)): void {
  const message = { subject: 'payment.made', sequence: 2, data: Buffer.from(json) };
  const error = checkForRoundedKey({ option: 'inbox.id', derive, key: derive(data as Data) }, data, message);
  if (error !== undefined) throw error;
}

const rounded = /expected inbox\.id to return an exact id, got .*JSON\.parse rounds.*as a string.*longIntegers/;
const hash = (data: unknown) => createHash('sha1').update(JSON.stringify(data)).digest('hex');

describe('a key that would skip an event', () => {
  it('is rejected for every 64-bit integer beyond the safe range, however it is derived', async () => {
    const derivations: ((data: Data) => string)[] = [
      ({ payment }) => String(payment['ids'][0]),
      ({ payment }) => `bank-${BigInt(payment['ids'][0]).toString(36)}`,
      hash,
    ];
    const ids = fc.bigInt({ min: 2n ** 53n, max: 2n ** 64n });
    const property = fc.property(ids, fc.constantFrom('', '-'), fc.constantFrom(...derivations), (id, sign, derive) => {
      expect(() => check(`{"payment":{"ids":[${sign}${id}]}}`, derive)).toThrow(rounded);
    });
    await fc.assert(property, { seed: 56, numRuns: 300 });
  });

  it('is rejected if its own number survived, since another id may have been rounded to it', () => {
    expect(() => check('{"id":1790000000000000000}', ({ id }) => String(id))).toThrow(rounded);
  });

  it('is rejected if a schema has converted the rounded number to a string', () => {
    expect(() => check('{"id":1790000000000000001}', ({ id }) => id, { id: '1790000000000000000' })).toThrow(rounded);
  });

  it.each([
    ['a safe integer', '{"id":9007199254740991}'],
    ['a string of digits', '{"id":"1790000000000000000","parent":"1790000000000000001"}'],
    ['a string next to a nanosecond timestamp', '{"id":"a-1","at":1790000000000000001}'],
  ])('is accepted if it is %s', (_, json) => {
    expect(() => check(json, ({ id }) => String(id))).not.toThrow();
  });

  it('is accepted if a deserializer has kept the digits', () => {
    for (const id of [1790000000000000000n, 1790000000000000001n])
      expect(() => check(`{"id":${id}}`, (data) => String(data['id']), { id })).not.toThrow();
  });

  it('is read from class instances and circular data without changing them', () => {
    class Payment {
      self: unknown = this;
      at = 2 ** 60;
      id() {
        return 'a-1';
      }
    }
    const payment = Object.freeze(new Payment());
    expect(() => check('{}', (data) => (data as unknown as Payment).id(), payment)).not.toThrow();
    expect(payment.at).toBe(2 ** 60);
  });
});
