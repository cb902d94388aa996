// A broker that stores subjects independently: one may have no leader while the others are healthy.
import { describe, expect, it } from 'vitest';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import { LedgerHarness } from './ledger-harness.js';

const ackTimeoutMs = 1_000;
const noticedMs = 1_250;
const dead = { subject: 'dead' };
const noStream = new PublishRefusedError('dead', 'no stream accepts it at the moment', { retryable: true });

function connected(options = {}): Promise<LedgerHarness> {
  return LedgerHarness.connected({ ackTimeoutMs, publishTimeoutMs: 30_000, ...options }, { ordersAcksBySubject: true });
}

const ackAll = (harness: LedgerHarness, subject: string): void =>
  harness.driver.openAttempts.filter((attempt) => attempt.subject === subject).forEach((attempt) => attempt.ack());

describe('a subject that gets no acks', () => {
  it('does not block publishes to other subjects', async () => {
    const harness = await connected();
    harness.publish('a', dead);
    harness.clock.advanceSync(noticedMs);
    harness.publish('b', dead);
    const other = harness.publish('c');
    expect(harness.sent).toEqual(['a', 'a', 'c']);
    harness.attemptAt('c').ack();
    expect(other.receipt?.attempts).toBe(1);
  });

  it('does not block other subjects when its publishes are rejected either', async () => {
    const harness = await connected();
    harness.publish('a', dead);
    harness.attemptAt('a').refuse(noStream);
    harness.publish('b', dead);
    harness.publish('c');
    expect(harness.sent).toEqual(['a', 'c']);
    harness.clock.advanceSync(250);
    expect(harness.sent).toEqual(['a', 'c', 'a']);
  });

  it('is not considered lost because another subject is acked', async () => {
    const harness = await connected();
    harness.publish('a', dead);
    harness.publish('b', dead);
    harness.clock.advanceSync(noticedMs);
    harness.publish('c');
    ackAll(harness, 'ticket:created');
    expect(harness.sent).toEqual(['a', 'b', 'a', 'c']);
    harness.attemptAt('a').ack();
    expect(harness.sent).toEqual(['a', 'b', 'a', 'c', 'b']);
  });

  it('stops counting against the window once the stall is detected', async () => {
    const harness = await connected({ maxPublishInFlight: 2 });
    harness.publish('a', dead);
    harness.publish('b', dead);
    harness.publish('c');
    harness.publish('d');
    harness.publish('e');
    expect(harness.sent).toEqual(['a', 'b']);
    harness.clock.advanceSync(noticedMs);
    expect(harness.sent).toEqual(['a', 'b', 'a', 'c', 'd']);
    harness.attemptAt('c').ack();
    expect(harness.sent).toEqual(['a', 'b', 'a', 'c', 'd', 'e']);
  });

  it('counts against the window again once it recovers', async () => {
    const harness = await connected({ maxPublishInFlight: 2 });
    harness.publish('a', dead);
    harness.publish('b', dead);
    harness.clock.advanceSync(noticedMs);
    harness.publish('c');
    harness.attemptAt('a').ack();
    harness.publish('d');
    expect(harness.sent).toEqual(['a', 'b', 'a', 'c', 'b']);
    harness.attemptAt('c').ack();
    expect(harness.sent.at(-1)).toBe('d');
  });

  it('times out while publishes to other subjects are stored', async () => {
    const harness = await connected({ publishTimeoutMs: 5_000, maxPublishInFlight: 2 });
    const lost = harness.publish('a', dead);
    for (let turn = 0; turn < 20; turn += 1) {
      harness.publish(`c${turn}`);
      ackAll(harness, 'ticket:created');
      harness.clock.advanceSync(250);
    }
    expect(lost.error?.code).toBe('STAN_PUBLISH_TIMEOUT');
    expect(harness.reported.filter(({ error }) => error === undefined)).toHaveLength(20);
    expect(harness.ledger.pendingCount).toBe(0);
    expect(harness.ledger.pendingBytes).toBe(0);
    harness.publishAll('x', 'y', 'z');
    expect(harness.sent.slice(-2), 'the window is as large as before').toEqual(['x', 'y']);
  });
});

describe('publishes to several subjects', () => {
  it('take turns when the window is full', async () => {
    const harness = await connected({ maxPublishInFlight: 1 });
    for (const name of ['a1', 'a2', 'a3']) harness.publish(name, { subject: 'a' });
    for (const name of ['b1', 'b2']) harness.publish(name, { subject: 'b' });
    for (let turn = 0; turn < 5; turn += 1) harness.driver.openAttempts[0]?.ack();
    expect(harness.sent).toEqual(['a1', 'a2', 'b1', 'a3', 'b2']);
    expect(harness.ledger.pendingCount).toBe(0);
  });

  it('are resent after a lost connection, in order per subject and before waiting ones', async () => {
    const harness = await connected({ maxPublishInFlight: 4 });
    for (const name of ['1', '2', '3']) {
      harness.publish(`a${name}`, { subject: 'a' });
      harness.publish(`b${name}`, { subject: 'b' });
    }
    expect(harness.sent).toEqual(['a1', 'b1', 'a2', 'b2']);
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    const again = harness.sent.slice(4);
    expect(again).toEqual(['a1', 'a2', 'b1', 'b2']);
    for (let turn = 0; turn < 10; turn += 1) harness.driver.openAttempts.forEach((attempt) => attempt.ack());
    const last = harness.sent.slice(8);
    expect([...last].sort()).toEqual(['a3', 'b3']);
    expect(harness.ledger.pendingCount).toBe(0);
  });

  it('all settle, however many subjects there are', async () => {
    const harness = await connected({ maxPublishInFlight: 100 });
    const names = Array.from({ length: 1_500 }, (_, index) => `e${index}`);
    for (const name of names) harness.publish(name, { subject: name });
    while (harness.driver.openAttempts.length > 0) harness.driver.openAttempts[0]!.ack();
    expect(harness.reported).toHaveLength(names.length);
    await harness.ledger.drain();
    harness.clock.advanceSync(60_000);
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('all fail when the client is closed', async () => {
    const harness = await connected({ maxPublishInFlight: 1 });
    harness.publish('a', { subject: 'a' });
    harness.publish('b', { subject: 'b' });
    harness.ledger.close();
    expect(harness.reported.map(({ name, error }) => [name, error?.code])).toEqual([
      ['a', 'STAN_CLOSED'],
      ['b', 'STAN_CLOSED'],
    ]);
    expect(harness.clock.pendingCount()).toBe(0);
  });
});

describe('with a server that acks all publishes in order', () => {
  const stan = (): Promise<LedgerHarness> => LedgerHarness.connected({ ackTimeoutMs, publishTimeoutMs: 30_000 });

  it('a stalled subject does not block others, since its channel may be on another server', async () => {
    const harness = await stan();
    harness.publish('a', dead);
    harness.clock.advanceSync(noticedMs);
    const other = harness.publish('b');
    harness.attemptAt('b').ack();
    expect(other.receipt?.attempts).toBe(1);
    harness.clock.advanceSync(noticedMs);
    expect(harness.sent).toEqual(['a', 'a', 'b', 'a']);
  });

  it('only the oldest publish is resent while nothing is acked, to limit duplicates', async () => {
    const harness = await stan();
    for (const data of ['a', 'b', 'c']) harness.publish(data, { subject: data });
    harness.clock.advanceSync(noticedMs);
    expect(harness.sent).toEqual(['a', 'b', 'c', 'a']);
    // The server was only slow: it acks the first attempts, in order.
    for (let count = 0; count < 3; count += 1) harness.driver.openAttempts[0]!.ack();
    harness.clock.advanceSync(noticedMs);
    expect(harness.sent).toEqual(['a', 'b', 'c', 'a']);
  });

  it('earlier publishes to other subjects are resent as soon as a probe proves a loss', async () => {
    const harness = await stan();
    for (const data of ['a', 'b', 'c']) harness.publish(data, { subject: data });
    harness.clock.advanceSync(noticedMs);
    harness.driver.openAttempts.at(-1)!.ack();
    expect(harness.sent).toEqual(['a', 'b', 'c', 'a', 'b', 'c']);
  });
});
