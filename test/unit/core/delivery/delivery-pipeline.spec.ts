import { describe, expect, it } from 'vitest';

import { decodePayload } from '../../../../lib/core/dead-letters/dead-letter.js';
import { EventStoreError } from '../../../../lib/core/errors/stores-and-tools.js';
import { InvalidPayloadError } from '../../../../lib/core/errors/publish.js';
import { UndecodablePayloadError } from '../../../../lib/core/errors/delivery.js';
import { DecodedEvent, decodeJson } from '../../../../lib/core/payload/decoder.js';
import { FinalFailure, LaterFailure, PipelineHarness } from '../../../support/pipeline-harness.js';
import { settled } from '../../../support/fake-clock.js';

const ackWaitMs = 5_000;

describe('an event whose handler finishes', () => {
  it('is acked once, after the handler', async () => {
    const harness = new PipelineHarness();
    const message = await harness.arrive(1, { data: '{"id":7}' });
    expect(harness.lastRun().data).toEqual({ id: 7 });
    expect(message.acks).toBe(0);
    await harness.lastRun().succeed();
    expect(message.acks).toBe(1);
  });

  it('is acked again without running when it is redelivered', async () => {
    const harness = new PipelineHarness();
    await harness.arrive(1);
    await harness.lastRun().succeed();
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(1);
    expect(again.acks).toBe(1);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'handled', sequence: 1 }]);
  });

  it('is not confused with a new event that has the same sequence after a server reset', async () => {
    const harness = new PipelineHarness();
    await harness.arrive(1, { timestampNs: 1_000 });
    await harness.lastRun().succeed();
    const other = await harness.arrive(1, { timestampNs: 2_000, data: '"new"' });
    expect(harness.lastRun().data).toBe('new');
    await harness.lastRun().succeed();
    expect(other.acks).toBe(1);
  });
});

describe('an event that is redelivered while its handler runs', () => {
  it('starts no second run and is acked through the newest session', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    let firstSessionLives = true;
    const first = await harness.arrive(1, { isReachable: () => firstSessionLives });
    firstSessionLives = false;
    const second = await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().succeed();
    expect(harness.runs).toHaveLength(1);
    expect([first.acks, first.lateAcks, second.acks]).toEqual([0, 0, 1]);
  });

  it('triggers one warning that handlers are nearing the ack wait', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    for (const sequence of [1, 2]) {
      await harness.arrive(sequence);
      await harness.clock.advance(ackWaitMs);
      await harness.arrive(sequence, { redeliveryCount: 1 });
    }
    expect(harness.eventsOf('ackWaitNear')).toMatchObject([{ sequence: 1, tookMs: ackWaitMs, ackWaitMs }]);
  });
});

describe('a redelivery of a running event', () => {
  it('does not count as a failed delivery when the handler fails', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    await harness.arrive(1);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().fail(new Error('slow and wrong'));
    await harness.arrive(1, { redeliveryCount: 2 });
    await harness.lastRun().fail(new Error('wrong again'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ deliveries: 1 }, { deliveries: 2 }]);
  });

  it('is acked immediately if the handler has acked manually', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    const first = await harness.arrive(1);
    harness.lastRun().delivery.ack();
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    expect([first.acks, again.acks]).toEqual([1, 1]);
    expect(harness.runs).toHaveLength(1);
  });

  it('is treated as a new event if a reset server has reused the sequence', async () => {
    const harness = new PipelineHarness();
    const first = await harness.arrive(1, { timestampNs: 1_000, data: '"old"' });
    const second = await harness.arrive(1, { timestampNs: 2_000, data: '"new"' });
    expect(harness.runs.map(({ data }) => data)).toEqual(['old', 'new']);
    await harness.runs[0]!.succeed();
    expect([first.acks, second.acks]).toEqual([1, 0]);
    const again = await harness.arrive(1, { timestampNs: 2_000, data: '"new"', redeliveryCount: 1 });
    await harness.runs[1]!.succeed();
    expect([harness.runs.length, first.acks, again.acks]).toEqual([2, 1, 1]);
  });
});

describe('the wait time and duration of an event', () => {
  it('are reported for a handled event if there is a listener', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    harness.hasListeners = true;
    await harness.arrive(1);
    await harness.clock.advance(100);
    await harness.arrive(2);
    await harness.clock.advance(200);
    await harness.lastRun().succeed();
    await harness.clock.advance(50);
    await harness.lastRun().succeed();
    expect(harness.eventsOf('handled')).toMatchObject([
      { sequence: 1, subject: 'ticket:created', handler: 'Tickets.created', waitedMs: 0, tookMs: 300 },
      { sequence: 2, waitedMs: 200, tookMs: 50, deliveries: 1, tries: 1, isAcked: true },
    ]);
  });

  it('are reported for a failed event too, but only if there is a listener', async () => {
    for (const hasListeners of [true, false]) {
      const harness = new PipelineHarness({ ackWaitMs });
      harness.hasListeners = hasListeners;
      await harness.arrive(1);
      await harness.clock.advance(70);
      await harness.lastRun().fail(new Error('no'));
      const [reported] = harness.eventsOf('handlerError');
      expect([reported?.waitedMs, reported?.tookMs]).toEqual(hasListeners ? [0, 70] : [undefined, undefined]);
      await harness.arrive(1, { redeliveryCount: 1 });
      await harness.lastRun().succeed();
      expect(harness.eventsOf('handled')).toHaveLength(hasListeners ? 1 : 0);
    }
  });

  it('have a wait of zero, not a negative one, if the event was redelivered after it started', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    harness.hasListeners = true;
    await harness.arrive(1);
    await harness.clock.advance(100);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().succeed();
    expect(harness.eventsOf('handled')).toMatchObject([{ waitedMs: 0, tookMs: 100, deliveries: 2 }]);
  });

  it('are reported as unacked if a handler in manual mode has not acked', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    harness.hasListeners = true;
    for (const sequence of [1, 2]) await harness.arrive(sequence);
    harness.runs[1]!.delivery.ack();
    for (const run of harness.runs) await run.succeed();
    expect(harness.eventsOf('handled')).toMatchObject([{ isAcked: false }, { isAcked: true }]);
  });
});

describe('a deserializer that fails because a service it calls is down', () => {
  it.each([{}, { lane: () => 'a' }])('gets the event again later, with %o', async (options) => {
    const harness = new PipelineHarness({ ...options, ackWaitMs, deadLetter: { subject: 'orders:dead' } });
    harness.decode = () => Promise.reject(new LaterFailure(1_000));
    await harness.arrive(1, { data: '"now"' });
    expect(harness.eventsOf('handlerError')).toMatchObject([{ sequence: 1, next: 'retry' }]);
    harness.decode = decodeJson;
    await harness.clock.advance(1_000);
    expect(harness.lastRun().data).toBe('now');
    expect([harness.deadLetters, harness.eventsOf('undecodable')]).toEqual([[], []]);
  });
});

describe('the result of a deserializer', () => {
  const headers = new Map([['tenant', 'a']]);

  it.each<[string, () => unknown]>([
    ['data with headers', () => new DecodedEvent({ id: 7 }, headers)],
    ['a promise of data with headers', async () => new DecodedEvent({ id: 7 }, headers)],
  ])("provides the handler's payload and the delivery's headers: %s", async (_what, decode) => {
    const harness = new PipelineHarness();
    harness.decode = decode;
    await harness.arrive(1);
    expect(harness.lastRun().data).toEqual({ id: 7 });
    expect(harness.lastRun().delivery.headers).toBe(headers);
  });

  it('is awaited, and a rejection marks the event as undecodable', async () => {
    const harness = new PipelineHarness({ onUndecodable: 'leave' });
    harness.decode = async (bytes) => JSON.parse(bytes.toString()) as unknown;
    await harness.arrive(1, { data: '"fine"' });
    await harness.arrive(2, { data: '{broken' });
    expect(harness.runs.map(({ data }) => data)).toEqual(['fine']);
    expect(harness.lastRun().delivery.headers).toBeUndefined();
    expect(harness.eventsOf('undecodable')).toMatchObject([{ sequence: 2 }]);
  });
});

describe('the report about an event', () => {
  it('includes the trace if it is known, and omits the field otherwise', async () => {
    const harness = new PipelineHarness();
    harness.traceId = '4bf92f35';
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    harness.traceId = undefined;
    await harness.arrive(2);
    await harness.lastRun().fail(new Error('no'));
    const [known, unknown] = harness.eventsOf('handlerError');
    expect(known).toMatchObject({ traceId: '4bf92f35', subject: 'ticket:created', handler: 'Tickets.created' });
    expect(unknown).not.toHaveProperty('traceId');
  });

  it('is not sent if the handler does not need to run', async () => {
    const harness = new PipelineHarness();
    harness.hasListeners = true;
    const message = await harness.arrive(1);
    await harness.lastRun().succeed('skipped');
    expect(message.acks).toBe(1);
    expect(harness.events).toEqual([]);
  });

  it('includes the reason and the delivery count for each skipped delivery', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    await harness.arrive(1);
    await harness.arrive(2);
    await harness.arrive(2, { redeliveryCount: 3 });
    await harness.arrive(1, { redeliveryCount: 1 });
    const skipped = harness.eventsOf('deliverySkipped');
    expect(skipped).toMatchObject([
      { sequence: 2, reason: 'waiting', deliveries: 4 },
      { sequence: 1, reason: 'running', deliveries: 2 },
    ]);
    for (const event of skipped) expect(event).not.toHaveProperty('error');
  });

  it('includes the error of an abandoned event on each redelivery', async () => {
    const harness = new PipelineHarness();
    const error = new FinalFailure('no such ticket');
    await harness.arrive(1);
    await harness.lastRun().fail(error);
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'givenUp', error, deliveries: 2 }]);
  });

  it('marks a redelivery as too early if it would wait more than three quarters of the ack wait', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(ackWaitMs));
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'tooEarly' }]);
    await harness.clock.advance(ackWaitMs / 4);
    await harness.arrive(1, { redeliveryCount: 2 });
    expect(harness.clock.pendingCount()).toBe(1);
    await harness.clock.advance(ackWaitMs);
    expect(harness.runs).toHaveLength(2);
  });
});

describe('an event that waits for a retry and then for a free slot', () => {
  it('does not count a redelivery in the meantime as a failure', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(1_000));
    await harness.arrive(2);
    await harness.clock.advance(1_000);
    expect(harness.pipeline.waitingCount()).toBe(1);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().succeed();
    expect(harness.lastRun().sequence).toBe(1);
    await harness.lastRun().fail(new Error('permanent'));
    expect(harness.eventsOf('handlerError').at(-1)).toMatchObject({ deliveries: 1, tries: 2 });
  });
});

describe('the concurrency limit', () => {
  it('runs no more than concurrency handlers at a time, in order of arrival', async () => {
    const harness = new PipelineHarness({ concurrency: 2 });
    for (const sequence of [1, 2, 3, 4]) await harness.arrive(sequence);
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 2]);
    await harness.runs[1]!.succeed();
    await harness.runs[0]!.succeed();
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 2, 3, 4]);
  });

  it('does not start an event that has waited past its ack wait', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    await harness.arrive(1);
    const waited = await harness.arrive(2);
    await harness.clock.advance(ackWaitMs);
    await harness.lastRun().succeed();
    expect(harness.runs).toHaveLength(1);
    expect(waited.acks).toBe(0);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'expired', sequence: 2 }]);
    await harness.arrive(2, { redeliveryCount: 1 });
    expect(harness.lastRun().sequence).toBe(2);
  });

  it('starts a waiting event once, even if it was redelivered meanwhile', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    await harness.arrive(1);
    await harness.arrive(2);
    await harness.clock.advance(ackWaitMs - 1);
    const again = await harness.arrive(2, { redeliveryCount: 1 });
    await harness.clock.advance(ackWaitMs - 1);
    await harness.lastRun().succeed();
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 2]);
    await harness.lastRun().succeed();
    expect(harness.runs).toHaveLength(2);
    expect(again.acks).toBe(1);
  });
});

describe('an event whose handler fails', () => {
  it('is not acked, and is handled again on redelivery', async () => {
    const harness = new PipelineHarness();
    const first = await harness.arrive(1);
    await harness.lastRun().fail(new Error('database down'));
    expect(first.acks).toBe(0);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ deliveries: 1, tries: 1, next: 'redelivery' }]);
    const second = await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().succeed();
    expect(second.acks).toBe(1);
  });

  it('is retried in process with growing delays, up to retry.attempts, within the ack wait', async () => {
    const harness = new PipelineHarness({ ackWaitMs, retry: { attempts: 3, delayMs: 100, factor: 3, jitter: 0 } });
    const message = await harness.arrive(1);
    await harness.lastRun().fail(new Error('1'));
    await harness.clock.advance(99);
    expect(harness.runs).toHaveLength(1);
    await harness.clock.advance(1);
    expect(harness.runs).toHaveLength(2);
    await harness.lastRun().fail(new Error('2'));
    await harness.clock.advance(299);
    expect(harness.runs).toHaveLength(2);
    await harness.clock.advance(1);
    await harness.lastRun().fail(new Error('3'));
    await harness.clock.advance(60_000);
    expect(harness.runs).toHaveLength(3);
    expect(message.acks).toBe(0);
    expect(harness.eventsOf('handlerError').map((event) => event.next)).toEqual(['retry', 'retry', 'redelivery']);
  });

  it('is left for redelivery if the next retry would start after the ack wait', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000, retry: { attempts: 5, delayMs: 1_000, jitter: 0 } });
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('slow to recover'));
    expect(harness.clock.pendingCount()).toBe(0);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'redelivery' }]);
  });

  it('is left for redelivery if retryOn returns false or throws', async () => {
    const predicates = [() => false, () => JSON.parse('{') as boolean];
    for (const retryOn of predicates) {
      const harness = new PipelineHarness({ retry: { retryOn } });
      await harness.arrive(1);
      await harness.lastRun().fail(new Error('not worth it'));
      expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'redelivery' }]);
    }
  });

  it('frees its slot while it waits for a retry', async () => {
    const harness = new PipelineHarness({ concurrency: 1, retry: { attempts: 2, delayMs: 500, jitter: 0 } });
    await harness.arrive(1);
    await harness.arrive(2);
    await harness.lastRun().fail(new Error('first'));
    expect(harness.lastRun().sequence).toBe(2);
    await harness.lastRun().succeed();
    await harness.clock.advance(500);
    expect(harness.lastRun().sequence).toBe(1);
  });
});

describe('maxDeliveries', () => {
  const options = { maxDeliveries: 2, deadLetter: { subject: 'orders:dead' } };

  it('is not used up while the event store is down and no handler runs', async () => {
    const harness = new PipelineHarness(options);
    const outage = new EventStoreError('count an event', { cause: new Error('ECONNREFUSED') });
    for (const redeliveryCount of [0, 1, 2, 3]) {
      await harness.arrive(1, { redeliveryCount });
      await harness.lastRun().fail(outage);
    }
    expect(harness.deadLetters).toEqual([]);
    expect(harness.eventsOf('handlerError').map(({ deliveries }) => deliveries)).toEqual([1, 2, 3, 4]);
    for (const redeliveryCount of [4, 5]) {
      expect(harness.deadLetters).toEqual([]);
      await harness.arrive(1, { redeliveryCount });
      await harness.lastRun().fail(new Error('sold out'));
    }
    expect(harness.deadLetters).toHaveLength(1);
  });

  it('counts a commit that fails after the handler has run, since the event may be the cause', async () => {
    const harness = new PipelineHarness({ ...options, maxDeliveries: 1 });
    await harness.arrive(1);
    await harness.lastRun().fail(new EventStoreError('count an event', {}, true));
    expect(harness.deadLetters).toHaveLength(1);
  });

  it('dead-letters with original bytes, cause and count, and acks only then', async () => {
    const harness = new PipelineHarness(options);
    await harness.arrive(1, { data: '{"price":1}' });
    await harness.lastRun().fail(new Error('no'));
    expect(harness.deadLetters).toEqual([]);
    const second = await harness.arrive(1, { data: '{"price":1}', redeliveryCount: 1 });
    await harness.lastRun().fail(new TypeError('still no'));
    expect(second.acks).toBe(1);
    const [deadLetter] = harness.deadLetters;
    expect(deadLetter).toMatchObject({
      version: 1,
      subject: 'ticket:created',
      sequence: 1,
      deliveries: 2,
      error: { name: 'TypeError', message: 'still no' },
      handler: 'Tickets.created',
      service: 'orders',
      clientId: 'orders-0',
    });
    expect(deadLetter!.timestamp).toBe('2023-11-14T22:13:20.001Z');
    expect(decodePayload(deadLetter!.payload).toString()).toBe('{"price":1}');
    expect(harness.eventsOf('deadLettered')).toMatchObject([{ deadLetterSubject: 'orders:dead', deliveries: 2 }]);
  });

  it('leaves the event unacked when the dead letter cannot be stored, and retries', async () => {
    const harness = new PipelineHarness({ ...options, maxDeliveries: 1 });
    harness.deadLetterFailure = new Error('disk full');
    const first = await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    expect(first.acks).toBe(0);
    expect(harness.eventsOf('deadLetterFailed')).toMatchObject([{ error: { code: 'STAN_DEAD_LETTER_FAILED' } }]);
    harness.deadLetterFailure = undefined;
    const second = await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().fail(new Error('no'));
    expect(second.acks).toBe(1);
    expect(harness.deadLetters).toHaveLength(1);
  });

  it('stops retrying and never acks if there is no dead-letter subject', async () => {
    const harness = new PipelineHarness({ maxDeliveries: 1 });
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(1);
    expect(again.acks).toBe(0);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'givenUp' }]);
  });

  it('keeps counting when a server restart resets the delivery count', async () => {
    const harness = new PipelineHarness(options);
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    await harness.arrive(1, { redeliveryCount: 0 });
    await harness.lastRun().fail(new Error('no'));
    expect(harness.deadLetters).toMatchObject([{ deliveries: 2 }]);
  });
});

describe('a permanent failure', () => {
  it('is dead-lettered immediately, regardless of retry', async () => {
    const harness = new PipelineHarness({ retry: {}, maxDeliveries: 9, deadLetter: { subject: 'orders:dead' } });
    const message = await harness.arrive(1);
    await harness.lastRun().fail(new FinalFailure('no such ticket type'));
    expect(message.acks).toBe(1);
    expect(harness.deadLetters).toMatchObject([{ deliveries: 1, error: { message: 'no such ticket type' } }]);
  });

  it('is left unacked without a dead-letter subject, and other events continue', async () => {
    const harness = new PipelineHarness({ concurrency: 1 });
    const poison = await harness.arrive(1);
    await harness.lastRun().fail(new FinalFailure('poison'));
    const next = await harness.arrive(2);
    await harness.lastRun().succeed();
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(2);
    expect([poison.acks, next.acks]).toEqual([0, 1]);
  });
});

describe('a handler that asks to retry later', () => {
  it('runs again in process after the delay if the ack wait allows it', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(2_000));
    await harness.clock.advance(1_999);
    expect(harness.runs).toHaveLength(1);
    await harness.clock.advance(1);
    expect(harness.runs).toHaveLength(2);
  });

  it('holds a redelivery that comes too early until the delay is over', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(8_000));
    await harness.clock.advance(ackWaitMs);
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(1);
    await harness.clock.advance(3_000);
    expect(harness.runs).toHaveLength(2);
  });

  it('skips redeliveries whose ack wait would expire before the delay is over', async () => {
    const harness = new PipelineHarness({ ackWaitMs });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(20_000));
    await harness.clock.advance(ackWaitMs);
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.clock.pendingCount()).toBe(0);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'tooEarly' }]);
  });
});

describe('undecodable events', () => {
  it('never reach the handler, and are dead-lettered if there is a dead-letter subject', async () => {
    const harness = new PipelineHarness({ deadLetter: { subject: 'orders:dead' } });
    const message = await harness.arrive(1, { data: '{broken' });
    expect(harness.runs).toEqual([]);
    expect(message.acks).toBe(1);
    expect(decodePayload(harness.deadLetters[0]!.payload).toString()).toBe('{broken');
    expect(harness.deadLetters[0]!.error.name).toBe('UndecodablePayloadError');
  });

  it('are acked with "ack" and left unacked with "leave", without blocking the next event', async () => {
    for (const [onUndecodable, acks] of [
      ['ack', 1],
      ['leave', 0],
    ] as const) {
      const harness = new PipelineHarness({ onUndecodable, concurrency: 1 });
      const broken = await harness.arrive(1, { data: 'not json' });
      const next = await harness.arrive(2, { data: '"fine"' });
      await harness.lastRun().succeed();
      expect([broken.acks, next.acks]).toEqual([acks, 1]);
      expect(harness.eventsOf('undecodable')).toMatchObject([{ policy: onUndecodable, sequence: 1 }]);
    }
  });
});

describe('onUndecodable', () => {
  const deadLetter = { subject: 'orders:dead' };

  it('leave: abandons the event, and reports the reason on redelivery', async () => {
    const harness = new PipelineHarness({ onUndecodable: 'leave', deadLetter });
    await harness.arrive(1, { data: '{broken' });
    const again = await harness.arrive(1, { data: '{broken', redeliveryCount: 1 });
    const [reported] = harness.eventsOf('undecodable');
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'givenUp', error: reported?.error }]);
    expect(harness.eventsOf('undecodable')).toHaveLength(1);
    expect([again.acks, harness.deadLetters.length]).toEqual([0, 0]);
  });

  it('ack: stores no dead letter', async () => {
    const harness = new PipelineHarness({ onUndecodable: 'ack', deadLetter });
    const message = await harness.arrive(1, { data: '{broken' });
    expect([message.acks, harness.deadLetters.length]).toEqual([1, 0]);
  });

  it('deadLetter: retries and keeps the count if the dead letter cannot be stored', async () => {
    const harness = new PipelineHarness({ onUndecodable: 'deadLetter', deadLetter });
    harness.deadLetterFailure = new Error('disk full');
    const first = await harness.arrive(1, { data: '{broken' });
    const [failed] = harness.eventsOf('deadLetterFailed');
    expect(failed?.error.cause).toBe(harness.deadLetterFailure);
    harness.deadLetterFailure = undefined;
    const second = await harness.arrive(1, { data: '{broken' });
    expect([first.acks, second.acks]).toEqual([0, 1]);
    expect(harness.deadLetters).toMatchObject([{ deliveries: 2 }]);
  });

  it("reports the deserializer's error directly if it is a decode error, and as the cause otherwise", async () => {
    const own = new UndecodablePayloadError('ticket:created', 1);
    const invalid = new InvalidPayloadError({
      subject: 'ticket:created',
      direction: 'receive',
      sequence: 1,
      issues: [],
    });
    const other = new RangeError('an unknown schema');
    for (const thrown of [own, invalid, other]) {
      const harness = new PipelineHarness();
      harness.decode = () => {
        throw thrown;
      };
      await harness.arrive(1);
      const [reported] = harness.eventsOf('undecodable');
      if (thrown === other) expect(reported?.error).toMatchObject({ code: 'STAN_UNDECODABLE_PAYLOAD', cause: other });
      else expect(reported?.error).toBe(thrown);
    }
  });
});

describe('ack mode manual', () => {
  it('acks once when the handler calls ack, and not when it returns', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    const message = await harness.arrive(1);
    harness.lastRun().delivery.ack();
    harness.lastRun().delivery.ack();
    expect(message.acks).toBe(1);
    await harness.lastRun().succeed();
    const forgotten = await harness.arrive(2);
    await harness.lastRun().succeed();
    expect([message.acks, forgotten.acks]).toEqual([1, 0]);
  });

  it('honours an ack that comes after the handler has ended', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    const message = await harness.arrive(1);
    const { delivery } = harness.lastRun();
    await harness.lastRun().succeed();
    delivery.ack();
    expect(message.acks).toBe(1);
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(1);
  });

  it('runs the handler again for an event that was never acked', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    await harness.arrive(1);
    await harness.lastRun().succeed();
    await harness.arrive(1, { redeliveryCount: 1 });
    expect(harness.runs).toHaveLength(2);
  });

  it('reports a failure after the ack as lost', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual' });
    await harness.arrive(1, { redeliveryCount: 2 });
    harness.lastRun().delivery.ack();
    await harness.lastRun().fail(new Error('too late'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'lost', deliveries: 3 }]);
  });
});

describe('ack mode onDelivery', () => {
  it('acks nothing itself, starts everything, and reports failures as lost', async () => {
    const harness = new PipelineHarness({ ackMode: 'onDelivery', concurrency: 1, ackWaitMs });
    const first = await harness.arrive(1);
    await harness.arrive(2);
    await harness.clock.advance(ackWaitMs * 2);
    await harness.lastRun().fail(new Error('gone'));
    expect(harness.lastRun().sequence).toBe(2);
    await harness.lastRun().succeed();
    expect(first.acks).toBe(0);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'lost' }]);
  });
});

describe('a handler that nears its ack wait', () => {
  it('is reported once, at four fifths of the ack wait after the event arrived', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs });
    await harness.arrive(1);
    await harness.clock.advance(4_000);
    await harness.lastRun().succeed();
    expect(harness.eventsOf('ackWaitNear')).toEqual([]);
    await harness.arrive(2);
    await harness.arrive(3);
    await harness.clock.advance(2_000.4);
    await harness.lastRun().succeed();
    await harness.clock.advance(2_000.4);
    await harness.lastRun().succeed();
    expect(harness.eventsOf('ackWaitNear')).toMatchObject([
      { sequence: 3, subject: 'ticket:created', handler: 'Tickets.created', tookMs: 4_001, ackWaitMs },
    ]);
    await harness.arrive(4);
    await harness.clock.advance(4_500);
    await harness.lastRun().succeed();
    expect(harness.eventsOf('ackWaitNear')).toHaveLength(1);
  });

  it('is not reported if events are acked on arrival', async () => {
    const harness = new PipelineHarness({ ackMode: 'onDelivery', ackWaitMs });
    await harness.arrive(1);
    await harness.clock.advance(2 * ackWaitMs);
    await harness.lastRun().succeed();
    expect(harness.eventsOf('ackWaitNear')).toEqual([]);
  });
});

describe('a listener that throws', () => {
  it('does not prevent events from being settled', async () => {
    const harness = new PipelineHarness({ maxDeliveries: 1, deadLetter: { subject: 'dead' } });
    harness.hasListeners = true;
    harness.onEvent = () => {
      throw new Error('a bad listener');
    };
    const handled = await harness.arrive(1);
    await harness.lastRun().succeed();
    const failed = await harness.arrive(2);
    await harness.lastRun().fail(new Error('no'));
    expect([handled.acks, failed.acks]).toEqual([1, 1]);
    expect(harness.events.map(({ type }) => type)).toEqual(['handled', 'handlerError', 'deadLettered']);
    expect(harness.pipeline.runningCount()).toBe(0);
  });
});

describe('stopping', () => {
  it('starts nothing new and is idle when the last running handler has finished and acked', async () => {
    const harness = new PipelineHarness({ concurrency: 1, retry: { delayMs: 100 } });
    const running = await harness.arrive(1);
    const waiting = await harness.arrive(2);
    harness.pipeline.stop();
    let idle = false;
    const whenIdle = harness.pipeline.whenIdle().then(() => (idle = true));
    const late = await harness.arrive(3);
    expect(idle).toBe(false);
    await harness.lastRun().succeed();
    await whenIdle;
    expect(harness.runs).toHaveLength(1);
    expect([running.acks, waiting.acks, late.acks]).toEqual([1, 0, 0]);
  });

  it('cancels scheduled retries, so that no timer keeps the process alive', async () => {
    const harness = new PipelineHarness({ retry: { delayMs: 100 } });
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    expect(harness.clock.pendingCount()).toBe(1);
    harness.pipeline.stop();
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('starts no more in-process retries', async () => {
    const harness = new PipelineHarness({ retry: { delayMs: 100 } });
    await harness.arrive(1);
    harness.pipeline.stop();
    await harness.lastRun().fail(new Error('no'));
    expect(harness.clock.pendingCount()).toBe(0);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'redelivery' }]);
  });

  it('schedules no retry for a handler that fails during the stop, so that no timer keeps the process alive', async () => {
    const harness = new PipelineHarness({ retry: { delayMs: 100 } });
    harness.onEvent = () => harness.pipeline.stop();
    await harness.arrive(1);
    await harness.lastRun().fail(new Error('no'));
    await harness.pipeline.whenIdle();
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('acks through the newest session an event that is redelivered while its handler finishes', async () => {
    const harness = new PipelineHarness();
    let firstSessionLives = true;
    await harness.arrive(1, { isReachable: () => firstSessionLives });
    harness.pipeline.stop();
    firstSessionLives = false;
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().succeed();
    expect([harness.runs.length, again.acks]).toEqual([1, 1]);
  });

  it('starts no event that arrives afterwards, even with free slots', async () => {
    const harness = new PipelineHarness({ concurrency: 2 });
    harness.pipeline.stop();
    const late = await harness.arrive(1);
    expect([harness.runs.length, harness.pipeline.waitingCount(), late.acks]).toEqual([0, 0, 0]);
    await harness.pipeline.whenIdle();
  });

  it('can be awaited several times, concurrently or in sequence', async () => {
    const harness = new PipelineHarness();
    for (const sequence of [1, 2]) {
      await harness.arrive(sequence);
      const idle = [harness.pipeline.whenIdle(), harness.pipeline.whenIdle()];
      await harness.lastRun().succeed();
      await Promise.all(idle);
    }
    expect(harness.pipeline.runningCount()).toBe(0);
    expect(harness.pipeline.laneCount()).toBe(0);
  });

  it('still acks redeliveries of handled events', async () => {
    const harness = new PipelineHarness();
    await harness.arrive(1);
    await harness.lastRun().succeed();
    harness.pipeline.stop();
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    expect([harness.runs.length, again.acks]).toEqual([1, 1]);
  });

  it('still handles events that were acked on arrival, since they are never redelivered', async () => {
    const harness = new PipelineHarness({ ackMode: 'onDelivery', concurrency: 1 });
    await harness.arrive(1);
    await harness.arrive(2);
    harness.pipeline.stop();
    const whenIdle = harness.pipeline.whenIdle();
    await harness.lastRun().succeed();
    await harness.lastRun().succeed();
    await whenIdle;
    await settled();
    expect(harness.runs).toHaveLength(2);
  });
});

it('does not wait at shutdown for the ack of an event that was left for redelivery', async () => {
  const harness = new PipelineHarness();
  await harness.arrive(1);
  await harness.lastRun().succeed('left');
  let isDone = false;
  void harness.pipeline.table.whenAcked().then(() => (isDone = true));
  await settled();
  expect(isDone).toBe(true);
});
