import { describe, expect, it } from 'vitest';
import { undone } from '../../../../lib/admin/pauses/store-pauses.js';
import { encodePauses } from '../../../../lib/core/delivery/pauses.js';
import { encodeHeaders } from '../../../../lib/core/payload/headers.js';

const at = new Date(0).toISOString();
const event = (changed, ...subjects) => ({
  data: encodePauses(subjects.map((subject) => ({ subject, by: 'ann', at }))),
  headerText: changed === undefined ? '' : encodeHeaders('orders:control', new Map([['changed', changed]])),
});
const subjectsOf = (events) => undone(events)?.map(({ subject }) => subject);

describe('changes of a control channel that a later event has undone', () => {
  it.each([
    ['none in an empty channel', [], undefined],
    [
      'none where each list has the changes before it',
      [event('a', 'a'), event('b', 'a', 'b'), event('a', 'b')],
      undefined,
    ],
    ['a pause', [event(undefined), event('a', 'a'), event('b', 'b')], ['a', 'b']],
    ['a resume', [event(undefined, 'a'), event('a'), event('b', 'a', 'b')], ['b']],
    [
      'a pause that was stored again, before a third person wrote a list without it',
      [event(undefined), event('a', 'a'), event('b', 'b'), event('', 'a', 'b'), event('c', 'b', 'c')],
      ['a', 'b', 'c'],
    ],
    [
      'a resume between a change and its repetition',
      [event(undefined), event('a', 'a'), event('b', 'b'), event('b'), event('', 'a', 'b')],
      ['a'],
    ],
    ['none before a list of a service, which names no change', [event('a', 'a'), event(undefined, 'b')], undefined],
  ])('%s', (_what, events, expected) => {
    expect(subjectsOf(events)).toEqual(expected);
  });

  it('a pause that is over is not missing', () => {
    const over = { subject: 'a', by: 'ann', at, until: new Date(1).toISOString() };
    expect(undone([{ ...event('a'), data: encodePauses([over]) }, event('b', 'b')])).toBeUndefined();
  });
});
