import { expect, it } from 'vitest';
import { maxCachedSubjects, StreamCache } from '../../../../../lib/drivers/jetstream/streams/stream-cache.js';
import type { KnownStream } from '../../../../../lib/drivers/jetstream/streams/stream-cache.js';

const stream = (name: string, subjects?: string[]) => ({ name, subjects, isStale: false }) as KnownStream;

it('knows all subjects of a stream after one lookup', () => {
  const cache = new StreamCache();
  expect(cache.get('orders.2.paid')).toBeUndefined();
  cache.add('orders.1.paid', stream('shop', ['orders.*.paid', 'refunds']));
  const names = ['orders.2.paid', 'refunds', 'orders.2.sent'].map((subject) => cache.get(subject)?.name);
  expect(names).toEqual(['shop', 'shop', undefined]);
});

it('drops what a lookup contradicts', () => {
  const cache = new StreamCache();
  cache.add('a.1', stream('old', ['a.*', 'b']));
  cache.add('a.1', stream('new', ['a.1', 'c']));
  cache.add('a.1', stream('new', ['a.1']));
  expect(['a.1', 'a.2', 'b', 'c'].map((subject) => cache.get(subject)?.name)).toEqual([
    'new',
    ...[undefined, undefined, undefined],
  ]);
});

it('collects the subjects of a stream whose configuration is unknown, up to a limit', () => {
  const cache = new StreamCache();
  for (let id = 0; id < maxCachedSubjects; id += 1) cache.add(`a.${id}`, stream('shop'));
  expect(cache.get('a.0')).toBe(cache.get('a.1'));
  expect(cache.get('a.0')?.name).toBe('shop');
  cache.add('a.last', stream('shop'));
  expect([cache.get('a.0'), cache.get('a.last')?.name]).toEqual([undefined, 'shop']);
});
