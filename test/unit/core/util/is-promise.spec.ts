import { describe, expect, it } from 'vitest';
import { isPromise } from '../../../../lib/core/util/is-promise.js';

describe('isPromise', () => {
  it('detects promises and thenables, and no JSON value', () => {
    expect(isPromise(Promise.resolve(1))).toBe(true);
    expect(isPromise({ then: () => undefined })).toBe(true);
    for (const value of [undefined, null, 1, 'x', [], {}, { then: 'text' }]) expect(isPromise(value)).toBe(false);
  });
});
