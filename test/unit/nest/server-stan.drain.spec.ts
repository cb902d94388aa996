import { describe, expect, it, vi } from 'vitest';

import type { StanContext } from '../../../lib/index.js';
import { getRemainingDrainMs } from '../../../lib/nest/shutdown/drain-budget.js';
import { settled } from '../../support/fake-clock.js';
import { startService, useFakeTimeAndLog } from '../../support/fake-service.js';

const { lines } = useFakeTimeAndLog();

describe('a drain with an outstanding manual ack', () => {
  async function startDrain(drainTimeoutMs: number) {
    const contexts: StanContext[] = [];
    const keep = (_id: number, context: StanContext) => void contexts.push(context);
    const { server, deliver, messages } = await startService(keep, { ackMode: 'manual' }, {}, drainTimeoutMs);
    await deliver([1]);
    let isClosed = false;
    void server.close().then(() => (isClosed = true));
    await settled();
    const isClosedAfter = async (ms: number) => {
      vi.advanceTimersByTime(ms);
      await settled();
      return isClosed;
    };
    return { contexts, messages, isClosedAfter };
  }

  it('ends as soon as the ack is sent', async () => {
    const { contexts, messages, isClosedAfter } = await startDrain(10_000);
    expect(await isClosedAfter(700)).toBe(false);
    contexts[0].ack();
    expect([await isClosedAfter(0), messages.get(1)?.acks]).toEqual([true, 1]);
  });

  it.each([
    [1_000, 10_000],
    [900, 900],
  ])('ends without a warning after %i ms if drainTimeoutMs is %i', async (graceMs, drainTimeoutMs) => {
    const { isClosedAfter } = await startDrain(drainTimeoutMs);
    expect([await isClosedAfter(graceMs - 1), await isClosedAfter(1)]).toEqual([false, true]);
    expect(lines).not.toContainEqual(expect.stringContaining('not drained'));
  });

  it('leaves the client its time to drain if the ack is not sent', async () => {
    const { isClosedAfter } = await startDrain(1_000);
    expect(await isClosedAfter(1_000)).toBe(true);
    expect(getRemainingDrainMs(1_000)).toBe(1_000);
  });
});

it.each([
  ['counts the dropped events if there is no durable', false, [expect.stringContaining('2 events of "ticket"')]],
  ['drops no event of a durable', 'orders', []],
] as const)('with onDelivery, a drain that times out %s', async (_title, durableName, expected) => {
  const hang = () => new Promise(() => undefined);
  const { server, deliver } = await startService(hang, { ackMode: 'onDelivery', concurrency: 1, durableName });
  await deliver([1, 2, 3]);
  await server.close();
  expect(lines.filter((line) => line.includes('dropped'))).toEqual(expected);
});

it('with onDelivery, a drain that times out counts an overdue event that was acked on arrival', async () => {
  const hang = () => new Promise(() => undefined);
  const options = { ackMode: 'onDelivery', concurrency: 1, queueGroup: 'orders', durableName: 'orders' } as const;
  const { server, deliver } = await startService(hang, options);
  await deliver([1, 2, 3]);
  await deliver([2], 1);
  await server.close();
  expect(lines.filter((line) => line.includes('dropped'))).toEqual([expect.stringMatching(/1 event of.*maxInFlight/)]);
});

it('with onArrival, a drain that times out counts the dropped events of a durable', async () => {
  const hang = () => new Promise(() => undefined);
  const { server, deliver } = await startService(hang, { ackMode: 'onArrival', concurrency: 1, durableName: 'orders' });
  await deliver([1, 2, 3]);
  await server.close();
  expect(lines.filter((line) => line.includes('dropped'))).toEqual([expect.stringMatching(/2 events of.*onArrival/)]);
});
