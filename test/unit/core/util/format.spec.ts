import { describe, expect, it } from 'vitest';
import { formatAge, formatBytes, formatCount, formatDuration, formatNumber } from '../../../../lib/core/util/format.js';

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

it.each([
  [0, '0s'],
  [400, '400ms'],
  [1_500, '1s 500ms'],
  [90_000, '1m 30s'],
  [3_600_000, '1h'],
])('formats a duration of %d ms as %s', (ms, text) => {
  expect(formatDuration(ms)).toBe(text);
});

describe('formatAge', () => {
  it.each([
    [-5_000, '0s'],
    [999, '0s'],
    [59_000, '59s'],
    [60_000, '1m'],
    [61_000, '1m 1s'],
    [3_600_000, '1h'],
    [3_661_000, '1h 1m'],
    [90_000_000, '1d 1h'],
    [864_000_000, '10d'],
    [86_460_000, '1d'],
  ])('shows %d ms as %s', (ms, text) => {
    expect(formatAge(ms)).toBe(text);
  });
});
