import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import { findInstances } from '../../../../lib/core/batches/rolled-back-instances.js';
import { SavedItem } from '../../../../lib/core/batches/saved-item.js';

class Entity {
  id = 1;
}
class Documents extends Array {}
const cycle: { self?: object } = {};
cycle.self = cycle;

it.each<[string, unknown]>([
  ['primitives', [1, 'a', 2n, null, undefined]],
  ['dates, bytes, maps and sets', { at: new Date(), data: Buffer.from('a'), tags: new Map([['a', new Set([1])]]) }],
  ['an object without a prototype', Object.create(null)],
  ['objects of another realm', runInNewContext('({ list: [{}] })')],
  ['a cycle', cycle],
  ['deep nesting', JSON.parse(`${'['.repeat(20_000)}${']'.repeat(20_000)}`)],
])('accepts %s', (_name, value) => {
  expect(findInstances(value)).toEqual([]);
});

it.each<[string, unknown]>([
  ['a class instance', new Entity()],
  ['a nested instance', { rows: [{ entity: new Entity() }] }],
  ['an instance in a map', new Map([['a', new Entity()]])],
  ['an instance as the key of a map', new Map([[new Entity(), 1]])],
  ['an instance in a set', new Set([new Entity()])],
  ['an instance under a symbol', { [Symbol('state')]: new Entity() }],
  ['a subclass of Array', new Documents()],
  ['a proxy', new Proxy({}, {})],
  ['a function', { save: () => undefined }],
  ['a getter', Object.defineProperty({}, 'id', { get: () => 1 })],
])('rejects %s', (_name, value) => {
  expect(findInstances(value)).toHaveLength(1);
  expect(new SavedItem(value).isPlain).toBe(false);
});

it('needs no walk of its own for a saved item that is plain data', () => {
  expect(new SavedItem({ id: 'a', lines: [{ at: new Date() }], cycle }).isPlain).toBe(true);
});
