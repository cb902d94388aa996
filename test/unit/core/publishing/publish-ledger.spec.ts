import { describe, expect, it } from 'vitest';
import { OutageDetector } from '../../../../lib/core/delivery/failures/outage-detector.js';
import { InvalidSubjectError } from '../../../../lib/core/errors/options.js';
import { NotConnectedError, SessionLostError, StanClosedError } from '../../../../lib/core/errors/connection.js';
import {
  PayloadTooLargeError,
  PublishBufferFullError,
  PublishRefusedError,
  PublishTimeoutError,
} from '../../../../lib/core/errors/publish.js';
import { publishOverheadBytes } from '../../../../lib/core/publishing/publish-ledger.js';
import { nextTurn } from '../../../support/wait.js';
import { LedgerHarness } from './ledger-harness.js';

describe('a publish', () => {
  it('succeeds with a receipt once the server has acked it, and not before', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    await nextTurn();
    expect(published.timesReported).toBe(0);
    harness.attemptAt('a').ack();
    expect(published).toMatchObject({ error: undefined, timesReported: 1 });
    expect(published.receipt).toEqual({
      guid: harness.driver.attempts[0]!.guid,
      subject: 'ticket:created',
      attempts: 1,
    });
  });

  it('fails immediately when the server rejects it permanently', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    harness.attemptAt('a').refuse(new PublishRefusedError('ticket:created', 'too many channels'));
    expect(published.error).toBeInstanceOf(PublishRefusedError);
    expect(published.error).toMatchObject({ reason: 'too many channels', mayBeStored: false });
    expect(harness.ledger.pendingCount).toBe(0);
  });

  it('waits for the first session', async () => {
    const harness = new LedgerHarness();
    const published = harness.publish('a');
    expect(harness.sent).toEqual([]);
    await harness.driver.connect();
    expect(harness.sent).toEqual(['a']);
    harness.attemptAt('a').ack();
    expect(published.receipt?.attempts).toBe(1);
  });

  it.each(['', 'a..b', '.a', 'a.', 'a.*', 'a.>', 'a b', 'a\r\nPUB x 0', 'a/b', 'x'.repeat(5_000)])(
    'to the subject %j is rejected before anything is sent',
    async (subject) => {
      const harness = await LedgerHarness.connected();
      const published = harness.publish('a', { subject });
      expect(published.timesReported).toBe(0);
      await nextTurn();
      expect(published.error).toBeInstanceOf(InvalidSubjectError);
      expect(harness.sent).toEqual([]);
    },
  );
});

describe('the size of a payload', () => {
  const limit = 2_000;

  it("may equal the server's limit exactly", async () => {
    const harness = await LedgerHarness.connected({}, { maxPayloadBytes: limit });
    harness.publish('fits', { data: new Uint8Array(limit) });
    expect(harness.driver.attempts).toHaveLength(1);
  });

  it('is rejected one byte above the limit, with the limit in the error, and nothing is sent', async () => {
    const harness = await LedgerHarness.connected({}, { maxPayloadBytes: limit });
    const published = harness.publish('too large', { data: new Uint8Array(limit + 1) });
    await nextTurn();
    expect(published.error).toBeInstanceOf(PayloadTooLargeError);
    expect(published.error).toMatchObject({ sizeBytes: limit + 1, limitBytes: limit });
    expect(harness.sent).toEqual([]);
  });

  it('is checked again when the first session reports the limit', async () => {
    const harness = new LedgerHarness({}, { maxPayloadBytes: limit });
    const [large, small] = [harness.publish('large', { data: new Uint8Array(limit + 1) }), harness.publish('small')];
    await harness.driver.connect();
    expect(large.error).toBeInstanceOf(PayloadTooLargeError);
    expect(harness.sent).toEqual(['small']);
    expect(small.timesReported).toBe(0);
  });

  it('is checked again when a later session has a smaller limit', async () => {
    const harness = await LedgerHarness.connected({}, { maxPayloadBytes: limit });
    const published = harness.publish('large', { data: new Uint8Array(limit) });
    harness.driver.loseSession();
    harness.driver.restoreSession({ maxPayloadBytes: limit - 1 });
    await nextTurn();
    expect(published.error).toBeInstanceOf(PayloadTooLargeError);
    expect(harness.driver.attempts).toHaveLength(1);
  });
});

describe('the in-flight window', () => {
  it('holds back publishes beyond maxPublishInFlight, and sends one per ack', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 2 });
    harness.publishAll('a', 'b', 'c', 'd');
    expect(harness.openTexts).toEqual(['a', 'b']);
    harness.attemptAt('b').ack();
    expect(harness.openTexts).toEqual(['a', 'c']);
    harness.attemptAt('a').ack();
    expect(harness.openTexts).toEqual(['c', 'd']);
  });

  it('also sends one per rejection and per timeout', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 1, publishTimeoutMs: 1_000 });
    harness.publish('a');
    harness.clock.advanceSync(500);
    harness.publishAll('b', 'c');
    harness.attemptAt('a').refuse();
    expect(harness.sent).toEqual(['a', 'b']);
    harness.clock.advanceSync(1_000);
    expect(harness.reported.map(({ error }) => error?.code)).toEqual([
      'STAN_PUBLISH_REFUSED',
      'STAN_PUBLISH_TIMEOUT',
      'STAN_PUBLISH_TIMEOUT',
    ]);
  });

  it('stores 10 000 simultaneous publishes, each once and in order', async () => {
    const harness = await LedgerHarness.connected({}, { acksAtOnce: true });
    for (let index = 0; index < 10_000; index += 1) harness.publish(String(index));
    await harness.ledger.drain();
    expect(harness.driver.attempts).toHaveLength(10_000);
    expect(harness.reported.every(({ receipt, timesReported }) => receipt?.attempts === 1 && timesReported === 1)).toBe(
      true,
    );
    expect(harness.sent.every((text, index) => text === String(index))).toBe(true);
  });
});

describe('the publish buffer', () => {
  const options = { maxPendingPublishBytes: 3 * (publishOverheadBytes + 100), maxPublishInFlight: 1 };
  const data = new Uint8Array(100);

  it('immediately rejects a publish that does not fit, and accepts more once there is room', async () => {
    const harness = await LedgerHarness.connected(options);
    const [, , , fourth] = ['a', 'b', 'c', 'd'].map((name) => harness.publish(name, { data }));
    await nextTurn();
    expect(fourth?.error).toBeInstanceOf(PublishBufferFullError);
    expect(fourth?.error).toMatchObject({ limitBytes: options.maxPendingPublishBytes });
    harness.driver.openAttempts[0]!.ack();
    const fifth = harness.publish('e', { data });
    await nextTurn();
    expect(fifth.timesReported).toBe(0);
    expect(harness.ledger.pendingCount).toBe(3);
  });

  it('is empty again once everything is settled', async () => {
    const harness = await LedgerHarness.connected(options);
    harness.publishAll('a', 'b');
    harness.driver.openAttempts[0]!.ack();
    harness.driver.openAttempts[0]!.refuse();
    expect(harness.ledger.pendingBytes).toBe(0);
  });
});

describe('when the session is lost, the ledger', () => {
  it('resends all unacked publishes in the next session, in order and before newer ones', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 3 });
    const [a, b] = harness.publishAll('a', 'b', 'c', 'd');
    harness.attemptAt('b').ack();
    harness.driver.loseSession();
    harness.publish('e');
    expect(a!.timesReported).toBe(0);
    harness.driver.restoreSession();
    expect(harness.sent).toEqual(['a', 'b', 'c', 'd', 'a', 'c', 'd']);
    harness.attemptAt('a').ack();
    expect(a!.receipt?.attempts).toBe(2);
    expect(b!.receipt?.attempts).toBe(1);
    expect(harness.sent.at(-1)).toBe('e');
  });

  it('holds a publish rejected for an unknown client until the next session', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    harness.attemptAt('a').refuse(new SessionLostError('orders-0', 'the server no longer knows this client'));
    expect(published.timesReported).toBe(0);
    expect(harness.sent).toEqual(['a']);
    harness.driver.loseSession();
    harness.driver.restoreSession();
    harness.attemptAt('a').ack();
    expect(published.receipt?.attempts).toBe(2);
  });

  it('does not count an attempt that never left the process', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    harness.attemptAt('a').fail('not-sent', new NotConnectedError('publish'));
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    harness.attemptAt('a').ack();
    expect(published.receipt?.attempts).toBe(1);
  });

  it('does not send publishes that have timed out meanwhile', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const published = harness.publish('a');
    harness.driver.loseSession();
    harness.clock.advanceSync(1_000);
    harness.driver.restoreSession();
    expect(published.error).toBeInstanceOf(PublishTimeoutError);
    expect(harness.sent).toEqual(['a']);
  });
});

describe('when the transport is lost but the session survives, the ledger', () => {
  it('resends unacked publishes', async () => {
    const harness = await LedgerHarness.connected();
    harness.publishAll('a', 'b');
    harness.driver.loseTransport();
    harness.publish('c');
    harness.driver.restoreTransport();
    expect(harness.sent).toEqual(['a', 'b', 'a', 'b', 'c']);
  });

  it('accepts a late ack of the earlier attempt, and ignores the ack of the later one', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    const [first] = harness.driver.attempts;
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    first!.ack();
    expect(published.receipt).toEqual({ guid: first!.guid, subject: 'ticket:created', attempts: 2 });
    harness.attemptAt('a').ack();
    expect(published.timesReported).toBe(1);
  });

  it('keeps waiting when the earlier attempt is rejected, since the later one may be stored', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    const [first] = harness.driver.attempts;
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    first!.refuse(new PublishRefusedError('ticket:created', 'disk full'));
    expect(published.timesReported).toBe(0);
    harness.attemptAt('a').ack();
    expect(published.receipt?.attempts).toBe(2);
  });

  it('lets the later attempt decide when the earlier one fails, and reports the event as possibly stored', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    const [first] = harness.driver.attempts;
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    first!.fail('unknown', new SessionLostError('orders-0', 'gone'));
    expect(published.timesReported).toBe(0);
    harness.attemptAt('a').refuse(new PublishRefusedError('ticket:created', 'disk full'));
    expect(published.error).toMatchObject({ code: 'STAN_PUBLISH_REFUSED', reason: 'disk full', mayBeStored: true });
  });
});

describe('after publishTimeoutMs, a publish', () => {
  it('fails as certainly not stored when it was never sent', () => {
    const harness = new LedgerHarness({ publishTimeoutMs: 1_000 });
    const published = harness.publish('a');
    harness.clock.advanceSync(999);
    expect(published.timesReported).toBe(0);
    harness.clock.advanceSync(1);
    expect(published.error).toBeInstanceOf(PublishTimeoutError);
    expect(published.error).toMatchObject({ attempts: 0, mayBeStored: false, timeoutMs: 1_000 });
  });

  it('fails as possibly stored when it was sent, and a late ack changes nothing', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const published = harness.publish('a');
    harness.clock.advanceSync(1_000);
    expect(published.error).toMatchObject({ attempts: 1, mayBeStored: true });
    harness.driver.attempts[0]!.ack();
    expect(published).toMatchObject({ receipt: undefined, timesReported: 1 });
  });

  it('fails as not stored when every attempt was rejected', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const cause = new SessionLostError('orders-0', 'the server no longer knows this client');
    const published = harness.publish('a');
    harness.attemptAt('a').refuse(cause);
    harness.clock.advanceSync(1_000);
    expect(published.error).toMatchObject({ attempts: 1, mayBeStored: false, cause });
  });

  it('does not affect the timeouts of later publishes', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const [first, second] = [harness.publish('a'), (harness.clock.advanceSync(600), harness.publish('b'))];
    harness.clock.advanceSync(400);
    expect([first.timesReported, second.timesReported]).toEqual([1, 0]);
    harness.clock.advanceSync(600);
    expect(second.timesReported).toBe(1);
  });

  it('shares one deadline timer and one ack timer with all others, which keep the process alive only while needed', async () => {
    const harness = await LedgerHarness.connected();
    harness.publishAll('a', 'b', 'c');
    expect(harness.clock.pendingCount()).toBe(2);
    expect(harness.clock.keepsProcessAlive).toBe(true);
    for (const attempt of harness.driver.openAttempts) attempt.ack();
    expect(harness.clock.keepsProcessAlive).toBe(false);
    harness.publish('d');
    expect(harness.clock.keepsProcessAlive).toBe(true);
    harness.ledger.close();
    expect(harness.clock.pendingCount()).toBe(0);
  });
});

describe('when the driver has given up, the ledger', () => {
  it('fails all pending publishes, oldest first, and later ones immediately', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 1 });
    harness.publishAll('a', 'b');
    const cause = new SessionLostError('orders-0', 'replaced');
    harness.driver.giveUp(cause);
    expect(harness.reported.map(({ name }) => name)).toEqual(['a', 'b']);
    expect(harness.reported[0]!.error).toMatchObject({ code: 'STAN_NOT_CONNECTED', mayBeStored: true, cause });
    expect(harness.reported[1]!.error).toMatchObject({ code: 'STAN_NOT_CONNECTED', mayBeStored: false, cause });
    const later = harness.publish('c');
    await nextTurn();
    expect(later.error).toBeInstanceOf(NotConnectedError);
  });
});

describe('close', () => {
  it('fails all pending and later publishes, and removes its listeners', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 1 });
    harness.publishAll('a', 'b');
    harness.ledger.close();
    harness.ledger.close();
    expect(harness.reported.map(({ error }) => error)).toEqual([
      expect.objectContaining({ code: 'STAN_CLOSED', mayBeStored: true }),
      expect.objectContaining({ code: 'STAN_CLOSED', mayBeStored: false }),
    ]);
    const later = harness.publish('c');
    await nextTurn();
    expect(later.error).toBeInstanceOf(StanClosedError);
    expect(harness.driver.listenerCount).toBe(0);
    expect(harness.sent).toEqual(['a']);
  });

  it('happens automatically when the driver is closed', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    await harness.driver.close();
    expect(published.error).toMatchObject({ code: 'STAN_CLOSED', mayBeStored: true });
    expect(harness.driver.listenerCount).toBe(0);
  });
});

describe('drain', () => {
  it('resolves once every publish has settled', async () => {
    const harness = await LedgerHarness.connected();
    let isDrained = false;
    harness.publishAll('a', 'b');
    const drained = harness.ledger.drain().then(() => (isDrained = true));
    harness.attemptAt('a').ack();
    await nextTurn();
    expect(isDrained).toBe(false);
    harness.attemptAt('b').refuse();
    await drained;
    await harness.ledger.drain();
  });
});

describe('a publisher that publishes again from its callback', () => {
  it('gets an outcome for each publish, even when all of them fail', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    let again: string | undefined;
    harness.ledger.publish('ticket:created', Buffer.from('a'), {
      settle: () => {
        harness.ledger.publish('ticket:created', Buffer.from('b'), { settle: (error) => (again = error?.code) });
      },
    });
    harness.clock.advanceSync(1_000);
    expect(harness.sent).toEqual(['a', 'b']);
    harness.clock.advanceSync(1_000);
    expect(again).toBe('STAN_PUBLISH_TIMEOUT');
  });
});

describe('a full publish buffer', () => {
  const options = { maxPendingPublishBytes: 2_000, ackTimeoutMs: 4_000, publishTimeoutMs: 30_000 };

  async function overflow(harness: LedgerHarness) {
    const burst = harness.publishAll(...'abcdefghij');
    await nextTurn();
    expect(burst.at(-1).error).toBeInstanceOf(PublishBufferFullError);
    return burst.at(-1).error;
  }

  /** Whether the last of these errors, one for each delivery of an event, is treated as an outage. */
  function endsInOutage(errors: unknown[], verdict?: boolean) {
    const detector = new OutageDetector({ maxDeliveries: 1, ackWaitMs: 30_000, isOutage: () => verdict }, () => 0);
    const tallies = [];
    for (const error of errors)
      tallies.push(detector.assess({ sequence: 1, errors: [error], isExempt: false }, tallies.at(-1)));
    return tallies.at(-1).ownFailures === (tallies.at(-2)?.ownFailures ?? 0);
  }

  function isOutage(error: unknown, deliveries = 2, verdict?: boolean) {
    return endsInOutage(deliveries === 1 ? [error] : [new PublishBufferFullError(1, 1), error], verdict);
  }

  it('is an outage in the first delivery, since the broker may have just gone silent', async () => {
    expect(isOutage(await overflow(await LedgerHarness.connected(options)), 1)).toBe(true);
  });

  it('is what the option isOutage says', async () => {
    const error = await overflow(await LedgerHarness.connected(options));
    expect([isOutage(error, 1, false), isOutage(error, 2, true)]).toEqual([false, true]);
  });

  it('rejects with the same fields as an error that a test constructs', async () => {
    const error = await overflow(await LedgerHarness.connected(options));
    expect(Object.keys(error)).toEqual(Object.keys(new PublishBufferFullError(1, 1)));
  });

  it('is no outage if a burst has filled it, and advises chunks', async () => {
    const error = await overflow(await LedgerHarness.connected(options));
    expect(isOutage(error)).toBe(false);
    expect(error.message).toContain('chunks');
  });

  it('is no outage even if bursts fail many different events in a row', async () => {
    const errors = [new Error('not sent', { cause: await overflow(await LedgerHarness.connected(options)) })];
    const detector = new OutageDetector({ maxDeliveries: 10, ackWaitMs: 30_000 }, () => 0);
    const tallies = [1, 2, 3, 4].map((sequence) =>
      detector.assess(
        { sequence, errors, isExempt: false },
        { ownFailures: 0, successes: 0, recoveries: 0, backlogId: 0 },
      ),
    );
    expect(tallies.map(({ ownFailures }) => ownFailures)).toEqual([1, 1, 1, 1]);
  });

  it.each([0, 2])(
    'is no outage if an ack arrives in each burst, and %d publishes stay pending between them',
    async (left) => {
      const harness = await LedgerHarness.connected(options);
      const fanOut = () => {
        while (harness.ledger.pendingCount > left) harness.driver.openAttempts[0].ack();
        harness.publishAll(...'abcdef');
        harness.driver.openAttempts[0].ack();
        return overflow(harness);
      };
      expect(endsInOutage([await fanOut(), await fanOut()])).toBe(false);
    },
  );

  it('is no outage if a single event is larger than the buffer', async () => {
    const harness = await LedgerHarness.connected(options);
    const publishes = harness.publishAll('a'.repeat(3_000), 'a'.repeat(3_000));
    await nextTurn();
    expect(endsInOutage(publishes.map(({ error }) => error))).toBe(false);
  });

  it('is an outage if another publisher keeps it full between the deliveries, although the broker acks', async () => {
    const harness = await LedgerHarness.connected(options);
    const first = await overflow(harness);
    for (let count = 0; count < 20; count += 1) {
      harness.driver.openAttempts[0].ack();
      harness.publish('bulk');
    }
    const last = await overflow(harness);
    expect(endsInOutage([first, last])).toBe(true);
    expect(endsInOutage([first, new Error('timed out'), last])).toBe(true);
  });

  it('is an outage while the client is not connected', async () => {
    expect(isOutage(await overflow(new LedgerHarness(options)))).toBe(true);
  });

  it.each([2_000, 5_000, 40_000])(
    'is an outage after %d ms without an ack, until the broker acks again',
    async (ms) => {
      const harness = await LedgerHarness.connected(options);
      harness.publish('unacked');
      await harness.clock.advance(ms);
      expect(isOutage(await overflow(harness))).toBe(true);
      while (harness.ledger.pendingCount > 0) harness.driver.openAttempts[0].ack();
      expect(isOutage(await overflow(harness))).toBe(false);
    },
  );
});
