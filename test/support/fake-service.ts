import { Logger } from '@nestjs/common';
import { afterEach, beforeEach, onTestFinished, vi } from 'vitest';

import { encodePauses } from '../../lib/core/instances/pauses.js';
import { ServerStan } from '../../lib/index.js';
import type { StanContext, StanSubscriptionOptions } from '../../lib/index.js';
import { settled } from './fake-clock.js';
import { FakeDriver } from './fake-driver.js';
import type { FakeMessage } from './fake-driver.js';

export const ackWaitMs = 30_000;

/** Gives each test of the file fake timers. Returns the errors that it logs, and its other lines. */
export function useFakeTimeAndLog() {
  const [lines, errors]: string[][] = [[], []];
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] });
    lines.length = errors.length = 0;
    const record = (line: unknown) => void lines.push(String(line));
    Logger.overrideLogger({ log: record, warn: record, error: (line) => void errors.push(String(line)) });
  });
  afterEach(() => {
    vi.useRealTimers();
    Logger.overrideLogger(false);
  });
  return { lines, errors };
}

/** A service with one handler, which receives the sequence of each event as its data. */
export async function startService(
  handle: (id: number, context: StanContext) => unknown,
  options: StanSubscriptionOptions = {},
  driverFeatures = {},
  drainTimeoutMs = 1,
) {
  const driver = Object.assign(new FakeDriver({ acksAtOnce: true }), driverFeatures);
  driver.hasEvents = false;
  const subscription = { queueGroup: 'orders', durableName: 'orders', maxInFlight: 3, ackWaitMs, ...options };
  const connection = { clusterId: 'shop', clientId: 'orders-0', control: 'orders:control', drainTimeoutMs };
  const server = new ServerStan({ ...connection, subscription }, () => driver);
  server.addHandler('ticket', async (id: number, context: StanContext) => handle(id, context), true);
  await server.listen(() => undefined);
  onTestFinished(() => server.close());
  const messages = new Map<number, FakeMessage>();
  const deliver = async (sequences: number[], redeliveryCount = 0) => {
    for (const sequence of sequences) {
      const delivery = { sequence, redeliveryCount, data: String(sequence) };
      messages.set(sequence, driver.subscriptionOf('ticket').deliver(delivery)!);
    }
    await settled();
  };
  /** Delivers the events now, and again after each of the next ack waits. */
  const keepDelivering = async (
    sequences: number[],
    ackWaits: number,
    meanwhile?: (round: number) => Promise<void>,
  ) => {
    await deliver(sequences);
    for (let round = 1; round <= ackWaits; round += 1) {
      await meanwhile?.(round);
      vi.advanceTimersByTime(ackWaitMs);
      await deliver(sequences, round);
    }
  };
  const requestDeadLetter = (sequence: number) => {
    const { timestampNs } = messages.get(sequence)!;
    const request = {
      service: 'orders',
      subject: 'ticket',
      sequence,
      timestampNs,
      by: 'ada',
      at: new Date().toISOString(),
    };
    driver.subscriptionOf('orders:control').deliver({ data: encodePauses([], [request]) });
  };
  return { server, driver, messages, deliver, keepDelivering, requestDeadLetter };
}
