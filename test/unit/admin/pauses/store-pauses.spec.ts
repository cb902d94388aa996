// @module-tag slow
import { describe, expect, it } from 'vitest';
import { undone } from '../../../../lib/admin/pauses/store-pauses.js';
import { encodePauses } from '../../../../lib/core/instances/pauses.js';
import { encodeHeaders } from '../../../../lib/core/payload/headers.js';

const at = new Date(0).toISOString();
const event = (changed, ...subjects) => ({
  data: encodePauses(subjects.map((subject) => ({ subject, by: 'ann', at }))),
  headerText: changed === undefined ? '' : encodeHeaders('orders:control', new Map([['changed', changed]])),
});
const undoneSubjects = (events) => undone(events)?.map(({ subject }) => subject);

describe('finding control channel changes that a later write overwrote', () => {
  it.each([
    ['finds none in an empty channel', [], undefined],
    [
      'finds none if each list includes the earlier changes',
      [event('a', 'a'), event('b', 'a', 'b'), event('a', 'b')],
      undefined,
    ],
    ['finds an overwritten pause', [event(undefined), event('a', 'a'), event('b', 'b')], ['a', 'b']],
    ['finds an overwritten resume', [event(undefined, 'a'), event('a'), event('b', 'a', 'b')], ['b']],
    [
      'finds a pause that was stored again and then overwritten by a third writer',
      [event(undefined), event('a', 'a'), event('b', 'b'), event('', 'a', 'b'), event('c', 'b', 'c')],
      ['a', 'b', 'c'],
    ],
    [
      'finds only the pause when a resume lies between a change and its repetition',
      [event(undefined), event('a', 'a'), event('b', 'b'), event('b'), event('', 'a', 'b')],
      ['a'],
    ],
    [
      'finds none before a list written by a service, which names no change',
      [event('a', 'a'), event(undefined, 'b')],
      undefined,
    ],
  ])('%s', (_what, events, expected) => {
    expect(undoneSubjects(events)).toEqual(expected);
  });

  it('keeps a pause that the first of the recent messages had overwritten', () => {
    const recent = [event('b', 'b'), event('', 'a', 'b'), event('c', 'a', 'b', 'c')];
    expect(undone(recent, false)).toBeUndefined();
  });

  it('finds an overwritten pause and resume in the recent messages', () => {
    const recent = [event('', 'old', 'a'), event('a', 'old'), event('b', 'old', 'a', 'b'), event('c', 'old', 'a', 'c')];
    expect(undone(recent, false)?.map(({ subject }) => subject)).toEqual(['old', 'b', 'c']);
  });

  it('does not report an expired pause as overwritten', () => {
    const over = { subject: 'a', by: 'ann', at, until: new Date(1).toISOString() };
    expect(undone([{ ...event('a'), data: encodePauses([over]) }, event('b', 'b')])).toBeUndefined();
  });
});
