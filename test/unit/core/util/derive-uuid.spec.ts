import { describe, expect, it } from 'vitest';

import { deriveUuid } from '../../../../lib/core/util/derive-uuid.js';

describe('deriveUuid', () => {
  it.each([
    [['a'], undefined, '0eb5b8d6-f81b-8677-9a8a-08567cc4fa9a'],
    [['b', 1], undefined, '37a681c0-87f4-8d46-9f73-1fc63d813bc3'],
    [['orders', 7], 'é', '09e24f6b-7535-8cda-b6b1-9cc0e73b8ce6'],
    [['orders', 'x'], Buffer.from([0, 255]), '54e1d55e-c1e7-8fdc-94a6-cb4187c810f9'],
  ])('keeps the stored id of %j', (parts, bytes, id) => {
    expect(deriveUuid(parts, bytes)).toBe(id);
  });
});
