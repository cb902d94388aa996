import { describe, expect, it } from 'vitest';

import type { DriverEvent, DriverSubscriptionRequest } from '../../../../lib/core/driver/driver.js';
import { SessionLostError, StanClosedError } from '../../../../lib/core/errors/connection.js';
import { StanDriver } from '../../../../lib/drivers/stan/stan-driver.js';
import { nextTurn } from '../../../support/wait.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { plainRequest, ScriptedClient, SessionHarness } from './scripted-client.js';

/** A driver over scripted clients, one for each attempt. */
function scriptedDriver() {
  const clients: ScriptedClient[] = [];
  const events: DriverEvent[] = [];
  const { options, clock } = new SessionHarness();
  const vendorConnect = (): ScriptedClient => {
    const client = new ScriptedClient();
    clients.push(client);
    return client;
  };
  const driver = new StanDriver(options, { random: () => 0, clock, vendorConnect });
  driver.on((event) => events.push(event));
  const connecting = driver.connect().then(
    () => undefined,
    (error: unknown) => error,
  );
  cleanUpAfterTest(async () => {
    const closing = driver.close();
    // Its close requests get no reply.
    await clock.advance(60_000);
    await closing;
  });
  return { driver, clients, clock, events, connecting };
}

const request: DriverSubscriptionRequest = { ...plainRequest, resumeAt: () => 'new' };

/** A driver whose first session is up, with one confirmed subscription. */
async function subscribedDriver() {
  const harness = scriptedDriver();
  const { driver, clients, connecting, clock, events } = harness;
  clients[0]!.emit('connect');
  await connecting;
  const subscribing = driver.subscribe(request, () => undefined);
  await nextTurn();
  clients[0]!.subscriptions[0]!.emit('ready');
  await subscribing;
  /** Loses the current session, and opens the next one. */
  const nextSession = async (): Promise<ScriptedClient> => {
    clients.at(-1)!.emit('connection_lost', new Error('gone'));
    await nextTurn();
    clients.at(-1)!.emit('connect');
    await nextTurn();
    return clients.at(-1)!;
  };
  const statuses = (): string[] => events.flatMap((event) => (event.type === 'status' ? [event.status] : []));
  return { driver, clients, clock, events, nextSession, statuses };
}

describe('a session that has just been opened', () => {
  it('is closed if the driver was closed at the same moment', async () => {
    const { driver, clients, connecting } = scriptedDriver();
    clients[0]!.emit('connect');
    const closing = driver.close();
    expect(await connecting).toBeInstanceOf(StanClosedError);
    expect(((await connecting) as Error).message).toContain('connect');
    await nextTurn();
    expect(clients[0]!.closeCount).toBe(1);
    clients[0]!.emit('close');
    await closing;
    expect(driver.isReady()).toBe(false);
    expect(clients).toHaveLength(1);
  });

  it('counts as a failed attempt if it is lost at the same moment, and is retried', async () => {
    const { driver, clients, clock, events, connecting } = scriptedDriver();
    clients[0]!.emit('connect');
    clients[0]!.emit('connection_lost', new Error('gone'));
    await nextTurn();
    const [failed] = events.flatMap((event) => (event.type === 'connectAttemptFailed' ? [event] : []));
    expect(failed).toMatchObject({ attempt: 1, error: expect.any(SessionLostError) as unknown });
    expect(failed?.error.message).toContain('it closed right after it opened');
    await clock.advance(failed?.retryInMs ?? 0);
    clients[1]!.emit('connect');
    expect(await connecting).toBeUndefined();
    expect(driver.isReady()).toBe(true);
  });
});

describe('a closed driver', () => {
  it('opens no session, and reports none', async () => {
    const { options, clock } = new SessionHarness();
    const clients: ScriptedClient[] = [];
    const driver = new StanDriver(options, {
      clock,
      vendorConnect: () => {
        clients.push(new ScriptedClient());
        return clients.at(-1);
      },
    });
    await driver.close();
    const events: DriverEvent[] = [];
    driver.on((event) => events.push(event));
    await expect(driver.connect()).rejects.toBeInstanceOf(StanClosedError);
    expect([clients, events]).toEqual([[], []]);
  });
});

describe('a driver with subscriptions', () => {
  it('reports connected only after a subscription added meanwhile is also confirmed', async () => {
    const { driver, nextSession, statuses } = await subscribedDriver();
    const client = await nextSession();
    const adding = driver.subscribe({ ...request, subject: 'added' }, () => undefined);
    await nextTurn();
    const [again, added] = client.subscriptions;
    again!.emit('ready');
    await nextTurn();
    expect(statuses().at(-1)).toBe('reconnecting');
    added!.emit('ready');
    await adding;
    await nextTurn();
    expect(statuses().at(-1)).toBe('connected');
  });

  it('reports no failed attempt if a session is lost before they are restored', async () => {
    const { events, nextSession, statuses } = await subscribedDriver();
    await nextSession();
    const client = await nextSession();
    client.subscriptions[0]!.emit('ready');
    await nextTurn();
    expect(client.subscriptions).toHaveLength(1);
    expect(statuses().at(-1)).toBe('connected');
    expect(events.filter(({ type }) => type === 'subscribeAttemptFailed')).toEqual([]);
  });

  it('waits before it retries a rejected subscription', async () => {
    const { events, clock, nextSession } = await subscribedDriver();
    const { subscriptions } = await nextSession();
    subscriptions[0]!.emit('error', new Error('stan: duplicate durable registration'));
    await nextTurn();
    expect(subscriptions).toHaveLength(1);
    const [failed] = events.flatMap((event) => (event.type === 'subscribeAttemptFailed' ? [event] : []));
    await clock.advance((failed?.retryInMs ?? 0) - 1);
    expect(subscriptions).toHaveLength(1);
    await clock.advance(1);
    expect(subscriptions).toHaveLength(2);
  });

  it('warns once about a recurring connection problem', async () => {
    const { clients, events } = await subscribedDriver();
    const denied = new Error('\'Permissions Violation for Publish to "_INBOX.1"\'');
    for (let times = 0; times < 3; times += 1) clients[0]!.nc?.emit('permission_error', denied);
    await nextTurn();
    const [warning, ...others] = events.filter(({ type }) => type === 'warning');
    expect(warning).toMatchObject({ error: { message: expect.stringContaining('add "_INBOX.>"') as string } });
    expect(others).toEqual([]);
  });
});
