import { StartPosition, connect } from 'node-nats-streaming';
import type { SubscriptionOptions } from 'node-nats-streaming';
import { describe, expect, it } from 'vitest';

import type { DriverSubscriptionRequest } from '../../../../lib/core/driver/driver.js';
import type { StartAt } from '../../../../lib/core/options/subscription.js';
import { toSubscriptionOptions } from '../../../../lib/drivers/stan/stan-client.js';

/** Only a client can create these options. This client never reaches a server. */
function vendorSubscriptionOptions(): SubscriptionOptions {
  const client = connect('test-cluster', 'options', { url: 'nats://127.0.0.1:1' });
  client.on('error', () => undefined);
  client.close();
  return client.subscriptionOptions();
}

const request: DriverSubscriptionRequest = {
  subject: 'ticket:created',
  queueGroup: undefined,
  durableName: undefined,
  startAt: 'first',
  ackWaitMs: 12_000,
  maxInFlight: 33,
  manualAck: false,
  resumeAt: () => 'first',
};
const buildOptions = (startAt: StartAt, more: Partial<DriverSubscriptionRequest> = {}): SubscriptionOptions =>
  toSubscriptionOptions(vendorSubscriptionOptions(), { ...request, ...more }, startAt);

describe("the vendor's subscription options", () => {
  it.each<[StartAt, object]>([
    ['new', { startPosition: StartPosition.NEW_ONLY }],
    ['lastReceived', { startPosition: StartPosition.LAST_RECEIVED }],
    ['first', { startPosition: StartPosition.FIRST }],
    [{ sequence: 41 }, { startPosition: StartPosition.SEQUENCE_START, startSequence: 41 }],
  ])('start at %j', (startAt, expected) => {
    expect(buildOptions(startAt)).toMatchObject(expected);
  });

  it('start at a time, or at a time delta in whole milliseconds', () => {
    const time = new Date(Date.now() - 60_000);
    const sinceTimeNs = Number(buildOptions({ time }).startTime);
    expect(sinceTimeNs).toBeGreaterThanOrEqual(60_000e6);
    expect(sinceTimeNs).toBeLessThan(90_000e6);
    expect(buildOptions({ agoMs: 1_234.4 })).toMatchObject({
      startPosition: StartPosition.TIME_DELTA_START,
      startTime: 1_234_000_000,
    });
  });

  it('include ack wait and max in flight, and always use manual acks because the driver acks', () => {
    expect(buildOptions('new')).toMatchObject({ maxInFlight: 33, ackWait: 12_000, manualAcks: true });
    expect(buildOptions('new', { manualAck: true })).toMatchObject({ manualAcks: true });
  });

  it('have a durable name only if one is set', () => {
    expect(buildOptions('new').durableName ?? '').toBe('');
    expect(buildOptions('new', { durableName: 'orders' })).toMatchObject({ durableName: 'orders' });
  });
});
