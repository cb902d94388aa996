import { describe, expect, it, vi } from 'vitest';
import { assertCancelable, parseTiming } from '../../../../lib/core/publishing/publish-timing.js';

describe('the schedule and TTL of an event', () => {
  it('are absent for an immediate event without a TTL', () => {
    expect(parseTiming({ id: '1', key: 'a', headers: {} }, false)).toBeUndefined();
    expect(parseTiming({ delayMs: undefined, at: undefined, ttlMs: undefined }, true)).toBeUndefined();
  });

  it('contain the due time', () => {
    vi.useFakeTimers({ now: 1_000 });
    try {
      expect(parseTiming({ id: '1', delayMs: 0.5 }, false)).toEqual({ atMs: 1_001, id: '1' });
      expect(parseTiming({ delayMs: -60_000 }, false)).toEqual({ atMs: 1_000 });
      expect(parseTiming({ at: new Date('1900-01-01') }, false)).toEqual({ atMs: 0 });
      expect(parseTiming({ at: new Date(5), ttlMs: 1_000 }, false)).toEqual({ atMs: 5, ttlMs: 1_000 });
      expect(parseTiming({ id: '1', ttlMs: 2_500 }, false)).toEqual({ ttlMs: 2_500 });
    } finally {
      vi.useRealTimers();
    }
  });

  it.each<[string, object, RegExp]>([
    ['both delayMs and at', { delayMs: 1, at: new Date() }, /"delayMs".*cannot be combined with "at"/],
    ['an invalid date', { at: new Date('soon') }, /"at".*valid date/],
    ['a date as a string', { at: '2030-01-01T00:00:00Z' }, /"at".*valid date/],
    ["a date after the server's range", { at: new Date('3000-01-01') }, /"at".*2262/],
    ["a date before the server's range", { at: new Date('0001-01-01') }, /"at".*1678/],
    ['an infinite negative delay', { delayMs: -Infinity }, /"delayMs".*number of milliseconds/],
    ['a delay with a unit', { delayMs: '5s' }, /"delayMs".*number of milliseconds/],
    ['a delay of NaN', { delayMs: NaN }, /"delayMs".*number of milliseconds/],
    ['an infinite delay', { delayMs: Infinity }, /"delayMs".*2262/],
    ['a TTL below one second', { ttlMs: 999 }, /"ttlMs".*from 1000 .*got 999/],
    ["a TTL beyond the server's range", { ttlMs: 1e13 }, /"ttlMs".*to 9000000000000/],
    ['a TTL with a unit', { ttlMs: '5s' }, /"ttlMs".*from 1000/],
  ])('are rejected with %s', (_, options, message) => {
    expect(() => parseTiming(options, false)).toThrow(message);
  });

  it('are rejected on NATS Streaming, with an alternative suggested', () => {
    expect(() => parseTiming({ delayMs: 5 }, true)).toThrow(
      /"delayMs".*jetstream\(\).*2\.14.*StanOutbox.*RetryLaterException/,
    );
    expect(() => parseTiming({ at: new Date() }, true)).toThrow(/"at".*RetryLaterException/);
    expect(() => parseTiming({ ttlMs: 5_000 }, true)).toThrow(/"ttlMs".*jetstream\(\)/);
    expect(() => assertCancelable('ticket', '1', true)).toThrow(/jetstream\(\)/);
  });

  it('can be cancelled only with an id', () => {
    expect(() => assertCancelable('ticket', '1', false)).not.toThrow();
    for (const id of ['', undefined, 5]) expect(() => assertCancelable('ticket', id, false)).toThrow(/"id".*as text/);
    expect(() => assertCancelable('ticket.*', '1', false)).toThrow(/wildcard "\*"/);
  });
});
