import { describe, expect, it } from 'vitest';

import type { DriverMessage, DriverSubscriptionRequest } from '../../../../lib/core/driver/driver.js';
import {
  CloseTimeoutError,
  NotConnectedError,
  SessionLostError,
  StanClosedError,
  SubscribeFailedError,
  SubscribeTimeoutError,
} from '../../../../lib/core/errors/connection.js';
import { StanSubscription } from '../../../../lib/drivers/stan/stan-subscription.js';
import { eventually, nextTurn } from '../../../support/wait.js';
import { plainRequest, SessionHarness } from './scripted-client.js';
import type { ScriptedSubscription } from './scripted-client.js';

/** One subscription over scripted sessions. */
class Harness {
  readonly messages: DriverMessage[] = [];
  readonly closed: unknown[] = [];
  /** The "server may have changed" flags passed to its owner in later sessions. */
  readonly serverChanges: boolean[] = [];
  readonly subscription: StanSubscription;

  private constructor(
    readonly first: SessionHarness,
    more: Partial<DriverSubscriptionRequest>,
  ) {
    this.subscription = new StanSubscription(
      {
        ...plainRequest,
        startAt: 'new',
        resumeAt: (serverChanged) => {
          this.serverChanges.push(serverChanged);
          return { sequence: 7 };
        },
        ...more,
      },
      (message) => this.messages.push(message),
      first.options,
      (...closed) => this.closed.push(closed),
    );
  }

  static async connected(more: Partial<DriverSubscriptionRequest> = {}): Promise<Harness> {
    return new Harness(await SessionHarness.opened(), more);
  }

  /** Subscribes in a session, and confirms the request. */
  async attached(harness: SessionHarness = this.first): Promise<ScriptedSubscription> {
    const attaching = this.subscription.attach(harness.session);
    await nextTurn();
    const native = harness.client.subscriptions.at(-1)!;
    native.emit('ready');
    await attaching;
    return native;
  }

  get payloads(): string[] {
    return this.messages.map(({ data }) => data.toString());
  }
}

async function createAttachedHarness(more: Partial<DriverSubscriptionRequest> = {}) {
  const harness = await Harness.connected(more);
  return { harness, session: harness.first, native: await harness.attached() };
}

/** A `MsgProto` with sequence and data. */
const event = (sequence: number, data: string): Buffer =>
  Buffer.concat([Buffer.from([0x08, sequence, 0x22, data.length]), Buffer.from(data)]);

const captureFailure = async (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'it succeeded',
    (error: unknown) => error,
  );

describe('an incoming message', () => {
  it("reaches the subscription's owner, and is acked when the owner acks it", async () => {
    const { harness, session, native } = await createAttachedHarness();
    session.nats.receive(native.inboxSub, event(1, 'a'));
    await nextTurn();
    expect(harness.payloads).toEqual(['a']);
    expect(session.nats.written).toEqual([]);
    expect(harness.messages[0]!.ack()).toBe(true);
    await nextTurn();
    expect(session.nats.written.join('')).toMatch(/^PUB _STAN\.acks \d+\r\n/);
  });

  it('is acked on arrival, after the owner has seen it, in auto-ack mode', async () => {
    const { harness, session, native } = await createAttachedHarness({ manualAck: false });
    session.nats.receive(native.inboxSub, event(1, 'a'));
    await nextTurn();
    expect(harness.payloads).toEqual(['a']);
    expect(session.nats.written).toHaveLength(1);
  });

  it('is reported if it cannot be decoded, and the next one is delivered', async () => {
    const { harness, session, native } = await createAttachedHarness();
    session.nats.receive(native.inboxSub, Buffer.from([0xff, 0xff]));
    session.nats.receive(native.inboxSub, event(2, 'b'));
    expect(session.reportedTypes).toEqual(['warning']);
    expect(session.reported[0]!.error).toMatchObject({
      code: 'STAN_MALFORMED_MESSAGE',
      cause: expect.any(Error) as Error,
    });
    expect(session.reported[0]!.error?.message).toContain('"orders"');
    expect(harness.payloads).toEqual(['b']);
  });

  it('is dropped without an ack once the subscription is closed or its session has ended', async () => {
    for (const end of ['close', 'lost'] as const) {
      const { harness, session, native } = await createAttachedHarness();
      session.nats.receive(native.inboxSub, event(1, 'a'));
      if (end === 'close') void harness.subscription.close();
      else session.session.fail(new SessionLostError('orders', 'test'));
      native.onParsed(event(2, 'b').toString('latin1'));
      session.nats.receive(native.inboxSub, event(3, 'c'));
      expect(harness.payloads).toEqual(['a']);
      expect(harness.messages[0]!.ack()).toBe(false);
      await nextTurn();
      expect(session.nats.written).toEqual([]);
    }
  });

  it('is not acked on a closed connection', async () => {
    const { harness, session, native } = await createAttachedHarness();
    session.nats.receive(native.inboxSub, event(1, 'a'));
    session.nats.closed = true;
    expect(harness.messages[0]!.ack()).toBe(false);
  });

  it("is acked after the subscription's confirmation if it arrived before it", async () => {
    const harness = await Harness.connected();
    const session = harness.first;
    const attaching = harness.subscription.attach(session.session);
    const native = session.client.subscriptions.at(-1)!;
    const { ackInbox } = native;
    native.ackInbox = undefined;
    for (const sequence of [1, 2]) session.nats.receive(native.inboxSub, event(sequence, 'a'));
    expect(harness.messages.map((message) => message.ack())).toEqual([true, true]);
    await nextTurn();
    expect(session.nats.written).toEqual([]);
    native.ackInbox = ackInbox;
    native.emit('ready');
    await attaching;
    await nextTurn();
    expect(session.nats.written.join('').match(/PUB _STAN\.acks /g)).toHaveLength(2);
  });

  it('is not acked if the server has provided no ack inbox', async () => {
    const { harness, session, native } = await createAttachedHarness();
    native.ackInbox = undefined;
    session.nats.receive(native.inboxSub, event(1, 'a'));
    expect(harness.messages[0]!.ack()).toBe(false);
  });
});

describe('a subscribe request', () => {
  it('is shared by all callers in a session', async () => {
    const harness = await Harness.connected();
    const { session, client } = harness.first;
    const first = harness.subscription.attach(session);
    expect(harness.subscription.attach(session)).toBe(first);
    expect(harness.subscription.isAttachedTo(session)).toBe(false);
    client.subscriptions[0]!.emit('ready');
    await first;
    expect(harness.subscription.isAttachedTo(session)).toBe(true);
    await harness.subscription.attach(session);
    expect(client.subscriptions).toHaveLength(1);
  });

  it('is sent again after a rejection', async () => {
    const harness = await Harness.connected();
    const { session, client } = harness.first;
    const refused = captureFailure(harness.subscription.attach(session));
    client.subscriptions[0]!.emit('error', 'stan: invalid subject');
    expect(await refused).toBeInstanceOf(SubscribeFailedError);
    expect(await refused).toMatchObject({ retryable: false, subject: 'orders' });
    expect(((await refused) as Error).message).toContain('stan: invalid subject');
    await harness.attached();
    expect(client.subscriptions).toHaveLength(2);
    expect(session.isReady()).toBe(true);
  });

  it.each([
    ['stan: duplicate durable registration', SubscribeFailedError, { retryable: true }, []],
    ['stan: unknown clientID', SessionLostError, {}, ['forgotten']],
  ] as const)('that fails with "%s" keeps that as its cause', async (text, type, more, reported) => {
    const harness = await Harness.connected();
    const cause = new Error(text);
    const failed = captureFailure(harness.subscription.attach(harness.first.session));
    harness.first.client.subscriptions[0]!.emit('error', cause);
    expect(await failed).toBeInstanceOf(type);
    expect(await failed).toMatchObject({ cause, ...more });
    expect(((await failed) as Error).message).toContain(text);
    expect(harness.first.reportedTypes).toEqual(reported);
    if (reported.length > 0)
      expect(harness.first.reported[0]!.error?.message).toContain('the server no longer knows this client');
  });

  it('without a reply ends the session, and reports how long it waited', async () => {
    const harness = await Harness.connected();
    const cause = new Error('timeout');
    const failed = captureFailure(harness.subscription.attach(harness.first.session));
    harness.first.client.subscriptions[0]!.emit('timeout', cause);
    expect(await failed).toBeInstanceOf(SubscribeTimeoutError);
    expect(await failed).toMatchObject({ cause });
    expect(((await failed) as Error).message).toContain('300 ms');
    expect(harness.first.reported).toEqual([{ what: 'lost', error: await failed }]);
  });

  it('fails when its session ends: as closed if the driver was closed, and with the reason otherwise', async () => {
    const [closed, lost] = [await Harness.connected(), await Harness.connected()];
    const failures = [closed, lost].map((harness) =>
      captureFailure(harness.subscription.attach(harness.first.session)),
    );
    void closed.first.session.close();
    closed.first.client.emit('close');
    const reason = new SessionLostError('orders', 'test');
    lost.first.session.fail(reason);
    expect(await failures[0]).toBeInstanceOf(StanClosedError);
    expect(((await failures[0]) as Error).message).toContain('subscribe');
    expect(await failures[1]).toBe(reason);
  });

  it('is not sent without a ready session', async () => {
    const harness = await Harness.connected();
    harness.first.client.emit('disconnect');
    const failed = await captureFailure(harness.subscription.attach(harness.first.session));
    expect(failed).toBeInstanceOf(NotConnectedError);
    expect((failed as Error).message).toContain('subscribe');
  });

  it.each(['timeout', 'error'])('that was confirmed is not affected by a late %s', async (late) => {
    const { harness, session, native } = await createAttachedHarness();
    native.emit(late, new Error('stan: unknown clientID'));
    expect(harness.subscription.isAttachedTo(session.session)).toBe(true);
    expect(session.reported).toEqual([]);
  });
});

describe('a subscription in a later session', () => {
  it('asks its owner where to resume, and passes whether the server has changed since its last confirmation', async () => {
    const { harness } = await createAttachedHarness();
    const [between, third] = [await SessionHarness.opened(), await SessionHarness.opened({ possibleRestartCount: 1 })];
    expect(harness.serverChanges).toEqual([]);
    // Never confirmed in this session, so the comparison is still with the first one.
    captureFailure(harness.subscription.attach(between.session)).catch(() => undefined);
    const native = await harness.attached(third);
    expect(harness.serverChanges).toEqual([false, true]);
    expect(native.options['StartAtSequence']).toBe(7);
    await harness.attached(await SessionHarness.opened({ possibleRestartCount: 1 }));
    expect(harness.serverChanges).toEqual([false, true, false]);
  });

  it('belongs only to that session', async () => {
    const { harness, session } = await createAttachedHarness();
    const next = await SessionHarness.opened();
    await harness.attached(next);
    expect(harness.subscription.isAttachedTo(session.session)).toBe(false);
    expect(harness.subscription.isAttachedTo(next.session)).toBe(true);
    next.session.fail(new SessionLostError('orders', 'test'));
    expect(harness.subscription.isAttachedTo(next.session)).toBe(false);
  });
});

describe('a queue group without a durable, after a possible server restart', () => {
  async function startProbing(sequences = [5]) {
    const { harness, session, native } = await createAttachedHarness({ queueGroup: 'mail' });
    for (const sequence of sequences) session.nats.receive(native.inboxSub, event(sequence, 'a'));
    const next = await SessionHarness.opened({ possibleRestartCount: 1 });
    const attaching = captureFailure(harness.subscription.attach(next.session));
    return { harness, next, attaching, probe: next.client.subscriptions[0]! };
  }

  it.each([
    ['resumes if its last event is still stored', event(5, 'a'), false],
    ['starts over if that sequence has another timestamp', Buffer.from([...event(5, 'a'), 0x28, 1]), true],
    ['starts over if a lower sequence arrives', event(1, 'a'), true],
    ['starts over if only later events are left', event(6, 'a'), true],
    ['starts over if no event arrives', undefined, true],
  ])('%s', async (_, stored, isAnother) => {
    const { harness, next, probe } = await startProbing();
    expect([probe.queueGroup, probe.options['StartAtSequence']]).toEqual([undefined, 5]);
    probe.emit('ready');
    await nextTurn();
    if (stored === undefined) await next.clock.advance(300);
    else next.nats.receive(probe.inboxSub, stored);
    await eventually(() => expect(probe.closeCount).toBe(1));
    probe.emit('closed');
    await nextTurn();
    expect(harness.serverChanges).toEqual([isAnother]);
  });

  async function rejoin(unacked = [5]) {
    const { harness, next, attaching, probe } = await startProbing(unacked);
    next.nats.receive(probe.inboxSub, event(5, 'a'));
    probe.emit('ready');
    await nextTurn();
    probe.emit('closed');
    await nextTurn();
    next.client.subscriptions[1]!.emit('ready');
    await nextTurn();
    const [, member, reader] = next.client.subscriptions;
    expect([reader?.queueGroup, reader?.options['StartAtSequence']]).toEqual([undefined, Math.min(...unacked)]);
    reader!.emit('ready');
    await attaching;
    return { harness, nats: next.nats, member: member!, reader: reader! };
  }

  it('rereads only its unacked event, in case another member has resumed the group past it', async () => {
    const { harness, nats, reader } = await rejoin();
    nats.receive(reader.inboxSub, event(5, 'a'));
    nats.receive(reader.inboxSub, event(6, 'b'));
    await nextTurn();
    expect([harness.payloads, reader.closeCount]).toEqual([['a', 'a'], 0]);
    expect(harness.messages[1]!.ack()).toBe(true);
    await eventually(() => expect(reader.closeCount).toBe(1));
  });

  it('rereads each of several unacked events, from the lowest sequence, until all are acked', async () => {
    const { harness, nats, reader } = await rejoin([3, 1, 5]);
    for (const sequence of [1, 2, 3, 4, 5, 6]) nats.receive(reader.inboxSub, event(sequence, 'a'));
    const reread = harness.messages.slice(3);
    expect(reread.map(({ sequence }) => sequence)).toEqual([1, 3, 5]);
    for (const message of reread.toReversed()) {
      await nextTurn();
      expect(reader.closeCount).toBe(0);
      message.ack();
    }
    await eventually(() => expect(reader.closeCount).toBe(1));
  });

  it.each([
    ['the group delivers the event', 'member', 5],
    ['the limits have dropped the event', 'reader', 6],
  ] as const)('stops rereading when %s', async (_, source, sequence) => {
    const rejoined = await rejoin();
    rejoined.nats.receive(rejoined[source].inboxSub, event(sequence, 'a'));
    await eventually(() => expect(rejoined.reader.closeCount).toBe(1));
  });

  it('keeps its position for the next attempt if the server does not reply', async () => {
    const { harness, attaching, probe } = await startProbing();
    probe.emit('timeout', new Error('timeout'));
    expect(await attaching).toBeInstanceOf(SubscribeFailedError);
    expect(harness.serverChanges).toEqual([]);
  });
});

describe('the flush of a durable', () => {
  it.each([
    ['is confirmed, the durable is left open', 'ready', undefined, false],
    ['times out, the session continues and the durable is reopened', 'timeout', new Error('timeout'), true],
  ])('if it %s after a restart', async (_, reply, error, isReopened) => {
    const { subscription, first } = await Harness.connected({ durableName: 'd' });
    const attaching = subscription.attach(first.session);
    first.client.subscriptions[0]!.emit('ready');
    await nextTurn();
    const [native, probe] = first.client.subscriptions;
    probe!.emit(reply, error);
    await nextTurn();
    probe!.emit('closed');
    await attaching;
    expect([probe!.closeCount, first.reported]).toEqual([1, []]);
    const detaching = subscription.detachIfUnflushed(first.session);
    await nextTurn();
    native!.emit('closed');
    expect(await detaching).toBe(isReopened);
  });
});

describe('closing a subscription', () => {
  it('sends one request, and finishes with the reply', async () => {
    const { harness, session, native } = await createAttachedHarness();
    expect(harness.subscription.isClosed()).toBe(false);
    const closing = harness.subscription.close();
    expect(harness.subscription.close()).toBe(closing);
    expect(harness.subscription.isClosed()).toBe(true);
    await nextTurn();
    expect([native.closeCount, harness.closed]).toEqual([1, []]);
    native.emit('closed');
    await closing;
    expect(harness.closed).toEqual([[harness.subscription, undefined]]);
    // Only the ping timer is left.
    expect(session.clock.pendingCount()).toBe(1);
    expect(harness.subscription.isAttachedTo(session.session)).toBe(false);
  });

  it.each(['timeout', 'error'])('reports the failure if the reply is a %s', async (reply) => {
    const { harness, session, native } = await createAttachedHarness();
    const cause = new Error('test');
    const closing = harness.subscription.close();
    await nextTurn();
    native.emit(reply, cause);
    await closing;
    const problem = (harness.closed[0] as unknown[])[1] as Error;
    expect(problem).toBeInstanceOf(CloseTimeoutError);
    expect(problem.cause).toBe(cause);
    expect(problem.message).toContain('the subscription to "orders"');
    expect(session.clock.pendingCount()).toBe(1);
    expect(session.reported).toEqual([]);
  });

  it('times out if there is no reply', async () => {
    const { harness, session } = await createAttachedHarness();
    void harness.subscription.close();
    await session.clock.advance(399);
    expect(harness.closed).toEqual([]);
    await session.clock.advance(1);
    expect((harness.closed[0] as unknown[])[1]).toBeInstanceOf(CloseTimeoutError);
  });

  it('waits for a pending confirmation before it sends the request', async () => {
    const harness = await Harness.connected();
    const attaching = harness.subscription.attach(harness.first.session);
    const closing = harness.subscription.close();
    await nextTurn();
    const [native] = harness.first.client.subscriptions;
    expect([native!.closeCount, harness.closed]).toEqual([0, []]);
    native!.emit('ready');
    await attaching;
    await nextTurn();
    expect(native!.closeCount).toBe(1);
    native!.emit('closed');
    await closing;
  });

  it('sends nothing if the pending subscribe request is rejected', async () => {
    const harness = await Harness.connected();
    const refused = captureFailure(harness.subscription.attach(harness.first.session));
    const closing = harness.subscription.close();
    const [native] = harness.first.client.subscriptions;
    native!.emit('error', new Error('stan: invalid subject'));
    await closing;
    expect(await refused).toBeInstanceOf(SubscribeFailedError);
    expect([native!.closeCount, harness.closed]).toEqual([0, [[harness.subscription, undefined]]]);
  });

  it('sends nothing if it was never subscribed, or its session has ended or has no transport', async () => {
    const never = await Harness.connected();
    const [over, apart] = [await createAttachedHarness(), await createAttachedHarness()];
    over.session.session.fail(new SessionLostError('orders', 'test'));
    apart.session.client.emit('disconnect');
    for (const { subscription } of [never, over.harness, apart.harness]) await subscription.close();
    expect([over.native.closeCount, apart.native.closeCount]).toEqual([0, 0]);
    for (const { closed } of [never, over.harness, apart.harness]) expect(closed).toMatchObject([[{}, undefined]]);
  });

  it('with its session sends requests only for confirmed subscriptions', async () => {
    const open = await Harness.connected();
    void captureFailure(open.subscription.attach(open.first.session));
    const confirmed = await createAttachedHarness();
    await open.subscription.closeWithSession();
    void confirmed.harness.subscription.closeWithSession();
    await nextTurn();
    expect(open.first.client.subscriptions[0]!.closeCount).toBe(0);
    expect(confirmed.native.closeCount).toBe(1);
    await (await Harness.connected()).subscription.closeWithSession();
  });
});
