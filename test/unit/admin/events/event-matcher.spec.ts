import { expect, it } from 'vitest';
import { EventMatcher } from '../../../../lib/admin/events/event-matcher.js';
import { EventView } from '../../../../lib/admin/shared/event-view.js';

function matches(query: { where: string } | { id: string }, data: unknown): boolean {
  const matcher = new EventMatcher(query, new EventView(undefined, Infinity));
  return matcher.matches({ data: Buffer.from(JSON.stringify(data)), headerText: '' });
}

const order = {
  items: [{ sku: 'A', parts: [{ size: 1 }] }, null, 'C', { sku: 'B' }],
  grid: [[1, 2]],
  'tags[0]': 'new',
};

it.each([
  ['items.sku=B', true],
  ['items.parts.size=1', true],
  ['items[0].sku=A', true],
  ['items.0.sku=A', true],
  ['grid[0][1]=2', true],
  ['tags[0]=new', true],
  ['items.length=4', true],
  ['items=C', true],
  ['items.sku=C', false],
  ['items[0].sku=B', false],
  ['items[0]=C', false],
  ['grid[1]=2', false],
])('where %s matches a payload with lists: %s', (where, expected) => {
  expect(matches({ where }, order)).toBe(expected);
});

it('looks into a payload that is a list for a field, but not for the id of the event', () => {
  const queries = [{ where: 'id=7' }, { where: '[0].id=7' }, { id: '7' }];
  expect(queries.map((query) => matches(query, [{ id: 7 }]))).toEqual([true, true, false]);
});
