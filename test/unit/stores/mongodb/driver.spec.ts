import { describe, expect, it } from 'vitest';
import { hasCode, namespaceExists } from '../../../../lib/stores/mongodb/driver.js';

describe('hasCode()', () => {
  it.each([
    ['a number', true, 48],
    ['an Int32, as with promoteValues: false', true, { value: 48, valueOf: () => 48 }],
    ["a string in an app's error", false, '48'],
    ['null', false, null],
    ['an object without a prototype', false, Object.create(null)],
  ])('matches a code that is %s: %s', (_title, isMatch, code) => {
    expect(hasCode(new Error('failed', { cause: { code } }), namespaceExists)).toBe(isMatch);
  });
});
