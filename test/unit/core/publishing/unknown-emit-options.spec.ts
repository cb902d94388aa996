// JavaScript and casts bypass the types, so a misspelled emit option must not be silently ignored.
import { describe, expect, it } from 'vitest';
import { createUnknownOptionCheck } from '../../../../lib/core/publishing/unknown-emit-options.js';

const warningsFor = (...given: unknown[]) => {
  const warnings: string[] = [];
  const check = createUnknownOptionCheck((text) => warnings.push(text));
  for (const options of given) check(options);
  return warnings;
};

describe('emit options', () => {
  it('cause no warning if they are known or undefined', () => {
    const all = { id: '1', key: 'a', headers: {}, delayMs: 1, at: undefined, ttlMs: 1_000, delay: undefined };
    expect(warningsFor(all, {})).toEqual([]);
  });

  it.each([
    [{ delay: 5_000 }, /no option "delay".*ignored: did you mean "delayMs"/],
    [{ ttlMS: 5_000 }, /no option "ttlMS".*did you mean "ttlMs"/],
    [{ tenant: 'blue' }, /no option "tenant".*there are id, key, headers, delayMs, at, ttlMs/],
    ['17', /an object.*"17" is ignored/],
    [5_000, /an object.*5000 is ignored/],
  ])('%j cause a warning that suggests the correct names', (options, warning) => {
    expect(warningsFor(options)).toEqual([expect.stringMatching(warning)]);
  });

  it('cause one warning per unknown name, up to a limit', () => {
    expect(warningsFor({ delay: 1 }, { delay: 2, ttl: 1 })).toHaveLength(2);
    const names = Array.from({ length: 1_000 }, (_, index) => ({ [`tenant-${index}`]: 1 }));
    expect(warningsFor(...names)).toHaveLength(100);
  });
});
