import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { PublishGuids } from '../../../../lib/drivers/stan/publish-message.js';

const numbers = fc.integer({ min: 1, max: 36 ** 10 - 1 });

describe('the guid of a publish', () => {
  it('has 22 characters, and parses back to its number', async () => {
    const guids = new PublishGuids();
    await fc.assert(
      fc.property(numbers, fc.nat(7), (number, at) => {
        const bytes = Buffer.alloc(at + 22);
        expect(guids.write(bytes, at, number)).toBe(at + 22);
        const text = guids.format(number);
        expect(text).toMatch(/^[0-9a-z]{22}$/);
        expect(bytes.toString('latin1', at)).toBe(text);
        expect([guids.read(bytes, at), guids.parse(text)]).toEqual([number, number]);
      }),
    );
  });

  it('is not recognized by another session', () => {
    const [ours, theirs] = [new PublishGuids(), new PublishGuids()];
    expect(ours.parse(theirs.format(1))).toBeUndefined();
  });

  it('is not recognized with an extra character before or after it', () => {
    const guids = new PublishGuids();
    const guid = guids.format(7);
    for (const other of [`${guid}0`, `0${guid}`, guid.slice(1), guid.slice(0, -1)]) {
      expect(guids.parse(other)).toBeUndefined();
    }
  });

  it('is not recognized with a character that only looks like a digit', () => {
    const guids = new PublishGuids();
    const guid = guids.format(7);
    for (const digit of ['ı', 'é', '７']) expect(guids.parse(guid.slice(0, -1) + digit)).toBeUndefined();
  });

  it.each(['', 'x', '-', '/', ':', 'Z', '`', '{', '~'])('is not recognized if the digits are %j', (digit) => {
    const guids = new PublishGuids();
    const prefix = guids.format(1).slice(0, 12);
    const guid = prefix + digit.repeat(10);
    const isNumber = digit === 'x';
    expect(guids.parse(guid)).toBe(isNumber ? Number.parseInt(digit.repeat(10), 36) : undefined);
  });
});
