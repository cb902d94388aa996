import { expect, it } from 'vitest';

import { SavedItem } from '../../../../lib/core/batches/saved-item.js';

it.each<[string, object]>([
  ['an own property named __proto__', JSON.parse('{"__proto__":{"isAdmin":true}}')],
  ['a hidden property', Object.defineProperty({}, 'secret', { value: 1, writable: true, configurable: true })],
  ['a read-only property', Object.defineProperty({}, 'id', { value: 1, enumerable: true, configurable: true })],
  ['a sealed property', Object.defineProperty({}, 'id', { value: 1, enumerable: true, writable: true })],
])('restores a changed item with %s as it was', (_name, item) => {
  const before = Object.entries(Object.getOwnPropertyDescriptors(item));
  const saved = new SavedItem(item);
  Object.assign(item, { isChanged: true });
  expect(Object.entries(Object.getOwnPropertyDescriptors(saved.restore()))).toEqual(before);
});
