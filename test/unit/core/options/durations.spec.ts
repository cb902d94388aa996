import { describe, expect, it } from 'vitest';
import { parseGoDuration } from '../../../../lib/core/options/durations.js';

describe('parsing Go durations', () => {
  it.each([
    ['0', 0],
    ['0s', 0],
    ['5s', 5_000],
    ['1m30s', 90_000],
    ['1.5h', 5_400_000],
    ['.5s', 500],
    ['300ms', 300],
    ['2h3m4s', 7_384_000],
  ])('%s is %d ms', (text, ms) => {
    expect(parseGoDuration(text)).toBe(ms);
  });

  it.each(['', '5', 's', '5 s', '-5s', '5sec', '5s!'])('rejects "%s"', (text) => {
    expect(parseGoDuration(text)).toBeUndefined();
  });
});
