import { describe, expect, it } from 'vitest';
import { compareOutcomes } from '../../../scripts/foreign-suites/compare.mjs';

/** Returns the tests that fail only on the embedded broker. A rerun has the same outcomes. */
function compare(real: Record<string, string>, embedded: Record<string, string>): string[] {
  const outcomes = { real: new Map(Object.entries(real)), embedded: new Map(Object.entries(embedded)) };
  return compareOutcomes('stan.go', outcomes, (broker: 'real' | 'embedded') => outcomes[broker]).onEmbedded.failing;
}

describe('the comparison of a foreign suite', () => {
  it('allows a listed difference, and a test that fails or is skipped on both servers', () => {
    const both = { a: 'passed', b: 'failed', c: 'skipped' };
    expect(compare({ ...both, TestSubTimeout: 'passed' }, { ...both, TestSubTimeout: 'failed' })).toEqual([]);
  });

  it.each([
    ['is empty', {}],
    ['fails entirely', { a: 'failed', b: 'failed' }],
    ['is skipped entirely', { a: 'skipped', b: 'skipped' }],
    ['fails half of its tests', { a: 'passed', b: 'failed' }],
  ])('throws if the suite %s on both servers', (_case, outcomes) => {
    expect(() => compare(outcomes, outcomes)).toThrow('nothing to compare');
  });

  it('reports the tests that are skipped only on the embedded broker', () => {
    expect(compare({ a: 'passed', b: 'passed' }, { a: 'skipped', b: 'skipped' })).toEqual(['a', 'b']);
  });
});
