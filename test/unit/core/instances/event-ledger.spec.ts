import { describe, expect, it } from 'vitest';
import type { DriverMessage } from '../../../../lib/core/driver/driver.js';
import { EventLedger } from '../../../../lib/core/instances/event-ledger.js';
import { discoverySubject } from '../../../../lib/core/instances/group-members.js';
import { LedgerExchange } from '../../../../lib/core/instances/ledger-exchange.js';
import { LostEvents } from '../../../../lib/core/reports/lost-events.js';
import { systemClock } from '../../../../lib/core/util/clock.js';
import type { Clock } from '../../../../lib/core/util/clock.js';

/** The members of one queue group, on a discovery subject that delivers at once. */
function createGroup(broker: 'stan' | 'jetstream') {
  const listeners = new Set<(data: Uint8Array, subject: string) => void>();
  /** The type of each message on the shared subject. */
  const shared: string[] = [];
  const broadcast = (data: Uint8Array, subject = discoverySubject) => {
    if (subject === discoverySubject) shared.push(String(data).split('"')[1]!);
    for (const listener of [...listeners]) listener(data, subject);
  };
  const channel = { firstSequence: 1, ackFloor: 0, droppedBeforeMs: Infinity, members: [] as string[] };
  let nowMs = 0;
  const clock: Clock = {
    ...systemClock,
    nowMs: () => (nowMs += 1),
    startTimer: (_ms, callback) => systemClock.startTimer(0, callback),
  };
  const join = (clientId: string, runId = clientId) => {
    const lost: [number, number, number][] = [];
    const held = new Set<number>();
    const deferred = new Set<number>();
    const subscriptions = new Map<string, (data: Uint8Array) => void>();
    const listener = (data: Uint8Array, subject: string) => subscriptions.get(subject)?.(data);
    listeners.add(listener);
    const openDiscovery = (subject: string, onMessage: (data: Uint8Array) => void) => {
      subscriptions.set(subject, onMessage);
      return broadcast;
    };
    const exchange = new LedgerExchange(
      { runId, clientId, cluster: '' },
      { openDiscovery, maxDataBytes: () => 1e6 },
      clock,
    );
    exchange.shareDriver().openDiscovery(discoverySubject, () => undefined);
    const ledger = new EventLedger(
      { subject: 'order', queueGroup: 'orders', durableName: 'orders' },
      {
        clock,
        clientId,
        exchange,
        losses: new LostEvents(({ from, to, count }) => lost.push([from, to, count])),
        ackWaitMs: 30_000,
        isStan: broker === 'stan',
        tracksAcks: true,
        readRetention: async () => ({ ...channel, members: broker === 'stan' ? [...channel.members] : undefined }),
        holds: (sequence) => held.has(sequence),
        isDeferred: (sequence) => deferred.has(sequence),
        isPaused: () => false,
      },
    );
    exchange.join(ledger, { announce: broker === 'stan' });
    channel.members.push(clientId);
    const receive = (sequence: number, fields: Partial<DriverMessage> = {}) =>
      ledger.arrived({
        sequence,
        timestampNs: sequence,
        redelivered: false,
        ack: () => true,
        ...fields,
      } as DriverMessage);
    const handle = (sequences: number[], fields: Partial<DriverMessage> = {}) => {
      for (const sequence of sequences) {
        receive(sequence, fields);
        ledger.acked(sequence);
      }
    };
    /** Its next message arrives only after the first wait for replies. */
    const lag = () => {
      const slow = (data: Uint8Array, subject: string) => {
        listeners.delete(slow);
        const deliver = () => {
          listeners.add(listener);
          listener(data, subject);
        };
        systemClock.startTimer(0, () => systemClock.startTimer(0, deliver));
      };
      listeners.delete(listener);
      listeners.add(slow);
    };
    const crash = () => listeners.delete(listener);
    const stop = () => {
      exchange.leave();
      crash();
      channel.members = channel.members.filter((member) => member !== clientId);
    };
    return { ledger, lost, held, deferred, receive, handle, lag, crash, stop, check: () => ledger.check() };
  };
  return { channel, join, broadcast, shared, advance: (ms: number) => (nowMs += ms) };
}

const redelivered = { redelivered: true };

describe.each(['stan', 'jetstream'] as const)('an unacked event that %s has dropped', (broker) => {
  function setUp() {
    const group = createGroup(broker);
    const [one, other] = [group.join('one'), group.join('other')];
    one.receive(1);
    group.channel.firstSequence = 2;
    return { group, one, other };
  }

  it('is reported once by every member', async () => {
    const { one, other } = setUp();
    await one.check();
    await one.check();
    expect([one.lost, other.lost]).toEqual([[[1, 1, 1]], [[1, 1, 1]]]);
  });

  it('is reported although a member replies late', async () => {
    const { one, other } = setUp();
    other.lag();
    await one.check();
    expect(one.lost).toEqual([[1, 1, 1]]);
  });

  it('is reported only when its handler has ended', async () => {
    const { one } = setUp();
    one.held.add(1);
    await one.check();
    expect(one.lost).toEqual([]);
    one.held.clear();
    await one.check();
    expect(one.lost).toEqual([[1, 1, 1]]);
  });

  // JetStream lists no members, so there only the ack floor shows the ack of a crashed one.
  it.each(['runs', 'has stopped', ...(broker === 'stan' ? ['has crashed'] : [])])(
    'is not lost if a member that %s has acked it',
    async (state) => {
      const { one, other } = setUp();
      other.handle([1], redelivered);
      if (state === 'has stopped') other.stop();
      if (state === 'has crashed') other.crash();
      await one.check();
      await one.check();
      expect(one.lost).toEqual([]);
    },
  );

  it('is not lost while another member holds it', async () => {
    const { one, other } = setUp();
    other.receive(1, redelivered);
    other.held.add(1);
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is reported by another member if its own has stopped', async () => {
    const { one, other } = setUp();
    one.stop();
    await other.check();
    expect(other.lost).toEqual([[1, 1, 1]]);
  });

  it('is not lost if its member stops after another one has acked it and stopped', async () => {
    const { group, one, other } = setUp();
    const last = group.join('last');
    other.handle([1], redelivered);
    // As when both stop at the same moment, `one` leaves before it has received the other's acks.
    one.crash();
    other.stop();
    one.stop();
    await last.check();
    expect(last.lost).toEqual([]);
  });

  it('is reported only if it was not due when the query gets no reply and no echo', async () => {
    const { group, one } = setUp();
    one.crash();
    one.receive(2);
    one.deferred.add(2);
    group.channel.firstSequence = 3;
    await one.check();
    expect(one.lost).toEqual([[2, 2, 1]]);
  });

  it('causes no message while it is stored, and then one query and one report on the shared subject', async () => {
    const { group, one, other } = setUp();
    group.join('third').handle([2]);
    group.channel.firstSequence = 1;
    one.stop();
    group.shared.length = 0;
    await other.check();
    expect(group.shared).toEqual([]);
    group.channel.firstSequence = 2;
    await other.check();
    await other.check();
    expect(group.shared).toEqual(['ledgerQuery', 'ledgerPart']);
  });

  it('is not lost if it was purged after its member had stopped', async () => {
    const { group, one, other } = setUp();
    one.stop();
    group.channel.droppedBeforeMs = 0;
    await other.check();
    expect(other.lost).toEqual([]);
  });

  it('is not lost if the ack floor passed it while it was stored', async () => {
    const { group, one } = setUp();
    Object.assign(group.channel, { firstSequence: 1, ackFloor: 1 });
    await one.check();
    group.channel.firstSequence = 2;
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is not lost if the limits cannot have dropped it', async () => {
    const { group, one } = setUp();
    group.channel.droppedBeforeMs = 0;
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is not lost after its own TTL', async () => {
    const { one } = setUp();
    one.receive(1, { redelivered: true, expiresAtMs: 0 });
    await one.check();
    expect(one.lost).toEqual([]);
  });
});

it('leaves an event to the other members if STAN has not redelivered it within two ack waits', async () => {
  const group = createGroup('stan');
  const one = group.join('one');
  one.receive(1);
  await one.check();
  group.advance(60_000);
  await one.check();
  group.channel.firstSequence = 2;
  await one.check();
  expect(one.lost).toEqual([]);
});

describe('a gap between sequences on STAN', () => {
  function setUp(firstSequence: number) {
    const group = createGroup('stan');
    const one = group.join('one');
    one.handle([1, 10]);
    group.channel.firstSequence = firstSequence;
    return { group, one };
  }

  it('is lost except for the events of other members', async () => {
    const { group, one } = setUp(10);
    group.join('other').handle([2, 5]);
    await one.check();
    expect(one.lost).toEqual([[3, 9, 6]]);
  });

  it('is lost although a member joins after the query', async () => {
    const { group, one } = setUp(10);
    systemClock.startTimer(0, () => group.join('new'));
    await one.check();
    expect(one.lost).toEqual([[2, 9, 8]]);
  });

  it('is lost if it precedes the first delivery', async () => {
    const group = createGroup('stan');
    const one = group.join('one');
    Object.assign(group.channel, { lastSent: 3 });
    await one.ledger.readStartPosition();
    one.handle([10]);
    Object.assign(group.channel, { lastSent: 10, firstSequence: 10 });
    await one.check();
    expect(one.lost).toEqual([[4, 9, 6]]);
  });

  it('is not lost if its events were still stored at the next check', async () => {
    const { group, one } = setUp(2);
    await one.check();
    one.handle([12]);
    group.channel.firstSequence = 11;
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is not lost if the server lists a member that does not reply', async () => {
    const { group, one } = setUp(10);
    group.channel.members.push('another-client');
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it.each([
    ['is not replaced', undefined],
    ['is replaced', 'new'],
    ['is replaced under its client id', 'earlier'],
  ])('is not lost if it went to an earlier member that was killed and %s', async (_title, clientId) => {
    const group = createGroup('stan');
    const [earlier, one] = [group.join('earlier'), group.join('one')];
    one.handle([1]);
    await one.ledger.readStartPosition();
    earlier.handle([2]);
    earlier.crash();
    Object.assign(group.channel, { members: ['one'], firstSequence: 3 });
    if (clientId !== undefined) group.join(clientId, 'new-run');
    one.handle([3]);
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is not lost if it was still stored when the server had sent it to another member', async () => {
    const group = createGroup('stan');
    const one = group.join('one');
    one.handle([1, 3]);
    Object.assign(group.channel, { lastSent: 4 });
    await one.check();
    one.handle([5]);
    Object.assign(group.channel, { lastSent: 5, firstSequence: 5 });
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is not lost if it follows the redelivery of an earlier instance', async () => {
    const group = createGroup('stan');
    const one = group.join('one');
    one.handle([1], redelivered);
    one.handle([10]);
    group.channel.firstSequence = 10;
    await one.check();
    expect(one.lost).toEqual([]);
  });

  it('is reported again after the sequences have started over', async () => {
    const { one } = setUp(10);
    await one.check();
    one.handle([1, 10], { timestampNs: 99 });
    await one.check();
    expect(one.lost).toEqual([
      [2, 9, 8],
      [2, 9, 8],
    ]);
  });

  it('is still reported after malformed messages on the discovery subject', async () => {
    const { group, one } = setUp(10);
    const part = { runId: 'x', clientId: 'x', key: '["order","orders","orders"]', service: 'orders' };
    for (const message of [null, { ledgerQuery: 1 }, { ledgerPart: { ...part, received: [1, 'a'], left: [1, 1e15] } }])
      group.broadcast(Buffer.from(JSON.stringify(message && { ...message, cluster: '' })));
    await one.check();
    expect(one.lost).toEqual([[2, 9, 8]]);
  });
});
