import { expect, it } from 'vitest';
import { WarningFilter } from '../../../../lib/core/util/warning-filter.js';

it('allows each warning once, up to its limit of keys', () => {
  const warnings = new WarningFilter(3);
  const keys = [undefined, undefined, 'a', 'a', 'b', 'c'];
  expect(keys.map((key) => warnings.allows(key))).toEqual([true, false, true, false, true, false]);
});
