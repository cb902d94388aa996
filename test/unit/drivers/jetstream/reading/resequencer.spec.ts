import { expect, it } from 'vitest';

import { Resequencer } from '../../../../../lib/drivers/jetstream/reading/resequencer.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';
import { makeMessage } from '../../../../support/pipeline-harness.js';

/** The events 1 to 3 are pending. */
function createResequencer({ maxInFlight = 64, clock = new FakeClock() } = {}) {
  const delivered: number[] = [];
  const request = { maxInFlight, ackWaitMs: 30_000 };
  const resequencer = new Resequencer(request, clock, ({ sequence }) => delivered.push(sequence));
  resequencer.start({ num_ack_pending: 3, delivered: { stream_seq: 3, consumer_seq: 3 } });
  const send = (...sequences: number[]) => {
    for (const sequence of sequences) resequencer.accept(makeMessage(sequence));
  };
  return { resequencer, clock, delivered, send };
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

it('waits for no timer on the clock of the test harness', async () => {
  const clock = Object.assign(new FakeClock(), { realTime: new FakeClock() });
  const { delivered, send } = createResequencer({ clock });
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
