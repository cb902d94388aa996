import { describe, expect, it } from 'vitest';
import { getLastDelivered } from '../../../../../lib/drivers/jetstream/ack-floor.js';
import type { ConsumerInfo, StreamInfo } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { AckSubject } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { SkippedEvents } from '../../../../../lib/drivers/jetstream/reading/skipped-events.js';

const toConsumer = (sequence: number, deliveries: number, pending = 0) =>
  ({
    config: {},
    created: new Date(0).toISOString(),
    ts: new Date(0).toISOString(),
    delivered: { stream_seq: sequence, consumer_seq: deliveries },
    num_pending: pending,
    num_ack_pending: 0,
  }) as ConsumerInfo;

/** Follows a new consumer of the subject `a`, which has `pending` events to send. */
function follow(config: object, pending = 0, state = {}) {
  let position = toConsumer(0, 0);
  const skipped = new SkippedEvents('a');
  const toStream = (first: number) =>
    ({
      config: { subjects: ['a'], max_msgs: 10, ...config },
      state: { first_seq: first, first_ts: new Date(0).toISOString(), messages: 10, ...state },
      created: new Date(0).toISOString(),
      ts: new Date(10_000).toISOString(),
    }) as StreamInfo;
  skipped.check(toStream(1), toConsumer(0, 0, pending), false);
  const deliver = (sequence: number, number: number, { deliveries = 1, timestampNs = 0 } = {}) => {
    const subject = new AckSubject();
    const bytes = Buffer.from(`$JS.ACK.s.c.${deliveries}.${sequence}.${number}.${timestampNs}.0`);
    subject.read(bytes, 0, bytes.length);
    skipped.arrived(subject, 100);
    position = toConsumer(sequence, number);
  };
  const countLost = (first: number, consumer = position, isReading = true) => {
    const ranges = skipped.check(toStream(first), consumer, isReading);
    return ranges.reduce((sum, { from, to, exceptCount = 0 }) => sum + to - from + 1 - exceptCount, 0);
  };
  return { skipped, deliver, countLost };
}

describe('SkippedEvents', () => {
  it('needs no check for the events of other members', () => {
    const { skipped, deliver } = follow({});
    deliver(1, 1);
    deliver(9, 9);
    expect(skipped.needsCheck).toBe(false);
  });

  it('counts the dropped sequences that no member was sent, despite its own redeliveries', () => {
    const { deliver, countLost } = follow({});
    deliver(1, 1);
    deliver(1, 2, { deliveries: 2 });
    deliver(10, 5);
    expect(countLost(10)).toBe(6);
  });

  it.each([
    ['that were deleted behind the first event', {}, 1],
    ['that may have had a TTL', { allow_msg_ttl: true, max_msgs: 100 }, 10],
    ['that were purged from a stream without limits', { max_msgs: -1 }, 10],
    ['that were purged before they reached a limit', { max_msgs: 100, max_age: 60e9 }, 10],
    ['of other subjects', { subjects: ['a', 'b'] }, 10],
  ])('does not count events %s', (_title, config, first) => {
    const { deliver, countLost } = follow(config);
    deliver(1, 1);
    deliver(10, 2);
    expect(countLost(first)).toBe(0);
  });

  it('counts events that have reached the maximum age of a stream that allows TTLs', () => {
    const { deliver, countLost } = follow({ allow_msg_ttl: true, max_msgs: -1, max_age: 5e9 });
    deliver(1, 1);
    deliver(10, 2, { timestampNs: 9e9 });
    expect(countLost(10)).toBe(8);
  });

  it.each([
    ['max_msgs', { max_msgs: 10 }, 8],
    ['max_bytes', { max_msgs: -1, max_bytes: 1_000 }, 8],
    ['no limit', { max_msgs: 100, max_bytes: 1e8 }, 0],
  ])('judges a gap in an emptied work queue by the later events, which reach %s', (_title, limits, count) => {
    const { deliver, countLost } = follow({ retention: 'workqueue', ...limits }, 0, {
      messages: 0,
      bytes: 0,
      last_seq: 19,
    });
    deliver(1, 1);
    deliver(10, 2);
    expect(countLost(20)).toBe(count);
  });

  it('does not blame the age limit for events that were stored after the consumer had caught up', () => {
    const { deliver, countLost } = follow({ max_msgs: -1, max_age: 5e9 });
    deliver(1, 1);
    countLost(1, { ...toConsumer(1, 1), ts: new Date(9_000).toISOString() });
    deliver(10, 2, { timestampNs: 9.5e9 });
    expect(countLost(10)).toBe(0);
  });

  it('keeps a gap that is newer than the state of the stream for the next check', () => {
    const { deliver, countLost } = follow({});
    deliver(1, 1);
    deliver(10, 2);
    expect([countLost(1, toConsumer(1, 1)), countLost(10)]).toEqual([0, 8]);
  });

  it('does not compare deliveries across a reconnect, since the server may have lost some', () => {
    const { deliver, countLost } = follow({});
    deliver(5, 20);
    countLost(1, toConsumer(2, 2), false);
    deliver(21, 21);
    expect(countLost(21)).toBe(0);
  });

  it('counts the part of a backlog that was never sent if the stream has other subjects', () => {
    const { deliver, countLost } = follow({ subjects: ['a', 'b'] }, 5);
    deliver(2, 1);
    deliver(20, 2);
    deliver(30, 3, { timestampNs: 1e9 });
    expect(countLost(20)).toBe(3);
  });
});

it('takes a new consumer of nats-server 2.10, whose ack floor is 0, to have passed the earlier events', () => {
  expect(getLastDelivered({ ...toConsumer(300, 0), ack_floor: { stream_seq: 0 } })).toBe(300);
});
