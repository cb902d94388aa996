// @module-tag slow
import { describe, expect, it } from 'vitest';
import { EventTracer } from '../../../../lib/admin/events/event-tracer.js';
import { toStored } from '../../../../lib/admin/shared/channel-reader.js';
import { Deadline } from '../../../../lib/admin/shared/deadline.js';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { Failures } from '../../../../lib/admin/shared/failures.js';
import { encodePayload, parseDeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';
import type { DeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';

const subject = 'ticket:created';
const storedAt = new Date('2026-01-01T00:00:00.000Z');

interface Setup {
  readonly deadLetters?: readonly Partial<DeadLetter>[];
  readonly refresh?: () => Promise<void>;
  readonly isFull?: boolean;
  readonly isStreamDown?: boolean;
  readonly startedAt?: { readonly timeMs: number };
  readonly timestampNs?: number;
}

/** Traces event 1, which the service "orders" has acked. */
async function trace(setup: Setup) {
  const { deadLetters = [], refresh = async () => undefined, isFull = false, isStreamDown } = setup;
  const { startedAt, timestampNs = storedAt.getTime() * 1e6 } = setup;
  const source = {
    async *channels(onUnavailable: (name: string) => void) {
      if (isStreamDown === true) onUnavailable('the stream "orders-dead"');
      else yield* [{ subject: 'orders:dead' }, { subject: 'orders:dead.replay' }];
    },
  };
  const session = { channels: async () => source, connect: async () => ({ driver: {} }) };
  const entries = deadLetters.map((fields, index) => ({
    sequence: index + 1,
    storedAt,
    subject,
    eventSequence: 1,
    deadLetter: parseDeadLetter(createDeadLetterBytes(fields)),
  }));
  const index = { refresh, isFull, entries, load: (_driver: unknown, wanted: unknown[]) => wanted };
  const subscriptions = [
    { subject, queueGroup: 'orders', clientId: 'orders-0', readers: [], lastSent: 1, unacked: 0, startedAt },
  ];
  const tracer = new EventTracer(
    { session, view: new EventView(undefined, Infinity) } as never,
    { get: () => index } as never,
    {
      channel: { subject, subscriptions } as never,
      queue: undefined,
      failures: new Failures(),
      deadline: new Deadline(Infinity),
    },
  );
  const event = toStored({ subject, sequence: 1, timestampNs, data: Buffer.from('{}'), headerText: '' } as never);
  const [found] = await tracer.trace([event]);
  return { state: found.services[0].state, deadLetters: found.deadLetters.length };
}

describe('EventTracer', () => {
  it('reports an acked event as handled if no queue has a dead letter of it', async () => {
    expect(await trace({})).toEqual({ state: 'handled', deadLetters: 0 });
  });

  it.each<[string, Setup]>([
    ['a queue cannot be read', { refresh: () => Promise.reject(new Error('timeout')) }],
    ['a stream is down', { isStreamDown: true }],
    ['the index of a queue is full', { isFull: true }],
  ])('reports an event only as acked if %s', async (_, setup) => {
    expect(await trace(setup)).toEqual({ state: 'acked', deadLetters: 0 });
  });

  it.each([
    ['at', 'handled', 0],
    ['10 µs before', 'never-sent', 10_000],
  ])("reports an event stored %s its consumer's start time as %s", async (_, state, earlierNs) => {
    // A double of nanoseconds rounds only some whole milliseconds down.
    for (let timeMs = storedAt.getTime(); timeMs < storedAt.getTime() + 16; timeMs += 1)
      expect(await trace({ startedAt: { timeMs }, timestampNs: timeMs * 1e6 - earlierNs })).toMatchObject({ state });
  });

  it('reports a dead letter that a full index holds', async () => {
    expect(await trace({ isFull: true, deadLetters: [{}] })).toEqual({ state: 'dead-lettered', deadLetters: 1 });
  });

  const timestamp = '2025-06-01T00:00:00.000Z';
  const payload = encodePayload(Buffer.from('{"id":2}'));

  it.each([
    ['payload', { timestamp, payload }],
    ['id', { timestamp, headers: { id: 'old' } }],
  ])('ignores a dead letter from before the stream was recreated, with another %s', async (_, deadLetter) => {
    expect(await trace({ deadLetters: [deadLetter] })).toEqual({ state: 'handled', deadLetters: 0 });
  });

  it.each([
    ['a failed edited replay', [{ payload }]],
    ['a migrated event', [{ timestamp }]],
    ['a migrated event and its failed edited replay', [{ timestamp }, { timestamp, payload }]],
  ])('finds the dead letters of %s', async (_, deadLetters) => {
    expect(await trace({ deadLetters })).toEqual({ state: 'dead-lettered', deadLetters: deadLetters.length });
  });
});
