import { expect, it } from 'vitest';

import { Resequencer } from '../../../../../lib/drivers/jetstream/reading/resequencer.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';
import { makeMessage } from '../../../../support/pipeline-harness.js';

/** The first `pending` events are pending, and one event has been requested. */
function createResequencer({
  pending = 3,
  maxInFlight = 64,
  acceptsSurplus = true,
  maxHoldMs = undefined as number | undefined,
} = {}) {
  const clock = new FakeClock();
  const delivered: number[] = [];
  const request = { maxInFlight, ackWaitMs: 30_000, acceptsSurplus, maxHoldMs };
  const batches: number[] = [];
  let outstanding = 1;
  const requests = {
    isRequesting: () => outstanding > 0,
    pullExtra: (count = 1) => {
      batches.push(count);
      outstanding += count;
    },
  };
  const resequencer = new Resequencer(request, requests, clock, ({ sequence }) => delivered.push(sequence));
  resequencer.start({ num_ack_pending: pending, delivered: { stream_seq: pending, consumer_seq: pending } });
  const send = (...sequences: number[]) => {
    for (const sequence of sequences) {
      outstanding -= 1;
      resequencer.accept(makeMessage(sequence));
    }
  };
  return { resequencer, clock, delivered, batches, send };
}

it('sorts the pending events once all have arrived, and passes later deliveries on at once', () => {
  const { resequencer, clock, delivered, send } = createResequencer();
  send(3, 1);
  expect(delivered).toEqual([]);
  send(2, 4, 1);
  expect(delivered).toEqual([1, 2, 3, 4, 1]);
  expect(resequencer.isComplete).toBe(true);
  expect(clock.pendingCount()).toBe(0);
});

it('doubles the held events with each round trip, and waits for each batch', async () => {
  const { clock, delivered, batches, send } = createResequencer({ pending: 10 });
  for (const batch of [[10], [9], [8, 7], [6, 5, 4, 3], [2, 1]]) {
    await clock.advance(400);
    send(...batch);
  }
  expect(batches).toEqual([1, 2, 4, 2]);
  expect(delivered).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
});

it('requests nothing itself, and waits only once, if the handler accepts no surplus', async () => {
  const { clock, delivered, batches, send } = createResequencer({ pending: 10, acceptsSurplus: false });
  for (const sequence of [10, 9]) {
    send(sequence);
    await clock.advance(400);
  }
  expect([batches, delivered]).toEqual([[], [9, 10]]);
});

it('requests no more than maxInFlight allows', () => {
  const { batches, send } = createResequencer({ pending: 10, maxInFlight: 3 });
  send(3, 2, 1);
  expect(batches).toEqual([1, 1]);
});

it('stops waiting for a pending event when a new event arrives', () => {
  const { resequencer, delivered, send } = createResequencer();
  send(3, 2, 4);
  expect(delivered).toEqual([2, 3, 4]);
  expect(resequencer.isComplete).toBe(false);
});

it('stops waiting for a pending event when maxInFlight is used up', () => {
  const { delivered, send } = createResequencer({ maxInFlight: 2 });
  send(3, 2);
  expect(delivered).toEqual([2, 3]);
});

it('stops waiting for a pending event after half a second', async () => {
  const { clock, delivered, send } = createResequencer();
  send(3, 2);
  await clock.advance(499);
  expect(delivered).toEqual([]);
  await clock.advance(1);
  expect(delivered).toEqual([2, 3]);
});

it('waits for no timer if maxHoldMs is 0', async () => {
  const { delivered, send } = createResequencer({ maxHoldMs: 0 });
  send(3, 2);
  await settled();
  expect(delivered).toEqual([2, 3]);
});

it('drops the held events when it is closed', async () => {
  const { resequencer, clock, delivered, send } = createResequencer();
  send(3);
  resequencer.close();
  await clock.advance(500);
  expect(delivered).toEqual([]);
});
