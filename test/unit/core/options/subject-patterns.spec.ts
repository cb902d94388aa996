import { describe, expect, it } from 'vitest';
import { covers } from '../../../../lib/core/options/subject-patterns.js';
import { handledSubjectProblem } from '../../../../lib/core/options/subscription.js';

describe('a pattern', () => {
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
  ])('%s covers %s: %s', (pattern, subject, isCovered) => {
    expect(covers(pattern, subject)).toBe(isCovered);
  });

  it.each([
    ['ticket:*', /whole token between dots, and "ticket:\*" has one inside/],
    ['orders.d*', /"d\*" has one inside/],
    ['a.>.b', /">" matches all remaining tokens/],
    ['a..*', /empty token/],
    ['a b.*', /blank/],
  ])('%s is refused with what is wrong', (pattern, problem) => {
    expect(handledSubjectProblem(pattern, true)).toMatch(problem);
  });

  it('needs a broker that has them', () => {
    expect(handledSubjectProblem('orders.*', true)).toBeUndefined();
    expect(handledSubjectProblem('orders.*', false)).toMatch(/needs? driver: jetstream\(\)/);
  });
});
