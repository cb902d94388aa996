import { Logger } from '@nestjs/common';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';

import { ServerStan, StanHealthIndicator } from '../../../../lib/index.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';

const warnings: string[] = [];
const ackWaitMs = 30_000;

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] });
  warnings.length = 0;
  const ignore = () => undefined;
  Logger.overrideLogger({ log: ignore, warn: (line: unknown) => void warnings.push(String(line)), error: ignore });
});
afterEach(() => {
  vi.useRealTimers();
  Logger.overrideLogger(['error', 'warn', 'log']);
});

describe('a handler whose failed events take all places of maxInFlight', () => {
  it('is a problem that health and the log tell, until one is handled or another member has them', async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const subscription = { queueGroup: 'orders', durableName: 'orders', maxInFlight: 3, ackWaitMs };
    const server = new ServerStan({ clusterId: 'shop', clientId: 'orders-0', subscription }, () => driver);
    let isBroken = true;
    server.addHandler('ticket', () => (isBroken ? Promise.reject(new Error('no')) : Promise.resolve()), true);
    await server.listen(() => undefined);
    const deliver = async (sequences: number[], redeliveryCount = 0) => {
      for (const sequence of sequences) driver.subscriptionOf('ticket').deliver({ sequence, redeliveryCount });
      await settled();
    };

    await deliver([1, 2]);
    expect(server.problems()).toEqual([]);
    await deliver([3]);
    const heldUp = /^"ticket" gets no new events in .*: 3 failed events await redelivery.*deadLetter/;
    expect(server.problems()).toEqual([expect.stringMatching(heldUp)]);
    await expect(new StanHealthIndicator({ server }).check('stan')).resolves.toMatchObject({
      stan: { status: 'degraded' },
    });
    vi.advanceTimersByTime(ackWaitMs);
    await deliver([1, 2, 3], 1);
    await deliver([1, 2, 3], 2);
    expect(warnings.filter((line) => heldUp.test(line))).toHaveLength(1);

    vi.advanceTimersByTime(ackWaitMs);
    expect(server.problems()).toHaveLength(1);
    isBroken = false;
    await deliver([1], 3);
    expect(server.problems()).toEqual([]);

    isBroken = true;
    await deliver([4]);
    expect(server.problems()).toHaveLength(1);
    vi.advanceTimersByTime(ackWaitMs * 2);
    expect(server.problems()).toEqual([]);
    await server.close();
  });
});
