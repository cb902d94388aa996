import { describe, expect, it } from 'vitest';
import { parseHandlerTiming } from '../../../../lib/core/reports/handler-timing.js';

describe('parseHandlerTiming', () => {
  it('copies the known fields', () => {
    const cron = { expression: '0 2 * * *', timeZone: 'UTC', nextDueAt: '2027-01-05T02:00:00.000Z' };
    const timing = { cron, backoffMs: [1_000], rateLimit: 'provider' };
    expect(parseHandlerTiming({ ...timing, state: 'stalled' })).toEqual(timing);
  });

  it.each([[null], ['text'], [{ cron: { expression: 1 }, backoffMs: ['1s'], rateLimit: 'x'.repeat(501) }]])(
    'drops the invalid reply number %#',
    (value) => expect(parseHandlerTiming(value)).toEqual({}),
  );
});
