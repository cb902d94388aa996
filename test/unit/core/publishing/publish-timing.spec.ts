// What a publisher asks for besides storing the event: bad values are refused with what is expected.
import { describe, expect, it, vi } from 'vitest';
import type { StanEmitOptions } from '../../../../lib/core/payload/headers.js';
import { assertCancelable, parseTiming } from '../../../../lib/core/publishing/publish-timing.js';

describe('the terms of an event', () => {
  it('are none for one that goes out at once and is kept', () => {
    expect(parseTiming({ id: '1', key: 'a', headers: {} }, false)).toBeUndefined();
    expect(parseTiming({ delayMs: undefined, at: undefined, ttlMs: undefined }, true)).toBeUndefined();
  });

  it('name the time at which it goes out', () => {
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
    ['both delayMs and at', { delayMs: 1, at: new Date() }, /"delayMs".*left out beside at/],
    ['an invalid date', { at: new Date('soon') }, /"at".*valid Date/],
    ['a date as text', { at: '2030-01-01T00:00:00Z' }, /"at".*valid Date/],
    ['a date that the server cannot count to', { at: new Date('3000-01-01') }, /"at".*2262/],
    ['a date before the server can count', { at: new Date('0001-01-01') }, /"at".*1678/],
    ['an endless negative delay', { delayMs: -Infinity }, /"delayMs".*number of milliseconds/],
    ['a delay as text', { delayMs: '5' }, /"delayMs".*number of milliseconds/],
    ['no number', { delayMs: NaN }, /"delayMs".*number of milliseconds/],
    ['a delay without end', { delayMs: Infinity }, /"delayMs".*2262/],
    ['a life below a second', { ttlMs: 999 }, /"ttlMs".*from 1000 .*got 999/],
    ['a life beyond what the server counts', { ttlMs: 1e13 }, /"ttlMs".*to 9000000000000/],
    ['a life as text', { ttlMs: '5000' }, /"ttlMs".*from 1000/],
  ])('are refused with %s', (_, options, message) => {
    expect(() => parseTiming(options as StanEmitOptions, false)).toThrow(message);
  });

  it('are refused on NATS Streaming, with the way that works there', () => {
    expect(() => parseTiming({ delayMs: 5 }, true)).toThrow(
      /"delayMs".*jetstream\(\).*2\.12.*StanOutbox.*RetryLaterException/,
    );
    expect(() => parseTiming({ at: new Date() }, true)).toThrow(/"at".*RetryLaterException/);
    expect(() => parseTiming({ ttlMs: 5_000 }, true)).toThrow(/"ttlMs".*jetstream\(\)/);
    expect(() => assertCancelable('ticket', '1', true)).toThrow(/jetstream\(\)/);
  });

  it('can be taken back by an id alone', () => {
    expect(() => assertCancelable('ticket', '1', false)).not.toThrow();
    for (const id of ['', undefined, 5]) expect(() => assertCancelable('ticket', id, false)).toThrow(/"id".*as text/);
    expect(() => assertCancelable('ticket.*', '1', false)).toThrow(/wildcard "\*"/);
  });
});
