// JavaScript and casts get past the types: a misspelt option of an event must not do nothing in silence.
import { describe, expect, it } from 'vitest';
import { createUnknownOptionCheck } from '../../../../lib/core/publishing/unknown-emit-options.js';

const warningsFor = (...given: unknown[]) => {
  const warnings: string[] = [];
  const check = createUnknownOptionCheck((text) => warnings.push(text));
  for (const options of given) check(options);
  return warnings;
};

describe('the options of an event', () => {
  it('are taken without a word if they are known, or undefined', () => {
    const all = { id: '1', key: 'a', headers: {}, delayMs: 1, at: undefined, ttlMs: 1_000, delay: undefined };
    expect(warningsFor(all, {})).toEqual([]);
  });

  it.each([
    [{ delay: 5_000 }, /no option "delay".*ignored: did you mean "delayMs"/],
    [{ ttlMS: 5_000 }, /no option "ttlMS".*did you mean "ttlMs"/],
    [{ tenant: 'blue' }, /no option "tenant".*there are id, key, headers, delayMs, at, ttlMs/],
    ['17', /an object.*"17" is ignored/],
    [5_000, /an object.*5000 is ignored/],
  ])('%j are named, with the right ones', (options, warning) => {
    expect(warningsFor(options)).toEqual([expect.stringMatching(warning)]);
  });

  it('are named once each, and not without end', () => {
    expect(warningsFor({ delay: 1 }, { delay: 2, ttl: 1 })).toHaveLength(2);
    const names = Array.from({ length: 1_000 }, (_, index) => ({ [`tenant-${index}`]: 1 }));
    expect(warningsFor(...names)).toHaveLength(100);
  });
});
