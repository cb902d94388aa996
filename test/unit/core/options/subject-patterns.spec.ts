import { describe, expect, it } from 'vitest';
import { covers } from '../../../../lib/core/options/subject-patterns.js';
import { handledSubjectProblem } from '../../../../lib/core/options/subscription.js';

describe('a subject pattern', () => {
  it.each([
    ['orders.*.created', 'orders.de.created', true],
    ['orders.*.created', 'orders.created', false],
    ['orders.*.created', 'orders.de.eu.created', false],
    ['orders.>', 'orders.de.created', true],
    ['orders.>', 'orders', false],
    ['orders.>', 'orders.*.created', true],
    ['orders.*', 'orders.>', false],
    ['orders.*.created', 'orders.>', false],
    ['>', 'ticket:created', true],
    ['ticket:created', 'ticket:created', true],
    ['ticket:created', 'ticket:updated', false],
  ])('%s matches %s: %s', (pattern, subject, isCovered) => {
    expect(covers(pattern, subject)).toBe(isCovered);
  });

  it.each([
    ['ticket:*', /whole token between dots, and "ticket:\*" has one inside/],
    ['orders.d*', /"d\*" has one inside/],
    ['a.>.b', /">" matches all remaining tokens/],
    ['a..*', /empty token/],
    ['a b.*', /blank/],
  ])('%s is rejected with the reason', (pattern, problem) => {
    expect(handledSubjectProblem(pattern, true)).toMatch(problem);
  });

  it('requires a broker that supports wildcards', () => {
    expect(handledSubjectProblem('orders.*', true)).toBeUndefined();
    expect(handledSubjectProblem('orders.*', false)).toMatch(/needs? driver: jetstream\(\)/);
  });
});
