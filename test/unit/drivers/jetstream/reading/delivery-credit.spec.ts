import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';

import { DeliveryCredit } from '../../../../../lib/drivers/jetstream/reading/delivery-credit.js';
import type { JetStreamMessage } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';

it('a busy member keeps one pull request open for its expired events, not one for each', async () => {
  const clock = new FakeClock();
  const batches: number[] = [];
  const pull = () => {
    const batch = credit.available();
    if (batch === 0) return;
    batches.push(batch);
    credit.requested(batch);
  };
  const credit = new DeliveryCredit({ maxInFlight: 64, demand: () => -3 }, 1_000, clock, pull);
  const receive = () =>
    credit.arrived({ arrivedAtMs: clock.nowMs(), isOpen: true, holdsCredit: true } as JetStreamMessage);
  for (let count = 0; count < 10; count += 1) {
    receive();
    await clock.advance(10);
  }

  await clock.advance(1_000);
  expect(batches).toEqual([1]);

  receive();
  pull();
  expect(batches).toEqual([1, 9]);
});

it('keeps no more settled messages in memory than open ones', async () => {
  class Message {
    arrivedAtMs = 0;
    isOpen = true;
    holdsCredit = true;
  }
  const credit = new DeliveryCredit({ maxInFlight: 64 }, 1_000, new FakeClock(), () => undefined);
  const settleAllButOne = () => {
    for (let count = 0; count < 50; count += 1) credit.arrived(new Message() as JetStreamMessage);
    const messages = credit.listUnacked();
    for (const message of messages.slice(1)) credit.settled(message);
    return messages.map((message) => new WeakRef(message));
  };
  const references = settleAllButOne();
  await settled();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();

  expect(references.filter((reference) => reference.deref() !== undefined).length).toBeLessThanOrEqual(2);
  expect(credit.listUnacked()).toHaveLength(1);
});
