import { expect, it } from 'vitest';
import {
  estimateUnsentSinceMs,
  getDroppedBeforeMs,
} from '../../../../../lib/drivers/jetstream/streams/retention-limits.js';

const hourNs = 3_600e9;
const at = (hour) => new Date(Date.UTC(2030, 0, 1, hour)).toISOString();

it.each([
  ['has no limits', {}, {}, 11, true],
  ['is far from its limits', { max_msgs: 100, max_bytes: 10_000, max_age: 10 * hourNs }, {}, 11, true],
  ['has neither TTLs nor limits', { allow_msg_ttl: false }, {}, 11, true],
  ['has no TTLs and is younger than max_age', { allow_msg_ttl: false, max_age: 20 * hourNs }, {}, 11, true],
  ['has no TTLs and is older than max_age', { allow_msg_ttl: false, max_age: 10 * hourNs }, {}, 11, false],
  [
    'has events from before its creation time',
    { allow_msg_ttl: false, max_age: 20 * hourNs },
    { first_ts: at(-7) },
    11,
    false,
  ],
  ['is a nearly empty work queue', { retention: 'workqueue', max_bytes: 1e8 }, {}, 11, true],
  ['rejects new events when it is full', { max_msgs: 10, discard: 'new' }, {}, 11, true],
  ['is at max_msgs', { max_msgs: 10 }, {}, 11, false],
  ['is at max_msgs_per_subject', { max_msgs_per_subject: 10 }, {}, 11, false],
  ['is just below max_bytes', { max_bytes: 1_050 }, {}, 11, false],
  ['has events almost as old as max_age', { max_age: 10 * hourNs }, { first_ts: at(2) }, 11, false],
  ['was not read for longer than max_age', { max_age: 10 * hourNs }, { messages: 0 }, 1, false],
])('a gap in a stream that %s', (_, config, state, lastActiveHour, isOnPurpose) => {
  const stream = {
    config: { allow_msg_ttl: true, ...config },
    state: { messages: 10, bytes: 1_000, first_ts: at(11), ...state },
    created: at(0),
    ts: at(12),
  };
  const consumer = { created: at(0), delivered: { last_active: at(lastActiveHour) } };
  expect(estimateUnsentSinceMs(stream as never, consumer as never) > getDroppedBeforeMs(stream as never)).toBe(
    isOnPurpose,
  );
});
