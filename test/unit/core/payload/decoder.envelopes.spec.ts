import { describe, expect, it } from 'vitest';
import { createDecoder } from '../../../../lib/core/payload/decoder.js';

const fabric = { sku: 'F1', pattern: 'stripes', data: { width: 140 } };

describe('a deserializer whose result has the fields pattern and data', () => {
  function decodeTwice(result: unknown) {
    const warnings: string[] = [];
    const decoder = createDecoder({ deserializer: { deserialize: () => result } }, (text) => warnings.push(text));
    decoder.decode('fabrics', Buffer.alloc(0));
    return { data: decoder.decode('fabrics', Buffer.alloc(0)), warnings };
  }

  it('passes a message with extra fields through unchanged, and warns once', () => {
    expect(decodeTwice(fabric)).toEqual({ data: fabric, warnings: [expect.stringContaining('the whole object')] });
  });

  it.each([
    ['names the subject', { pattern: 'fabrics', data: 1, source: 'shop' }],
    ["has only a packet's fields", { pattern: 'com.shop.added', data: 1, id: 'e1', metadata: undefined }],
  ])('unwraps a packet that %s', (_, packet) => {
    expect(decodeTwice(packet)).toEqual({ data: 1, warnings: [] });
  });
});
