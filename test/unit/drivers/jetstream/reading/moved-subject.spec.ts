import { expect, it } from 'vitest';
import { hasEarlierEvents } from '../../../../../lib/drivers/jetstream/reading/moved-subject.js';

/** Event 7 is stored at minute 7. */
const at = (minute: number) => new Date(Date.UTC(2030, 0, 1, 0, minute)).toISOString();

it.each([
  ['nothing was delivered', false, { startedAt: 11, delivered: 10, unacked: 0 }],
  ['only later events are unacked', false, { startedAt: 11, delivered: 12, unacked: 2 }],
  ['an earlier event is unacked', true, { startedAt: 10, delivered: 12, unacked: 3 }],
])("if %s, a 'new' durable without an ack has events from before a move: %s", async (_, expected, state) => {
  const api = { getEvent: (_stream, { seq }) => Promise.resolve({ message: { seq, time: at(seq) } }) };
  const stream = { config: { name: 'SHOP' }, state: { first_seq: 1, last_seq: 12 } };
  const consumer = {
    config: { deliver_policy: 'new' },
    created: at(state.startedAt),
    delivered: { stream_seq: state.delivered },
    ack_floor: { stream_seq: 0 },
    num_ack_pending: state.unacked,
  };
  const move = { fromMs: Date.parse(at(11)) };
  expect(await hasEarlierEvents({ api, subject: 'order' }, stream, consumer, move)).toBe(expected);
});
