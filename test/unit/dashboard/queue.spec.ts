import { expect, it } from 'vitest';
import { mayHoldDeadLetters } from '../../../lib/dashboard/page/queue.js';

it.each([
  ['broker', true],
  ['stream', true],
  ['dead-letters', true],
  ['store', false],
] as const)('an unavailable source "%s" makes dead-letter counts incomplete: %s', (source, expected) => {
  expect(mayHoldDeadLetters({ source, name: '', message: '' })).toBe(expected);
});
