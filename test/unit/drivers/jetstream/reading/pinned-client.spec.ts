import { expect, it } from 'vitest';
import type { InboundMessage } from '../../../../../lib/drivers/jetstream/connection/inbound-messages.js';
import type { PinnedMessage } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { PinnedClient } from '../../../../../lib/drivers/jetstream/reading/pinned-client.js';
import type { PullRequests } from '../../../../../lib/drivers/jetstream/reading/pull-requests.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';

const ackWaitMs = 10_000;

function setUp() {
  const clock = new FakeClock();
  const seen = { begun: [] as number[], dropped: [] as number[], released: [] as number[], stalls: 0, maxBatch: 0 };
  const infoRequests: ((info: object) => void)[] = [];
  const unacked = [{ sequence: 2, isOpen: true }];
  const deleted: number[] = [];
  const nothing = () => undefined;
  const requests = {
    isOpen: () => true,
    isRequesting: () => false,
    listUnacked: () => unacked,
    pullIfIdle: nothing,
    sendPull: nothing,
    msSinceLastPull: () => 0,
    setPolicy: ({ maxBatch }) => void (seen.maxBatch = maxBatch),
    settled: ({ sequence }: PinnedMessage) => void seen.dropped.push(sequence),
  } as unknown as PullRequests;
  const client = new PinnedClient({
    clock,
    requests,
    ackWaitMs,
    onPinLost: nothing,
    onUnpinnedDelivery: nothing,
    consumerInfo: () => new Promise((resolve) => infoRequests.push(resolve)),
    deliver: ({ sequence }) => void seen.begun.push(sequence),
    isDeleted: async (sequence) => deleted.includes(sequence),
    onStalled: () => (seen.stalls += 1),
  });
  const take = (sequence: number, { afterMs = 0, pin = 'one', redelivered = false } = {}) => {
    const bytes = Buffer.from(`NATS/1.0\r\nNats-Pin-Id: ${pin}\r\n\r\n`);
    const release = () => seen.released.push(sequence);
    const message = { sequence, redelivered, arrivedAtMs: clock.nowMs() + afterMs, isOpen: true, release };
    client.take(
      message as unknown as PinnedMessage,
      { bytes, headersFrom: 0, dataFrom: bytes.length } as InboundMessage,
    );
  };
  /** Responds to the oldest request for the consumer's state. */
  const respond = (pin: string | undefined, pending = 1, ackFloor = 0) => {
    const info = { num_ack_pending: pending, ack_floor: { stream_seq: ackFloor }, delivered: { stream_seq: 9 } };
    infoRequests.shift()!({ ...info, priority_groups: [{ pinned_client_id: pin }] });
    return settled();
  };
  const respondAsLeader = (leader: string) => {
    infoRequests.shift()?.({ cluster: { leader } });
    return settled();
  };
  client.begin();
  return { clock, client, requests, seen, take, respond, respondAsLeader, unacked, deleted };
}

it('starts nothing that arrived during a stall of the process, until it has checked the consumer again', async () => {
  const { clock, client, seen, take, respond } = setUp();
  take(1);
  await respond('one');
  // No timer has fired meanwhile.
  take(2, { afterMs: ackWaitMs });
  take(3, { afterMs: ackWaitMs });
  expect(seen).toMatchObject({ begun: [1], dropped: [2, 3], stalls: 1 });
  client.begin();
  take(2);
  await respond('one');
  expect(seen.begun).toEqual([1, 2]);
  client.end();
  expect(clock.pendingCount()).toBe(0);
});

it.each(['other', undefined])('releases the held events if the server has pinned %s instead', async (pin) => {
  const { seen, take, respond } = setUp();
  take(1);
  await respond(pin);
  expect(seen).toMatchObject({ begun: [], released: [1], maxBatch: 1 });
});

it('ignores a pending count that it requested under an earlier pin', async () => {
  const { client, seen, take, respond } = setUp();
  take(1);
  client.standBy();
  take(5, { pin: 'two' });
  await respond('two', 1);
  await respond('two', 5);
  expect(seen.begun).toEqual([]);
});

it('holds an event that an old pull request delivers after a reconnect', async () => {
  const { requests, seen, take, respond } = setUp();
  take(1);
  await respond('one');
  requests.isOpen = () => false;
  take(3);
  expect(seen.begun).toEqual([1]);
});

it.each([
  ['starts a redelivery that is still pending', 0, { begun: [1], released: [] }],
  ['releases a redelivery that was acked before the first check', 1, { begun: [], released: [1] }],
])('%s', async (_, ackFloor, expected) => {
  const { seen, take, respond } = setUp();
  take(1, { redelivered: true });
  await respond('one', 1, ackFloor);
  expect(seen).toMatchObject(expected);
});

it('does not take a running event that a restarted server has forgotten for a missing one', async () => {
  const { seen, take, respond, unacked } = setUp();
  unacked.push({ sequence: 10, isOpen: true });
  take(2);
  await respond('one', 2);
  expect(seen.begun).toEqual([]);
});

it.each([
  ['a leader election', ['a']],
  ['each of two elections in a row', ['a', 'b']],
])('lets the pinned member pull first after %s', async (_, leaders) => {
  const { clock, client, seen, respondAsLeader } = setUp();
  client.onLeaderChange();
  for (const leader of leaders) {
    await respondAsLeader(leader);
    await clock.advance(1_999);
    await respondAsLeader(leaders.at(-1)!);
    expect(seen.maxBatch).toBe(0);
    await clock.advance(1);
    await respondAsLeader(leaders.at(-1)!);
  }
  expect(seen.maxBatch).toBe(1);
});

it('starts no timer for an election that is announced while it closes', () => {
  const { clock, client } = setUp();
  client.end();
  client.onLeaderChange();
  expect(clock.pendingCount()).toBe(0);
});

it('keeps a pin that it gets while it looks up the leader', async () => {
  const { clock, client, take, respondAsLeader } = setUp();
  client.onLeaderChange();
  await respondAsLeader('a');
  await clock.advance(2_000);
  take(1);
  await respondAsLeader('a');
  expect(client.isPinned).toBe(true);
});

it('expects no redelivery of an event below the ack floor, although other events are in transit', async () => {
  const { client, take, respond } = setUp();
  take(2);
  await respond('one');
  const checks = [client.mayBeRedelivered(1), client.mayBeRedelivered(1)];
  await respond('one', 5, 0);
  await respond('one', 5, 1);
  expect(await Promise.all(checks)).toEqual([true, false]);
});

it('expects the redelivery of a missing event if another event is acked during the check', async () => {
  const { client, take, respond, unacked } = setUp();
  take(2);
  await respond('one');
  const check = client.mayBeRedelivered(1);
  unacked[0]!.isOpen = false;
  await respond('one', 1);
  expect(await check).toBe(true);
});

it('expects no redelivery of a deleted event, although older events are pending and others in transit', async () => {
  const { client, take, respond, deleted } = setUp();
  take(2);
  await respond('one');
  deleted.push(3);
  const check = client.mayBeRedelivered(3);
  await respond('one', 5);
  expect(await check).toBe(false);
});
