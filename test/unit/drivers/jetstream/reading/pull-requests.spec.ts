import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { systemClock } from '../../../../../lib/core/clock.js';
import { PullRequests } from '../../../../../lib/drivers/jetstream/reading/pull-requests.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** A consumer with a backlog: the first pull request is served in full. */
function openWithFullWindow(maxInFlight: number) {
  const batches: number[] = [];
  const connection = { publish: (_subject, text) => batches.push(JSON.parse(text).batch) };
  const host = {
    ...{ clock: systemClock, api: { nextSubject: () => 'next' }, isReady: () => true },
    ...{ connection: () => connection, wire: () => undefined },
  };
  const request = { subject: 'orders', maxInFlight, ackWaitMs: 30_000 };
  const requests = new PullRequests(request as never, 'inbox', host as never, {} as never);
  requests.open('stream', 'consumer');
  const arrivedAtMs = systemClock.nowMs();
  const messages = Array.from({ length: maxInFlight }, (_, sequence) => ({ sequence, isOpen: true, arrivedAtMs }));
  for (const message of messages) requests.arrived(message as never, arrivedAtMs);
  batches.length = 0;
  const ack = (count: number) => {
    for (const message of messages.splice(0, count)) requests.settled(message as never);
  };
  return { requests, batches, ack };
}

it('combines the acks that closely follow a pull request into one', () => {
  const { batches, ack } = openWithFullWindow(64);
  ack(5);
  expect(batches).toEqual([]);
  vi.advanceTimersByTime(5);
  expect(batches).toEqual([5]);
});

it('pulls at once when a quarter of the slots is free', () => {
  const { batches, ack } = openWithFullWindow(64);
  ack(16);
  expect(batches).toEqual([16]);
});

it('pulls at once after a slow handler', () => {
  const { batches, ack } = openWithFullWindow(64);
  vi.advanceTimersByTime(5);
  ack(1);
  expect(batches).toEqual([1]);
});

it('never delays a subscription with a single slot', () => {
  const { batches, ack } = openWithFullWindow(1);
  ack(1);
  expect(batches).toEqual([1]);
});

it('sends no deferred pull request after it has stopped', () => {
  const { requests, batches, ack } = openWithFullWindow(64);
  ack(5);
  requests.stopPulling();
  vi.advanceTimersByTime(5);
  expect(batches).toEqual([]);
});
