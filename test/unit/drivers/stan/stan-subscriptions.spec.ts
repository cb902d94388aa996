import { describe, expect, it } from 'vitest';
import { subscribeConcurrency } from '../../../../lib/core/util/in-parallel.js';

import type { DriverEvent, DriverSubscription, DriverSubscriptionRequest } from '../../../../lib/core/driver/driver.js';
import {
  CloseTimeoutError,
  NotConnectedError,
  SessionLostError,
  StanClosedError,
  SubscribeFailedError,
  SubscribeTimeoutError,
} from '../../../../lib/core/errors/connection.js';
import type { StanSession } from '../../../../lib/drivers/stan/stan-session.js';
import { StanSubscriptions } from '../../../../lib/drivers/stan/stan-subscriptions.js';
import { Reconnector } from '../../../../lib/drivers/shared/reconnector.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { nextTurn } from '../../../support/wait.js';
import { plainRequest, SessionHarness } from './scripted-client.js';
import type { ScriptedSubscription } from './scripted-client.js';

const held = new Error('stan: duplicate durable registration');

/** The subscriptions of a driver whose sessions and retry delays the test controls. */
class Harness {
  readonly clock = new FakeClock();
  readonly events: DriverEvent[] = [];
  readonly pauses: { readonly ms: number; readonly action: string; readonly end: () => void }[] = [];
  readonly subscriptions: StanSubscriptions;
  readonly reconnector: Reconnector;
  private current: SessionHarness | undefined;

  private constructor(private readonly possible: SessionHarness) {
    const { pauses, clock } = this;
    class TestReconnector extends Reconnector {
      protected override pause(ms: number, action: string): Promise<void> {
        return new Promise((resolve) => pauses.push({ ms, action, end: () => resolve() }));
      }
    }
    // A session without a transport is still returned, and its requests fail.
    const host = { isUp: () => this.current !== undefined, onGivenUp: () => undefined };
    this.reconnector = new TestReconnector(possible.options.reconnect, host, { random: () => 0, clock });
    this.subscriptions = new StanSubscriptions(possible.options, this.reconnector, () => this.current?.session);
  }

  static async connected(): Promise<Harness> {
    const harness = new Harness(new SessionHarness());
    await harness.newSession();
    await harness.reconnector.connect(() => Promise.resolve());
    harness.reconnector.on((event) => event.type !== 'status' && harness.events.push(event));
    return harness;
  }

  /** Ends the current session, and opens the next one. */
  async newSession(): Promise<SessionHarness> {
    this.loseSession();
    const next = await SessionHarness.opened({ clock: this.clock });
    this.current = next;
    this.reconnector.markUp();
    return next;
  }

  loseSession(): void {
    this.current?.session.fail(new SessionLostError('orders', 'test'));
    this.current = undefined;
  }

  /** The subscribe requests of the current session. */
  get requested(): ScriptedSubscription[] {
    return this.current?.client.subscriptions ?? [];
  }

  get session(): StanSession {
    if (this.current === undefined) throw new Error('there is no session');
    return this.current.session;
  }

  /** Begins to subscribe. */
  add(more: Partial<DriverSubscriptionRequest> = {}): Promise<DriverSubscription> {
    const adding = this.subscriptions.add({ ...plain, ...more }, () => undefined);
    adding.catch(() => undefined);
    return adding;
  }

  /** Subscribes, and the server confirms. */
  async added(subject: string): Promise<DriverSubscription> {
    const adding = this.add({ subject });
    await nextTurn();
    this.requested.at(-1)?.emit('ready');
    return adding;
  }

  get failedAttempts(): [attempt: number, retryInMs: number][] {
    return this.events.flatMap((event) =>
      event.type === 'subscribeAttemptFailed' ? [[event.attempt, event.retryInMs] as [number, number]] : [],
    );
  }

  get firstConnectTimeoutMs(): number {
    return this.possible.options.reconnect.firstConnectTimeoutMs;
  }
}

const plain: DriverSubscriptionRequest = { ...plainRequest, resumeAt: () => 'new' };

const getSubjects = (requested: readonly ScriptedSubscription[]): string[] => requested.map(({ subject }) => subject);
const captureOutcome = async (promise: Promise<unknown>): Promise<unknown> => {
  let outcome: unknown = 'open';
  void promise.then(
    () => (outcome = 'done'),
    (error: unknown) => (outcome = error),
  );
  await nextTurn();
  return outcome;
};

describe('a new subscription', () => {
  it('is ready once the server confirms it', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    expect(await captureOutcome(adding)).toBe('open');
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(false);
    harness.requested[0]!.emit('ready');
    expect(await captureOutcome(adding)).toBe('done');
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
  });

  it('fails without a retry if the server rejects it', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    await nextTurn();
    harness.requested[0]!.emit('error', new Error('stan: invalid subject'));
    expect(await captureOutcome(adding)).toBeInstanceOf(SubscribeFailedError);
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
    const next = await harness.newSession();
    await harness.subscriptions.attachAll(next.session);
    expect(harness.requested).toEqual([]);
    expect(harness.events).toEqual([]);
  });

  it('whose durable is in use is retried with growing delays until it is free', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    for (const attempt of [1, 2, 3]) {
      await nextTurn();
      harness.requested[attempt - 1]!.emit('error', held);
      await nextTurn();
      expect(harness.requested).toHaveLength(attempt);
      harness.pauses[attempt - 1]!.end();
    }
    await nextTurn();
    harness.requested[3]!.emit('ready');
    expect(await captureOutcome(adding)).toBe('done');
    const [first, second, third] = harness.failedAttempts;
    expect([first, second, third]).toEqual([
      [1, first![1]],
      [2, first![1] * 2],
      [3, first![1] * 4],
    ]);
    expect(harness.pauses.map(({ ms, action }) => [ms, action])).toEqual([
      [first![1], 'subscribe'],
      [second![1], 'subscribe'],
      [third![1], 'subscribe'],
    ]);
  });

  it('whose durable stays in use fails after firstConnectTimeoutMs, not before', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    await nextTurn();
    harness.clock.block(harness.firstConnectTimeoutMs - 1);
    harness.requested[0]!.emit('error', held);
    await nextTurn();
    expect(harness.pauses[0]!.ms).toBe(1);
    await harness.clock.advance(1);
    harness.pauses[0]!.end();
    await nextTurn();
    harness.requested[1]!.emit('error', held);
    expect(await captureOutcome(adding)).toMatchObject({ retryable: true, subject: 'orders' });
    expect(harness.failedAttempts).toHaveLength(1);
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
  });

  it('fails and is removed if the driver has given up', async () => {
    const harness = await Harness.connected();
    const { session } = harness;
    harness.loseSession();
    await harness.reconnector.close(() => Promise.resolve());
    expect(await captureOutcome(harness.add())).toBeInstanceOf(StanClosedError);
    expect(harness.subscriptions.areAttachedTo(session)).toBe(true);
  });

  it('waits for the next session, and is created only there', async () => {
    const harness = await Harness.connected();
    harness.loseSession();
    const adding = harness.add();
    expect(await captureOutcome(adding)).toBe('open');
    await harness.newSession();
    await nextTurn();
    harness.requested[0]!.emit('ready');
    expect(await captureOutcome(adding)).toBe('done');
    expect(harness.requested).toHaveLength(1);
  });

  it('is requested once in the next session if its session is lost mid-request', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    await nextTurn();
    harness.loseSession();
    await nextTurn();
    expect(harness.events).toMatchObject([
      { type: 'subscribeAttemptFailed', subject: 'orders', attempt: 1, error: { code: 'STAN_SESSION_LOST' } },
    ]);
    const next = await harness.newSession();
    const attaching = harness.subscriptions.attachAll(next.session);
    await nextTurn();
    harness.requested[0]!.emit('ready');
    await attaching;
    harness.pauses[0]!.end();
    expect(await captureOutcome(adding)).toBe('done');
    expect(harness.requested).toHaveLength(1);
  });

  it('is not resubscribed after the driver closes', async () => {
    const harness = await Harness.connected();
    const adding = harness.add();
    await nextTurn();
    harness.requested[0]!.emit('error', held);
    await nextTurn();
    const closing = harness.subscriptions.closeAll();
    harness.pauses[0]!.end();
    expect(await captureOutcome(adding)).toBe('done');
    await closing;
    expect(harness.requested).toHaveLength(1);
  });

  it("removes a rejected subscription from the vendor's client", async () => {
    const harness = await Harness.connected();
    const { client, nats } = await harness.newSession();
    void harness.add();
    await nextTurn();
    harness.requested[0]!.emit('error', held);
    expect([client.subMap, nats.unsubscribed]).toEqual([{}, [harness.requested[0]!.inboxSub]]);
  });

  it('sends the close request after the reconnect if the transport was down', async () => {
    const harness = await Harness.connected();
    const { client, nats } = await harness.newSession();
    const subscription = await harness.added('orders');
    client.emit('disconnect');
    await subscription.close();
    expect(harness.requested[0]!.closeCount).toBe(0);
    client.emit('reconnect');
    nats.reply('');
    expect(harness.requested[0]!.closeCount).toBe(1);
  });

  it('ends the session if the server does not reply', async () => {
    const harness = await Harness.connected();
    void harness.add();
    await nextTurn();
    const ended = new Promise((resolve) => harness.session.onEnd(resolve));
    harness.requested[0]!.emit('timeout', new Error('timeout'));
    await nextTurn();
    expect(await ended).toBeInstanceOf(SubscribeTimeoutError);
    expect(harness.events).toMatchObject([{ error: { code: 'STAN_SUBSCRIBE_TIMEOUT' } }]);
  });

  it('is not requested without a transport', async () => {
    const harness = await Harness.connected();
    const silent = await SessionHarness.opened({ clock: harness.clock });
    silent.client.emit('disconnect');
    Object.assign(harness, { current: silent });
    void harness.add();
    await nextTurn();
    expect(harness.events).toMatchObject([{ error: expect.any(NotConnectedError) as unknown }]);
    expect(silent.client.subscriptions).toEqual([]);
  });
});

describe('the subscriptions of a lost session', () => {
  /** This many subscriptions, all confirmed in a session that has since been lost. */
  async function lost(count: number): Promise<{ harness: Harness; made: DriverSubscription[] }> {
    const harness = await Harness.connected();
    const made: DriverSubscription[] = [];
    for (let index = 0; index < count; index += 1) made.push(await harness.added(`s${String(index)}`));
    await harness.newSession();
    return { harness, made };
  }

  it('are recreated in order, 16 at a time', async () => {
    const { harness } = await lost(40);
    const attaching = harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    expect(harness.requested).toHaveLength(16);
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(false);
    for (let confirmed = 0; confirmed < 40; confirmed += 1) {
      harness.requested[confirmed]!.emit('ready');
      await nextTurn();
      expect(harness.requested).toHaveLength(Math.min(40, confirmed + 17));
    }
    expect(await captureOutcome(attaching)).toBe('done');
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
    expect(getSubjects(harness.requested)).toEqual(Array.from({ length: 40 }, (_, index) => `s${String(index)}`));
  });

  it('start at the position their owners choose, not the original one', async () => {
    const { harness } = await lost(1);
    void harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    expect(Object.keys(harness.requested[0]!.options)).not.toContain('DeliverAllAvailable');
    const fresh = harness.add();
    await nextTurn();
    expect(Object.keys(harness.requested[1]!.options)).toContain('DeliverAllAvailable');
    harness.requested[1]!.emit('ready');
    await fresh;
  });

  it('stop being recreated if the new session is lost too', async () => {
    const { harness } = await lost(40);
    const attaching = harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    const { requested } = harness;
    harness.loseSession();
    await attaching;
    expect(requested).toHaveLength(16);
    expect(harness.events).toEqual([]);
    const next = await harness.newSession();
    void harness.subscriptions.attachAll(next.session);
    await nextTurn();
    expect(getSubjects(harness.requested)).toEqual(Array.from({ length: 16 }, (_, index) => `s${String(index)}`));
  });

  it('are neither recreated nor awaited if they were closed meanwhile', async () => {
    const { harness, made } = await lost(3);
    await made[1]!.close();
    const attaching = harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    expect(getSubjects(harness.requested)).toEqual(['s0', 's2']);
    for (const subscription of harness.requested) subscription.emit('ready');
    expect(await captureOutcome(attaching)).toBe('done');
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
  });

  it('are not requested again if they are already restored', async () => {
    const { harness } = await lost(2);
    const attachBoth = async (): Promise<void> => {
      const attaching = harness.subscriptions.attachAll(harness.session);
      await nextTurn();
      for (const subscription of harness.requested) subscription.emit('ready');
      await attaching;
    };
    await attachBoth();
    await attachBoth();
    expect(harness.requested).toHaveLength(2);
  });

  it('are retried after a rejection for as long as the session lasts', async () => {
    const { harness } = await lost(1);
    const attaching = harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    harness.clock.block(harness.firstConnectTimeoutMs + 1);
    harness.requested[0]!.emit('error', new Error('stan: invalid subject'));
    await nextTurn();
    expect(harness.failedAttempts).toHaveLength(1);
    harness.pauses[0]!.end();
    await nextTurn();
    harness.requested[1]!.emit('ready');
    expect(await captureOutcome(attaching)).toBe('done');
    expect(harness.subscriptions.areAttachedTo(harness.session)).toBe(true);
  });

  it('are not retried if they were closed during the retry delay', async () => {
    const { harness, made } = await lost(1);
    const attaching = harness.subscriptions.attachAll(harness.session);
    await nextTurn();
    harness.requested[0]!.emit('error', held);
    await nextTurn();
    await made[0]!.close();
    harness.pauses[0]!.end();
    expect(await captureOutcome(attaching)).toBe('done');
    expect(harness.requested).toHaveLength(1);
  });
});

describe('closing all subscriptions', () => {
  it('sends a request for each, waits for the replies, and reports the one without a reply', async () => {
    const harness = await Harness.connected();
    for (const subject of ['one', 'two']) await harness.added(subject);
    const closing = harness.subscriptions.closeAll();
    await nextTurn();
    const [subscription, two] = harness.requested;
    expect([subscription!.closeCount, two!.closeCount]).toEqual([1, 1]);
    subscription!.emit('closed');
    expect(await captureOutcome(closing)).toBe('open');
    await harness.clock.advance(399);
    expect(harness.events).toEqual([]);
    await harness.clock.advance(1);
    expect(await captureOutcome(closing)).toBe('done');
    expect(harness.events).toMatchObject([{ type: 'warning', error: expect.any(CloseTimeoutError) as unknown }]);
    const next = await harness.newSession();
    await harness.subscriptions.attachAll(next.session);
    expect(harness.requested).toEqual([]);
  });

  it("leaves the remaining ones to the session's close after the timeout", async () => {
    const harness = await Harness.connected();
    for (let made = 0; made < subscribeConcurrency + 2; made += 1) await harness.added(`orders.${made}`);
    const closing = harness.subscriptions.closeAll();
    await nextTurn();
    harness.requested[0]!.emit('closed');
    await nextTurn();
    await harness.clock.advance(300);
    for (const subscription of harness.requested.slice(1)) subscription.emit('closed');
    expect(await captureOutcome(closing)).toBe('done');
    expect(harness.requested.map(({ closeCount }) => closeCount)).toEqual([
      ...Array<number>(subscribeConcurrency + 1).fill(1),
      0,
    ]);
    expect(harness.events).toEqual([]);
  });

  it("leaves unconfirmed ones to the session's close", async () => {
    const harness = await Harness.connected();
    void harness.add();
    await nextTurn();
    expect(await captureOutcome(harness.subscriptions.closeAll())).toBe('done');
    expect(harness.requested[0]!.closeCount).toBe(0);
    expect(harness.events).toEqual([]);
  });
});
