import { expect, it } from 'vitest';
import type { InboundMessage } from '../../../../../lib/drivers/jetstream/connection/inbound-messages.js';
import { PinnedClient } from '../../../../../lib/drivers/jetstream/reading/pinned-client.js';
import type { PullRequests } from '../../../../../lib/drivers/jetstream/reading/pull-requests.js';
import type { PinnedMessage } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';

const ackWaitMs = 10_000;
const bytes = Buffer.from('NATS/1.0\r\nNats-Pin-Id: one\r\n\r\n');
const place = { bytes, headersFrom: 0, dataFrom: bytes.length } as InboundMessage;

it('begins nothing that came while the process stood still, until it has asked the server anew', async () => {
  const clock = new FakeClock();
  const [begun, dropped]: [number[], number[]] = [[], []];
  let askedAnewCount = 0;
  const nothing = () => undefined;
  const requests = {
    ...{ isOpen: () => true, isRequesting: () => false, unackedCount: () => 0 },
    ...{ setPolicy: nothing, pullIfIdle: nothing, sendPull: nothing, msSinceLastPull: () => 0 },
    settled: ({ sequence }: PinnedMessage) => void dropped.push(sequence),
  } as unknown as PullRequests;
  const reader = new PinnedClient({
    ...{ clock, requests, ackWaitMs, onPinLost: nothing, onUnpinnedDelivery: nothing },
    pendingCount: () => Promise.resolve(0),
    deliver: ({ sequence }) => void begun.push(sequence),
    onStalled: () => (askedAnewCount += 1),
  });
  const take = (sequence: number, { afterMs = 0 } = {}) =>
    reader.take({ sequence, arrivedAtMs: clock.nowMs() + afterMs, isOpen: true } as PinnedMessage, place);
  reader.begin();
  take(1);
  await settled();
  // No timer has fired meanwhile.
  take(2, { afterMs: ackWaitMs });
  take(3, { afterMs: ackWaitMs });
  await settled();
  expect({ begun, dropped, askedAnewCount }).toEqual({ begun: [1], dropped: [2, 3], askedAnewCount: 1 });
  reader.begin();
  take(2);
  await settled();
  expect(begun).toEqual([1, 2]);
  reader.end();
  expect(clock.pendingCount()).toBe(0);
});
