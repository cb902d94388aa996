import { describe, expect, it } from 'vitest';
import { decodeJson } from '../../../../lib/core/payload/decoder.js';
import { encodeJson } from '../../../../lib/core/payload/encoder.js';

describe('decodeJson', () => {
  it.each([null, 0, '', 'žluťoučký 🐎', { id: 1, list: [true, null] }])('round-trips %o', (data) => {
    expect(decodeJson(Buffer.from(encodeJson(data)))).toEqual(data);
  });

  it('decodes an empty payload as undefined', () => {
    expect(decodeJson(Buffer.alloc(0))).toBeUndefined();
  });

  it('reads only the bytes of a view into a larger buffer', () => {
    const memory = Buffer.from('xx{"id":1}xx');
    expect(decodeJson(new Uint8Array(memory.buffer, memory.byteOffset + 2, 8))).toEqual({ id: 1 });
  });

  it('skips a byte order mark', () => {
    expect(decodeJson(Buffer.from('\uFEFF{"id":1}'))).toEqual({ id: 1 });
  });

  it.each<[string, Buffer]>([
    ['a lone continuation byte', Buffer.from([0x22, 0x80, 0x22])],
    ['an overlong form', Buffer.from([0x22, 0xc0, 0xaf, 0x22])],
    ['a truncated sequence', Buffer.from([0x22, 0xf0, 0x9f, 0x22])],
    ['Latin-1', Buffer.from('"é"', 'latin1')],
  ])('rejects %s instead of decoding replacement characters', (_what, bytes) => {
    expect(() => decodeJson(bytes)).toThrow(/UTF-8/);
  });

  it.each(['{', 'ticket', '{"id":1}x', 'NaN', ' ', '\uFF5B{"id":1}', '{"id":1}\uFEFF'])(
    'rejects %o as invalid JSON',
    (text) => {
      expect(() => decodeJson(Buffer.from(text))).toThrow(SyntaxError);
    },
  );

  it('keeps a key named __proto__ as data', () => {
    const data = decodeJson(Buffer.from('{"__proto__":{"admin":true}}')) as object;
    expect(Object.getPrototypeOf(data)).toBe(Object.prototype);
    expect((data as { admin?: boolean }).admin).toBeUndefined();
  });
});
