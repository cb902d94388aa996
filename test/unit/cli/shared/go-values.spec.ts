import { describe, expect, it } from 'vitest';
import { formatBytes } from '../../../../lib/admin/shared/format.js';
import { formatCount, formatDuration, parseSize } from '../../../../lib/cli/shared/go-values.js';

describe('Go durations', () => {
  it.each([
    [0, '0s'],
    [400, '400ms'],
    [5_000, '5s'],
    [90_000, '1m30s'],
    [3_600_000, '1h'],
  ])('%d ms is shown as %s', (ms, text) => {
    expect(formatDuration(ms)).toBe(text);
  });
});

describe('sizes', () => {
  it.each([
    ['0', 0],
    ['1024', 1_024],
    ['64KB', 65_536],
    ['64k', 65_536],
    ['2M', 2_097_152],
    ['1GB', 1_073_741_824],
  ])('%s is %d bytes', (text, bytes) => {
    expect(parseSize(text)).toBe(bytes);
  });

  it.each(['', 'MB', '1.5MB', '-1', '5XB'])('"%s" is rejected', (text) => {
    expect(parseSize(text)).toBeUndefined();
  });

  it('are shown with a unit', () => {
    expect([formatBytes(400), formatBytes(1_024_000_000)]).toEqual(['400 B', '1.0 GB']);
  });
});

describe('counts', () => {
  it('are shown with thousands separators', () => {
    expect([0, 999, 1_000, 123_456, 1_000_000].map(formatCount)).toEqual(['0', '999', '1,000', '123,456', '1,000,000']);
  });
});
