import { describe, expect, it } from 'vitest';

import {
  CloseTimeoutError,
  ConnectFailedError,
  ConnectTimeoutError,
  NotConnectedError,
  SessionLostError,
  StanClosedError,
} from '../../../../lib/core/errors/connection.js';
import type { StanClient } from '../../../../lib/drivers/stan/vendor-internals.js';
import { nextTurn } from '../../../support/wait.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { plainRequest, SessionHarness } from './scripted-client.js';

const timedOut = new Error('timeout');

describe('a session that is being opened', () => {
  it('is ready once the client has connected, and not before', async () => {
    const harness = new SessionHarness();
    const opening = harness.open();
    expect([harness.session.isReady(), harness.session.isAlive()]).toEqual([false, false]);
    harness.client.emit('connect');
    await opening;
    expect([harness.session.isReady(), harness.session.isAlive()]).toEqual([true, true]);
    // Only its ping timer, which does not keep the process alive.
    expect([harness.clock.pendingCount(), harness.clock.keepsProcessAlive]).toEqual([1, false]);
  });

  it.each([
    ['error', new Error('Could not connect'), 'Could not connect'],
    ['connection_lost', new Error('lost'), 'lost'],
    ['close', undefined, 'the connection was closed'],
  ])('fails with the event %s, and leaves nothing open', async (event, error, text) => {
    const harness = new SessionHarness();
    const failed = harness.open().catch((reason: unknown) => reason);
    harness.client.emit(event, error);
    const reason = await failed;
    expect(reason).toBeInstanceOf(ConnectFailedError);
    expect((reason as Error).message).toContain(text);
    expect(await harness.ended).toBe(reason);
    expect([harness.session.isReady(), harness.session.isAlive()]).toEqual([false, false]);
    expect([harness.client.ends.length, harness.nats.closed, harness.clock.pendingCount()]).toEqual([1, true, 0]);
    harness.client.emit('connect');
    for (const later of ['disconnect', 'reconnect', 'connection_lost', 'close', 'error'])
      harness.client.emit(later, error);
    expect(harness.reported).toEqual([]);
    expect(harness.client.ends).toHaveLength(1);
  });

  it('allows the connect timeout for each server and for STAN', async () => {
    const harness = new SessionHarness();
    const failed = harness.open().catch((reason: unknown) => reason);
    let isOver = false;
    void harness.ended.then(() => (isOver = true));
    await harness.clock.advance(899);
    expect(isOver).toBe(false);
    await harness.clock.advance(1);
    expect(await failed).toBeInstanceOf(ConnectTimeoutError);
    expect(((await failed) as Error).message).toContain('900 ms');
    expect(((await failed) as Error).message).toContain('test-cluster');
  });

  it.each(['before', 'during'])('is cancelled by an abort %s it', async (when) => {
    const harness = new SessionHarness();
    if (when === 'before') harness.abort();
    const failed = harness.open().catch((reason: unknown) => reason);
    if (when === 'during') harness.abort();
    expect(await failed).toBeInstanceOf(StanClosedError);
    expect(((await failed) as Error).message).toContain('connect');
    expect([harness.nats.closed, harness.clock.pendingCount()]).toEqual([true, 0]);
  });

  it('is not affected by an abort once it is open', async () => {
    const harness = await SessionHarness.opened();
    harness.abort();
    await nextTurn();
    expect([harness.session.isReady(), harness.nats.closed, harness.abortListenerCount()]).toEqual([true, false, 0]);
  });

  it.each([
    ['clusterId', { clusterId: 'ｔｅｓｔ－ｃｌｕｓｔｅｒ' }],
    ['clusterId', { clusterId: 'zürich' }],
    ['connection.discoverPrefix', { connection: { discoverPrefix: '＿ＳＴＡＮ' } }],
  ])('fails permanently, without a connection, if %s is not ASCII: %j', async (name, options) => {
    const harness = new SessionHarness({ options });
    const failed = harness.open().catch((reason: unknown) => reason);
    expect(harness.session.native).toBeUndefined();
    expect(await failed).toMatchObject({
      code: 'STAN_CONNECT_FAILED',
      retryable: false,
      message: expect.stringMatching(`${name} ".+" has non-ASCII characters`),
    });
  });

  it("fails permanently if the vendor's client throws on its options", async () => {
    const cause = new Error('bad option');
    const harness = new SessionHarness({
      vendorConnect: () => {
        throw cause;
      },
    });
    const failed = (await harness.open().catch((reason: unknown) => reason)) as ConnectFailedError;
    expect(failed).toBeInstanceOf(ConnectFailedError);
    expect(failed).toMatchObject({ retryable: false, cause });
    expect(failed.message).toContain('bad option');
    expect(harness.session.native).toBeUndefined();
    expect(harness.session.receivedServerInfo()).toBe(false);
    expect(harness.session.maxPayloadBytes()).toBeUndefined();
    expect(harness.session.outbound()).toBeUndefined();
  });

  it('records whether a NATS server has sent INFO, and its payload limit', async () => {
    const harness = new SessionHarness();
    harness.nats.info = null;
    const opening = harness.open();
    expect([harness.session.receivedServerInfo(), harness.session.maxPayloadBytes()]).toEqual([false, undefined]);
    harness.nats.info = { server_id: 'server-1', max_payload: 1_000 };
    expect([harness.session.receivedServerInfo(), harness.session.maxPayloadBytes()]).toEqual([true, 1_000]);
    harness.client.emit('connect');
    await opening;
  });
});

describe('two sessions', () => {
  const isAtSameServer = async (
    one: { server?: string; restarts?: number },
    other: { server?: string; restarts?: number },
  ): Promise<boolean> => {
    const sessions = [one, other].map(async ({ server = 'server-1', restarts = 0 }) => {
      const harness = new SessionHarness({ possibleRestartCount: restarts });
      harness.nats.info = { server_id: server };
      const opening = harness.open();
      harness.client.emit('connect');
      await opening;
      return harness.session;
    });
    const [first, second] = await Promise.all(sessions);
    return first!.isAtSameServerAs(second!);
  };

  it('are on the same server if it is one process, which cannot have been reset between them', async () => {
    expect(await isAtSameServer({}, {})).toBe(true);
    expect(await isAtSameServer({}, { server: 'server-2' })).toBe(false);
    expect(await isAtSameServer({}, { restarts: 1 })).toBe(false);
  });

  it('are on the same server if the first moved there when its transport reconnected', async () => {
    const [moved, other] = [await SessionHarness.opened(), new SessionHarness()];
    moved.client.emit('disconnect');
    moved.nats.info = { server_id: 'server-2' };
    moved.client.emit('reconnect');
    moved.nats.reply('');
    other.nats.info = { server_id: 'server-2' };
    const opening = other.open();
    other.client.emit('connect');
    await opening;
    expect(other.session.isAtSameServerAs(moved.session)).toBe(true);
  });

  it('are compared by the last server seen if the transport reconnected without server info', async () => {
    const [moved, other] = [await SessionHarness.opened(), await SessionHarness.opened()];
    moved.client.emit('disconnect');
    moved.nats.info = null;
    moved.client.emit('reconnect');
    moved.nats.reply('');
    expect(moved.session.isAtSameServerAs(other.session)).toBe(true);
  });
});

describe('a session whose transport is lost', () => {
  it('sends nothing until the server replies, and reports the loss and the recovery once each', async () => {
    const harness = await SessionHarness.opened();
    harness.client.emit('disconnect');
    harness.client.emit('disconnect');
    expect([harness.session.isReady(), harness.session.isAlive()]).toEqual([false, true]);
    const meanwhile = harness.publish();
    expect(meanwhile.outcome).toBe('open');
    await nextTurn();
    expect(meanwhile.outcome).toBe('not-sent');
    expect(meanwhile.cause).toBeInstanceOf(NotConnectedError);
    expect(harness.session.subscribe(plainRequest, 'first', () => true)).toBeUndefined();
    harness.client.emit('reconnect');
    expect(harness.session.isReady()).toBe(false);
    harness.nats.reply('');
    expect(harness.session.isReady()).toBe(true);
    expect(harness.reportedTypes).toEqual(['transportLost', 'transportRestored']);
  });

  it('sends no pings while it is lost, and no concurrent pings afterwards', async () => {
    const harness = await SessionHarness.opened();
    harness.client.emit('disconnect');
    expect(harness.clock.pendingCount()).toBe(0);
    harness.session.checkServer();
    expect(harness.nats.requests).toHaveLength(0);
    harness.client.emit('reconnect');
    harness.nats.reply('');
    expect(harness.clock.pendingCount()).toBe(1);
    harness.session.checkServer();
    harness.session.checkServer();
    expect(harness.nats.requests).toHaveLength(1);
  });

  it('needs no reply from a server without ping support', async () => {
    const harness = new SessionHarness();
    harness.client.pingRequests = undefined;
    const opening = harness.open();
    harness.client.emit('connect');
    await opening;
    expect(harness.clock.pendingCount()).toBe(0);
    harness.client.emit('disconnect');
    harness.client.emit('reconnect');
    expect(harness.reportedTypes).toEqual(['transportLost', 'transportRestored']);
    harness.session.checkServer();
    expect(harness.nats.requests).toHaveLength(0);
  });

  it('is lost too if the server has forgotten it or does not reply', async () => {
    const [forgotten, unresponsive] = [await SessionHarness.opened(), await SessionHarness.opened()];
    for (const { client } of [forgotten, unresponsive]) {
      client.emit('disconnect');
      client.emit('reconnect');
    }
    forgotten.nats.reply('client has been replaced or is no longer registered');
    for (const timeout of [timedOut, timedOut]) unresponsive.nats.reply(timeout);
    expect(forgotten.reportedTypes).toEqual(['transportLost', 'forgotten']);
    expect(unresponsive.reportedTypes).toEqual(['transportLost', 'lost']);
    expect([forgotten.session.isAlive(), unresponsive.session.isAlive()]).toEqual([false, false]);
    expect(await forgotten.ended).toBe(forgotten.reported[1]!.error);
  });

  it('reports neither loss nor recovery once it is closing or closed', async () => {
    const [closing, over] = [await SessionHarness.opened(), await SessionHarness.opened()];
    void closing.session.close();
    over.session.fail(new SessionLostError('orders', 'test'));
    for (const { client } of [closing, over]) {
      client.emit('disconnect');
      client.emit('reconnect');
    }
    expect(closing.reportedTypes).toEqual([]);
    expect(over.reportedTypes).toEqual(['lost']);
    expect([closing.nats.requests, over.nats.requests]).toEqual([[], []]);
  });
});

describe('a session whose server does not reply to pings', () => {
  async function silent(): Promise<SessionHarness> {
    const harness = await SessionHarness.opened();
    await harness.clock.advance(5_000);
    for (const timeout of [timedOut, timedOut]) harness.nats.reply(timeout);
    return harness;
  }

  it('is unresponsive after two misses, and accepts no publishes until a reply arrives', async () => {
    const harness = await silent();
    expect([harness.session.isReady(), harness.session.isAlive()]).toEqual([false, true]);
    const meanwhile = harness.publish();
    await nextTurn();
    expect(meanwhile.outcome).toBe('not-sent');
    await harness.clock.advance(700);
    harness.nats.reply('');
    expect(harness.session.isReady()).toBe(true);
    expect(harness.reportedTypes).toEqual(['silent', 'responsive after 700']);
  });

  it('can also lose its transport, and recovers with it', async () => {
    const harness = await silent();
    harness.client.emit('disconnect');
    harness.nats.requests.length = 0;
    harness.client.emit('reconnect');
    harness.nats.reply('');
    expect(harness.reportedTypes).toEqual(['silent', 'transportLost', 'transportRestored']);
    expect(harness.session.isReady()).toBe(true);
  });

  it('is lost if the server replies that it does not know the client', async () => {
    const harness = await silent();
    harness.nats.reply('client has been replaced or is no longer registered');
    expect(harness.reportedTypes).toEqual(['silent', 'forgotten']);
    expect(harness.reported[1]!.error?.message).toContain('the server no longer knows this client');
  });

  it('releases publishes that have been pending through two unresponsive periods', async () => {
    const harness = await SessionHarness.opened();
    const attempt = harness.publish();
    const goSilent = (): void => {
      harness.session.checkServer();
      for (const reply of [timedOut, timedOut, '']) harness.nats.reply(reply);
    };
    goSilent();
    expect(attempt.outcome).toBe('open');
    goSilent();
    expect(attempt.outcome).toBe('unknown');
    expect(attempt.cause?.message).toContain('no ack arrived before the second reconnect');
  });
});

describe('a session that is lost', () => {
  it.each([
    ['connection_lost', new Error('gone'), 'gone', 'lost'],
    ['connection_lost', new Error('client has been replaced or is no longer registered'), 'replaced', 'forgotten'],
    ['close', undefined, 'the connection was closed', 'lost'],
  ])('by %s reports the reason once, and reports its pending publishes', async (event, error, text, what) => {
    const harness = await SessionHarness.opened();
    const attempt = harness.publish();
    harness.client.emit(event, error);
    harness.client.emit('close');
    expect(harness.reportedTypes).toEqual([what]);
    expect(harness.reported[0]!.error).toBeInstanceOf(SessionLostError);
    expect(harness.reported[0]!.error?.message).toContain(text);
    expect(harness.reported[0]!.error?.cause).toBe(error);
    expect(attempt.outcome).toBe('unknown');
    expect(attempt.cause).toBe(harness.reported[0]!.error);
    expect(harness.session.isAlive()).toBe(false);
    expect([harness.nats.closed, harness.clock.pendingCount()]).toEqual([true, 0]);
    expect(await harness.ended).toBe(harness.reported[0]!.error);
  });

  it('reports that the NATS client has given up', async () => {
    const harness = await SessionHarness.opened();
    harness.nats.emit('close');
    harness.client.emit('close');
    expect(harness.reported[0]!.error?.message).toContain('the NATS client gave up reconnecting');
  });

  it('because the driver abandons it reports the loss once', async () => {
    const harness = await SessionHarness.opened();
    const error = new SessionLostError('orders', 'test');
    harness.session.fail(error);
    harness.session.fail(new SessionLostError('orders', 'again'), true);
    harness.session.warn(error);
    expect(harness.reported).toEqual([{ what: 'lost', error }]);
  });

  it('no longer has a connection to the server', async () => {
    const harness = await SessionHarness.opened();
    expect(harness.session.outbound()).toBeDefined();
    harness.session.fail(new SessionLostError('orders', 'test'));
    expect(harness.session.outbound()).toBeUndefined();
    const late = harness.publish();
    await nextTurn();
    expect(late.outcome).toBe('not-sent');
    expect(await harness.session.close()).toBeUndefined();
    expect(harness.client.closeCount).toBe(0);
  });

  it('sends nothing on a connection that is already closed', async () => {
    const harness = await SessionHarness.opened();
    harness.nats.closed = true;
    const attempt = harness.publish();
    await nextTurn();
    expect([attempt.outcome, harness.session.outbound()]).toEqual(['not-sent', undefined]);
  });
});

describe('a publish in a session', () => {
  /** A session with one pending publish, and its guid. */
  async function publishing() {
    const harness = await SessionHarness.opened();
    const attempt = harness.publish();
    await nextTurn();
    const command = harness.nats.written.join('');
    const guidAt = command.indexOf('\x12\x16') + 2;
    return { harness, attempt, guid: command.slice(guidAt, guidAt + 22) };
  }

  it('is reported as stored when its ack is read from the socket', async () => {
    const { harness, attempt, guid } = await publishing();
    harness.nats.receive(1, Buffer.concat([Buffer.from([0x0a, 22]), Buffer.from(guid)]));
    expect(attempt.outcome).toBe('stored');
  });

  it('ends the session as forgotten if the server does not know the client', async () => {
    const { harness, attempt, guid } = await publishing();
    const open = (harness.client as unknown as StanClient).removeAck(guid);
    open?.ah('stan: invalid publish request', guid);
    expect(attempt.outcome).toBe('unknown');
    expect(harness.reportedTypes).toEqual(['forgotten']);
  });
});

describe('a non-fatal error', () => {
  it('is reported by an open session, with its cause', async () => {
    const harness = await SessionHarness.opened();
    const [denied, other] = [new Error('permissions violation'), new Error('parse error')];
    harness.nats.emit('permission_error', denied);
    harness.client.emit('error', other);
    expect(harness.reportedTypes).toEqual(['refused', 'refused']);
    expect(harness.reported.map(({ error }) => error?.cause)).toEqual([denied, other]);
    expect(harness.reported[0]!.error?.message).toContain('permissions violation');
    expect(harness.session.isReady()).toBe(true);
  });

  it.each([
    ['Publish to "_INBOX.abc"', 'must not publish to _INBOX.>'],
    ['Publish to "_STAN.sub.x"', 'must not publish to _STAN.sub.x'],
    ['Subscription to "_INBOX.abc"', 'must not subscribe to _INBOX.abc'],
  ])('names the denied permission: %s', async (what, reported) => {
    const harness = await SessionHarness.opened();
    harness.nats.emit('permission_error', new Error(`'Permissions Violation for ${what}'`));
    expect(harness.reportedTypes).toEqual([reported]);
  });
});

describe('closing a session', () => {
  it('sends a close request, and finishes with the reply', async () => {
    const harness = await SessionHarness.opened();
    const attempt = harness.publish();
    const closing = harness.session.close();
    expect(attempt.outcome).toBe('unknown');
    expect(attempt.cause).toBeInstanceOf(StanClosedError);
    expect(attempt.cause?.message).toContain('publish');
    expect([harness.session.isReady(), harness.session.isAlive(), harness.client.closeCount]).toEqual([false, true, 1]);
    expect(await harness.session.close()).toBeUndefined();
    harness.client.emit('close');
    expect(await closing).toBeUndefined();
    expect([harness.session.isAlive(), harness.nats.closed, harness.clock.pendingCount()]).toEqual([false, true, 0]);
    expect(await harness.ended).toBeInstanceOf(StanClosedError);
    expect(harness.reported).toEqual([]);
    expect(harness.client.closeCount).toBe(1);
  });

  it("reports the server's error if the request is rejected", async () => {
    const harness = await SessionHarness.opened();
    const closing = harness.session.close();
    const cause = new Error('refused');
    harness.client.emit('close', cause);
    expect(await closing).toBeInstanceOf(CloseTimeoutError);
    expect(await closing).toMatchObject({ cause });
  });

  it("waits at most the connect timeout, plus a margin for the client's own timeout", async () => {
    const harness = await SessionHarness.opened();
    let problem: unknown = 'open';
    void harness.session.close().then((outcome) => (problem = outcome));
    await harness.clock.advance(399);
    expect(problem).toBe('open');
    await harness.clock.advance(1);
    expect(problem).toBeInstanceOf(CloseTimeoutError);
    expect((problem as Error).message).toContain('the session');
    expect((problem as Error).message).toContain('300 ms');
    expect(harness.nats.closed).toBe(true);
  });

  it('does not wait while the transport is lost', async () => {
    const harness = await SessionHarness.opened();
    harness.client.emit('disconnect');
    const problem = await harness.session.close();
    expect(problem).toBeInstanceOf(CloseTimeoutError);
    expect((problem as Error).message).toContain(
      'did not confirm the close of the session; the connection was dropped',
    );
    expect([harness.client.closeCount, harness.session.isAlive()]).toEqual([0, false]);
  });

  it('does not report a loss during the close', async () => {
    const harness = await SessionHarness.opened();
    const closing = harness.session.close();
    harness.client.emit('connection_lost', new Error('gone'));
    harness.client.emit('close');
    await closing;
    expect(harness.reported).toEqual([]);
    expect(harness.session.isAlive()).toBe(false);
  });

  it('does nothing before the session was opened, and nothing can be sent', async () => {
    const harness = new SessionHarness();
    const attempt = harness.publish();
    expect(await harness.session.close()).toBeUndefined();
    await nextTurn();
    expect([attempt.outcome, harness.session.outbound()]).toEqual(['not-sent', undefined]);
  });
});

describe('a subscription in a session', () => {
  it('uses its subject, group and start position, and forwards the message bytes', async () => {
    const harness = await SessionHarness.opened();
    const received: string[] = [];
    const receiver = (bytes: Buffer, from: number, to: number): boolean => {
      received.push(bytes.toString('latin1', from, to));
      return true;
    };
    const plain = harness.session.subscribe(plainRequest, 'first', receiver);
    const grouped = harness.session.subscribe({ ...plainRequest, queueGroup: 'g' }, { sequence: 7 }, receiver);
    const [first, second] = harness.client.subscriptions;
    expect([plain, grouped]).toEqual([first, second]);
    expect([first!.subject, first!.queueGroup, second!.queueGroup]).toEqual(['orders', undefined, 'g']);
    expect(second!.options['StartAtSequence']).toBe(7);
    harness.nats.receive(first!.inboxSub, Buffer.from('one'));
    harness.nats.receive(second!.inboxSub, Buffer.from('two'));
    harness.session.stopReceiving(first!.inboxSub);
    harness.nats.receive(first!.inboxSub, Buffer.from('three'));
    expect(received).toEqual(['one', 'two']);
    // A message that the client has parsed arrives as a string with one character per byte.
    second!.onParsed('f\xfcnf');
    expect(received[2]).toBe('f\xfcnf');
  });

  it('leaves no callback on the client that would keep its receiver in memory', async () => {
    const harness = await SessionHarness.opened();
    const received: Buffer[] = [];
    harness.session.subscribe(plainRequest, 'first', (bytes) => received.push(bytes) > 0);
    harness.client.processMsg()('late');
    expect(received).toEqual([]);
  });
});

describe('the clock of a session', () => {
  it("is the driver's clock", async () => {
    const clock = new FakeClock();
    const harness = await SessionHarness.opened({ clock });
    expect(harness.session.clock).toBe(clock);
    expect(harness.session.native).toBe(harness.client);
  });
});
