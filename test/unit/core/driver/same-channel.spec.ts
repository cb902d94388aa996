import { expect, it } from 'vitest';
import { compareChannel } from '../../../../lib/core/driver/same-channel.js';

const known = { sequence: 20, timestampNs: 1_000 };
const later = (sequence: number) => ({ sequence, timestampNs: 2_000 });

it.each([
  ['same', 'it has the known event', known, 20],
  ['same', 'it has the known event, but its counter lags', known, 0],
  ['replaced', 'its counter is equal, but the event differs', later(20), 20],
  ['replaced', 'a new event has a lower sequence', later(3), undefined],
  ['replaced', 'it is silent and ends before the known event', undefined, 0],
  ['unknown', 'it is silent, and has no counter', undefined, undefined],
  ['unknown', 'all of its events have expired', undefined, 20],
  ['unknown', 'it begins after the known event', later(21), 30],
])('a channel is "%s" if %s', (expected, _, found, lastSequence) => {
  expect(compareChannel(known, found, lastSequence)).toBe(expected);
});
