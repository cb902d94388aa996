import { expect, it } from 'vitest';
import { formatBytes, formatCount, formatNumber } from '../../../../lib/core/util/format.js';

it('formats sizes with a unit', () => {
  expect([400, 12_000, 1_024_000_000].map(formatBytes)).toEqual(['400 B', '12.0 KB', '1.0 GB']);
});

it('groups the thousands of a number, but not its fraction', () => {
  const numbers = [0, 999, 1_000, -123_456, 1_000_000, 1234.5678];
  expect(numbers.map(formatNumber)).toEqual(['0', '999', '1,000', '-123,456', '1,000,000', '1,234.5678']);
});

it('uses the singular only for a count of one', () => {
  expect([0, 1, 2_000].map((count) => formatCount(count, 'event'))).toEqual(['0 events', '1 event', '2,000 events']);
});
