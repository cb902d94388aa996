import { describe, expect, it } from 'vitest';
import { subscribeConcurrency } from '../../../../lib/core/in-parallel.js';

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
import { plainRequest, SessionScene } from './scripted-client.js';
import type { ScriptedSubscription } from './scripted-client.js';

const held = new Error('stan: duplicate durable registration');

/** The subscriptions of a driver whose sessions and retry delays the test controls. */
class Scene {
  readonly clock = new FakeClock();
  readonly events: DriverEvent[] = [];
  readonly pauses: { readonly ms: number; readonly action: string; readonly end: () => void }[] = [];
  readonly subscriptions: StanSubscriptions;
  readonly life: Reconnector;
  private current: SessionScene | undefined;

  private constructor(private readonly possible: SessionScene) {
    const { pauses, clock } = this;
    class Life extends Reconnector {
      protected override pause(ms: number, action: string): Promise<void> {
        return new Promise((resolve) => pauses.push({ ms, action, end: () => resolve() }));
      }
    }
    // A session without a transport is still returned, and its requests fail.
    const host = { isUp: () => this.current !== undefined, onGivenUp: () => undefined };
    this.life = new Life(possible.options.reconnect, host, { random: () => 0, clock });
    this.subscriptions = new StanSubscriptions(possible.options, this.life, () => this.current?.session);
  }

  static async connected(): Promise<Scene> {
    const scene = new Scene(new SessionScene());
    await scene.newSession();
    await scene.life.connect(() => Promise.resolve());
    scene.life.on((event) => event.type !== 'status' && scene.events.push(event));
    return scene;
  }

  /** Ends the current session, and opens the next one. */
  async newSession(): Promise<SessionScene> {
    this.loseSession();
    const next = await SessionScene.opened({ clock: this.clock });
    this.current = next;
    this.life.markUp();
    return next;
  }

  loseSession(): void {
    this.current?.session.fail(new SessionLostError('orders', 'test'));
    this.current = undefined;
  }

  /** The subscribe requests of the current session. */
  get asked(): ScriptedSubscription[] {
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
    this.asked.at(-1)?.emit('ready');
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

const subjectsOf = (asked: readonly ScriptedSubscription[]): string[] => asked.map(({ subject }) => subject);
const outcomeOf = async (promise: Promise<unknown>): Promise<unknown> => {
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
    const scene = await Scene.connected();
    const adding = scene.add();
    expect(await outcomeOf(adding)).toBe('open');
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(false);
    scene.asked[0]!.emit('ready');
    expect(await outcomeOf(adding)).toBe('done');
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
  });

  it('fails without a retry if the server rejects it', async () => {
    const scene = await Scene.connected();
    const adding = scene.add();
    await nextTurn();
    scene.asked[0]!.emit('error', new Error('stan: invalid subject'));
    expect(await outcomeOf(adding)).toBeInstanceOf(SubscribeFailedError);
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
    const next = await scene.newSession();
    await scene.subscriptions.attachAll(next.session);
    expect(scene.asked).toEqual([]);
    expect(scene.events).toEqual([]);
  });

  it('whose durable is in use is retried with growing delays until it is free', async () => {
    const scene = await Scene.connected();
    const adding = scene.add();
    for (const attempt of [1, 2, 3]) {
      await nextTurn();
      scene.asked[attempt - 1]!.emit('error', held);
      await nextTurn();
      expect(scene.asked).toHaveLength(attempt);
      scene.pauses[attempt - 1]!.end();
    }
    await nextTurn();
    scene.asked[3]!.emit('ready');
    expect(await outcomeOf(adding)).toBe('done');
    const [first, second, third] = scene.failedAttempts;
    expect([first, second, third]).toEqual([
      [1, first![1]],
      [2, first![1] * 2],
      [3, first![1] * 4],
    ]);
    expect(scene.pauses.map(({ ms, action }) => [ms, action])).toEqual([
      [first![1], 'subscribe'],
      [second![1], 'subscribe'],
      [third![1], 'subscribe'],
    ]);
  });

  it('whose durable stays in use fails after firstConnectTimeoutMs, not before', async () => {
    const scene = await Scene.connected();
    const adding = scene.add();
    await nextTurn();
    await scene.clock.advance(scene.firstConnectTimeoutMs - 1);
    scene.asked[0]!.emit('error', held);
    await nextTurn();
    expect(scene.pauses[0]!.ms).toBe(1);
    await scene.clock.advance(1);
    scene.pauses[0]!.end();
    await nextTurn();
    scene.asked[1]!.emit('error', held);
    expect(await outcomeOf(adding)).toMatchObject({ retryable: true, subject: 'orders' });
    expect(scene.failedAttempts).toHaveLength(1);
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
  });

  it('fails and is removed if the driver has given up', async () => {
    const scene = await Scene.connected();
    const { session } = scene;
    scene.loseSession();
    await scene.life.close(() => Promise.resolve());
    expect(await outcomeOf(scene.add())).toBeInstanceOf(StanClosedError);
    expect(scene.subscriptions.areAttachedTo(session)).toBe(true);
  });

  it('waits for the next session, and is created only there', async () => {
    const scene = await Scene.connected();
    scene.loseSession();
    const adding = scene.add();
    expect(await outcomeOf(adding)).toBe('open');
    await scene.newSession();
    await nextTurn();
    scene.asked[0]!.emit('ready');
    expect(await outcomeOf(adding)).toBe('done');
    expect(scene.asked).toHaveLength(1);
  });

  it('is requested once in the next session if its session is lost mid-request', async () => {
    const scene = await Scene.connected();
    const adding = scene.add();
    await nextTurn();
    scene.loseSession();
    await nextTurn();
    expect(scene.events).toMatchObject([
      { type: 'subscribeAttemptFailed', subject: 'orders', attempt: 1, error: { code: 'STAN_SESSION_LOST' } },
    ]);
    const next = await scene.newSession();
    const attaching = scene.subscriptions.attachAll(next.session);
    await nextTurn();
    scene.asked[0]!.emit('ready');
    await attaching;
    scene.pauses[0]!.end();
    expect(await outcomeOf(adding)).toBe('done');
    expect(scene.asked).toHaveLength(1);
  });

  it('is not resubscribed after the driver closes', async () => {
    const scene = await Scene.connected();
    const adding = scene.add();
    await nextTurn();
    scene.asked[0]!.emit('error', held);
    await nextTurn();
    const closing = scene.subscriptions.closeAll();
    scene.pauses[0]!.end();
    expect(await outcomeOf(adding)).toBe('done');
    await closing;
    expect(scene.asked).toHaveLength(1);
  });

  it('ends the session if the server does not reply', async () => {
    const scene = await Scene.connected();
    void scene.add();
    await nextTurn();
    const { session } = scene;
    scene.asked[0]!.emit('timeout', new Error('timeout'));
    await nextTurn();
    expect(await session.ended).toBeInstanceOf(SubscribeTimeoutError);
    expect(scene.events).toMatchObject([{ error: { code: 'STAN_SUBSCRIBE_TIMEOUT' } }]);
  });

  it('is not requested without a transport', async () => {
    const scene = await Scene.connected();
    const silent = await SessionScene.opened({ clock: scene.clock });
    silent.client.emit('disconnect');
    Object.assign(scene, { current: silent });
    void scene.add();
    await nextTurn();
    expect(scene.events).toMatchObject([{ error: expect.any(NotConnectedError) as unknown }]);
    expect(silent.client.subscriptions).toEqual([]);
  });
});

describe('the subscriptions of a lost session', () => {
  /** This many subscriptions, all confirmed in a session that has since been lost. */
  async function lost(count: number): Promise<{ scene: Scene; made: DriverSubscription[] }> {
    const scene = await Scene.connected();
    const made: DriverSubscription[] = [];
    for (let index = 0; index < count; index += 1) made.push(await scene.added(`s${String(index)}`));
    await scene.newSession();
    return { scene, made };
  }

  it('are recreated in order, 16 at a time', async () => {
    const { scene } = await lost(40);
    const attaching = scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    expect(scene.asked).toHaveLength(16);
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(false);
    for (let confirmed = 0; confirmed < 40; confirmed += 1) {
      scene.asked[confirmed]!.emit('ready');
      await nextTurn();
      expect(scene.asked).toHaveLength(Math.min(40, confirmed + 17));
    }
    expect(await outcomeOf(attaching)).toBe('done');
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
    expect(subjectsOf(scene.asked)).toEqual(Array.from({ length: 40 }, (_, index) => `s${String(index)}`));
  });

  it('start at the position their owners choose, not the original one', async () => {
    const { scene } = await lost(1);
    void scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    expect(Object.keys(scene.asked[0]!.options)).not.toContain('DeliverAllAvailable');
    const fresh = scene.add();
    await nextTurn();
    expect(Object.keys(scene.asked[1]!.options)).toContain('DeliverAllAvailable');
    scene.asked[1]!.emit('ready');
    await fresh;
  });

  it('stop being recreated if the new session is lost too', async () => {
    const { scene } = await lost(40);
    const attaching = scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    const { asked } = scene;
    scene.loseSession();
    await attaching;
    expect(asked).toHaveLength(16);
    expect(scene.events).toEqual([]);
    const next = await scene.newSession();
    void scene.subscriptions.attachAll(next.session);
    await nextTurn();
    expect(subjectsOf(scene.asked)).toEqual(Array.from({ length: 16 }, (_, index) => `s${String(index)}`));
  });

  it('are neither recreated nor awaited if they were closed meanwhile', async () => {
    const { scene, made } = await lost(3);
    await made[1]!.close();
    const attaching = scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    expect(subjectsOf(scene.asked)).toEqual(['s0', 's2']);
    for (const subscription of scene.asked) subscription.emit('ready');
    expect(await outcomeOf(attaching)).toBe('done');
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
  });

  it('are not requested again if they are already restored', async () => {
    const { scene } = await lost(2);
    const attachBoth = async (): Promise<void> => {
      const attaching = scene.subscriptions.attachAll(scene.session);
      await nextTurn();
      for (const subscription of scene.asked) subscription.emit('ready');
      await attaching;
    };
    await attachBoth();
    await attachBoth();
    expect(scene.asked).toHaveLength(2);
  });

  it('are retried after a rejection for as long as the session lasts', async () => {
    const { scene } = await lost(1);
    const attaching = scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    await scene.clock.advance(scene.firstConnectTimeoutMs + 1);
    scene.asked[0]!.emit('error', new Error('stan: invalid subject'));
    await nextTurn();
    expect(scene.failedAttempts).toHaveLength(1);
    scene.pauses[0]!.end();
    await nextTurn();
    scene.asked[1]!.emit('ready');
    expect(await outcomeOf(attaching)).toBe('done');
    expect(scene.subscriptions.areAttachedTo(scene.session)).toBe(true);
  });

  it('are not retried if they were closed during the retry delay', async () => {
    const { scene, made } = await lost(1);
    const attaching = scene.subscriptions.attachAll(scene.session);
    await nextTurn();
    scene.asked[0]!.emit('error', held);
    await nextTurn();
    await made[0]!.close();
    scene.pauses[0]!.end();
    expect(await outcomeOf(attaching)).toBe('done');
    expect(scene.asked).toHaveLength(1);
  });
});

describe('closing all subscriptions', () => {
  it('sends a request for each, waits for the replies, and reports the one without a reply', async () => {
    const scene = await Scene.connected();
    for (const subject of ['one', 'two']) await scene.added(subject);
    const closing = scene.subscriptions.closeAll();
    await nextTurn();
    const [one, two] = scene.asked;
    expect([one!.closeCount, two!.closeCount]).toEqual([1, 1]);
    one!.emit('closed');
    expect(await outcomeOf(closing)).toBe('open');
    await scene.clock.advance(399);
    expect(scene.events).toEqual([]);
    await scene.clock.advance(1);
    expect(await outcomeOf(closing)).toBe('done');
    expect(scene.events).toMatchObject([{ type: 'warning', error: expect.any(CloseTimeoutError) as unknown }]);
    const next = await scene.newSession();
    await scene.subscriptions.attachAll(next.session);
    expect(scene.asked).toEqual([]);
  });

  it("leaves the remaining ones to the session's close after the timeout", async () => {
    const scene = await Scene.connected();
    for (let made = 0; made < subscribeConcurrency + 2; made += 1) await scene.added(`orders.${made}`);
    const closing = scene.subscriptions.closeAll();
    await nextTurn();
    scene.asked[0]!.emit('closed');
    await nextTurn();
    await scene.clock.advance(300);
    for (const one of scene.asked.slice(1)) one.emit('closed');
    expect(await outcomeOf(closing)).toBe('done');
    expect(scene.asked.map(({ closeCount }) => closeCount)).toEqual([
      ...Array<number>(subscribeConcurrency + 1).fill(1),
      0,
    ]);
    expect(scene.events).toEqual([]);
  });

  it("leaves unconfirmed ones to the session's close", async () => {
    const scene = await Scene.connected();
    void scene.add();
    await nextTurn();
    expect(await outcomeOf(scene.subscriptions.closeAll())).toBe('done');
    expect(scene.asked[0]!.closeCount).toBe(0);
    expect(scene.events).toEqual([]);
  });
});
