// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { encodeText, writeData } from '../../../../lib/core/util/encoded-data.js';

const written = (text: string) => {
  const data = encodeText(text);
  const target = Buffer.alloc(data.length + 2, '.');
  writeData(target, 1, data);
  return target;
};

describe('an encoded string', () => {
  it('writes its UTF-8 bytes, and reports their exact length', async () => {
    const text = fc.oneof(
      fc.string(),
      fc.string({ unit: 'binary' }),
      fc.nat(40).map((more) => 'x'.repeat(4_080 + more)),
    );
    const check = fc.property(text, (any) => {
      expect(written(any).toString('hex')).toBe(Buffer.from(`.${any}.`).toString('hex'));
    });
    await fc.assert(check, { numRuns: 500, seed: 42 });
  });

  it.each([
    ['short ASCII', 'a\u0000\u007f', 'string'],
    ['a two-byte character', 'a\u0080', 'object'],
    ['long ASCII', 'x'.repeat(5_000), 'object'],
    ['long text that is not ASCII', 'ü'.repeat(5_000), 'object'],
  ])('allocates a buffer only if necessary: %s', (_what, text, type) => {
    expect(typeof encodeText(text)).toBe(type);
    expect(written(text)).toEqual(Buffer.from(`.${text}.`));
  });
});
