import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type {
  ConsumerInfo,
  JetStreamApi,
  StreamInfo,
} from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { AckSubject } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import type { JetStreamMessage } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { StreamPosition } from '../../../../../lib/drivers/jetstream/reading/stream-position.js';

const created = '2026-01-01T00:00:00.123456789Z';
const later = '2026-01-02T00:00:00Z';
/** The timestamp of the event with this sequence. */
const storedAt = (sequence: number) => new Date(Date.parse(created) + sequence * 1_000);

function stream(last: number, more: object = {}): StreamInfo {
  return { config: { name: 'SHOP' }, created, state: { last_seq: last }, ...more } as unknown as StreamInfo;
}

interface Position {
  readonly sent: number;
  readonly acked?: number;
  readonly made?: string;
  readonly after?: string;
}

function consumer({ sent, acked = sent, made = created, after }: Position): ConsumerInfo {
  return {
    config: { metadata: { ...(after !== undefined && { 'nestjs-stan.after': after }) } },
    created: made,
    delivered: { stream_seq: sent, consumer_seq: sent },
    ack_floor: { stream_seq: acked },
  } as unknown as ConsumerInfo;
}

function message(sequence: number, redeliveryCount = 0): JetStreamMessage {
  const timestampNs = storedAt(sequence).getTime() * 1e6;
  return { sequence, timestampNs, redeliveryCount, redelivered: redeliveryCount > 0 } as JetStreamMessage;
}

/** A subscription that has received events up to a sequence, the last of them more than an ack wait ago. */
function memoryAt(sequence: number, stored: (seq: number) => Date = storedAt) {
  const request = (_: string, { seq }: { seq: number }) =>
    Promise.resolve({ message: { seq, time: stored(seq).toISOString() } });
  const memory = new StreamPosition({ getEvent: request } as unknown as JetStreamApi);
  const reading = { isCreatedHere: false, isReading: false };
  memory.follow(stream(0), consumer({ sent: 0 }), { ...reading, isSameStream: false });
  for (let next = 1; next <= sequence; next += 1) memory.arrived(message(next));
  for (let beat = 0; beat < 3; beat += 1) memory.heartbeat(1);
  return {
    memory,
    findChange: async (found: StreamInfo) => (await memory.findChange(found, undefined, memory.lastEvent))?.kind,
    /** Whether an event that was handled before is handled again after a new connection. */
    handlesAgain: (found: ConsumerInfo, sent: JetStreamMessage, isSameStream = true) => {
      memory.follow(stream(sequence), found, { ...reading, isSameStream });
      memory.arrived(sent);
      return memory.isWantedAgain(sent);
    },
  };
}

describe("a subscription's record of handled events", () => {
  it.each([
    ['whose server has lost its latest writes', { sent: 19, at: 20, isAgain: false }],
    ['that was rewound', { sent: 3, at: 4, isAgain: true }],
    ['that an operator has recreated', { sent: 19, at: 20, made: later, isAgain: true }],
    ['that another member has recreated to resume', { sent: 3, at: 4, made: later, after: created, isAgain: false }],
    [
      "that was created from a previous consumer's settings",
      { sent: 3, at: 4, made: later, after: later, isAgain: true },
    ],
  ])('with a consumer %s: handled again is %o', (_, { at, isAgain, ...position }) => {
    const { memory, handlesAgain } = memoryAt(19);
    memory.arrived(message(20));
    expect(handlesAgain(consumer(position), message(at))).toBe(isAgain);
  });

  it.each([2 / 3, 1, 5 / 3])('keeps a position for a whole ack wait of %d heartbeats', (count) => {
    const memory = new StreamPosition({} as JetStreamApi);
    for (let sequence = 1; sequence <= 5; sequence += 1) {
      memory.arrived(message(sequence));
      memory.heartbeat(count);
    }
    expect(memory.handledTo.sequence).toBe(count > 1 ? 3 : 4);
  });

  it('is discarded if the stream is a different one', () => {
    expect(memoryAt(20).handlesAgain(consumer({ sent: 19 }), message(20), false)).toBe(true);
  });

  it('never lets a handled event run again on redelivery', () => {
    expect(memoryAt(20).handlesAgain(consumer({ sent: 3 }), message(4, 1))).toBe(false);
  });

  it('detects a rewound stream by its length, or by the timestamp of its last event', async () => {
    await expect(memoryAt(20).findChange(stream(25))).resolves.toBeUndefined();
    await expect(memoryAt(20).findChange(stream(3))).resolves.toBe('restored');
    const { findChange } = memoryAt(20, (sequence) => storedAt(sequence + 100));
    await expect(findChange(stream(25))).resolves.toBe('restored');
    await expect(findChange(stream(25, { created: later }))).resolves.toBe('recreated');
  });

  it('advances past events that other group members have handled', async () => {
    const { memory } = memoryAt(5);
    memory.follow(stream(20), consumer({ sent: 20 }), { isCreatedHere: false, isReading: true, isSameStream: true });
    await memory.loadTimestamp();
    for (let beat = 0; beat < 3; beat += 1) memory.heartbeat(1);
    expect(memory.handledTo).toEqual({ sequence: 20, timestampNs: storedAt(20).getTime() * 1e6 });
  });
});

describe('the time of an event, decoded from its ack subject and from the API', () => {
  // Rounding matters only within a few hundred nanoseconds of a full millisecond.
  const times = fc
    .tuple(
      fc.integer({ min: Date.UTC(2020, 0), max: Date.UTC(2200, 0) }),
      fc.oneof(fc.integer({ min: -300, max: 300 }), fc.nat(999_999)),
    )
    .map(([ms, ns]) => BigInt(ms) * 1_000_000n + BigInt(ns));

  function findChange(deliveredNs: bigint, storedNs: bigint) {
    const subject = new AckSubject();
    const bytes = Buffer.from(`$JS.ACK.SHOP.mail.1.1.1.${deliveredNs}.0`);
    subject.read(bytes, 0, bytes.length);
    const time = new Date(Number(storedNs / 1_000_000n)).toISOString().replace('Z', `${String(storedNs).slice(-6)}Z`);
    const position = new StreamPosition({ getEvent: () => Promise.resolve({ message: { time } }) } as never);
    position.follow(stream(0), consumer({ sent: 0 }), { isCreatedHere: true, isReading: false, isSameStream: false });
    return position.findChange(stream(1), undefined, subject);
  }

  it('never makes the same event look like a restore', () =>
    fc.assert(
      fc.property(times, async (ns) => (await findChange(ns, ns)) === undefined),
      { numRuns: 2_000 },
    ));

  it('shows a restore if the stored event is 4 ms newer', () =>
    fc.assert(fc.property(times, async (ns) => (await findChange(ns, ns + 4_000_000n))?.kind === 'restored')));
});
