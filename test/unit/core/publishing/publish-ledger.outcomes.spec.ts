import { describe, expect, it } from 'vitest';
import { NotConnectedError, StanClosedError, SessionLostError } from '../../../../lib/core/errors/connection.js';
import { PublishRefusedError, PayloadTooLargeError } from '../../../../lib/core/errors/publish.js';
import { PublishEntry } from '../../../../lib/core/publishing/publish-queue.js';
import { getDefaults } from '../../../../lib/core/options/read-options.js';
import { StanPublishOptions } from '../../../../lib/core/options/publish.js';
import { PublishLedger, publishOverheadBytes } from '../../../../lib/core/publishing/publish-ledger.js';
import { nextTurn } from '../../../support/wait.js';
import { LedgerHarness } from './ledger-harness.js';

const ignored = { settle: () => undefined };

const refusal = new PublishRefusedError('ticket:created', 'disk full');
const lost = new SessionLostError('orders-0', 'gone');

/** A publish with two attempts, of which the first may have stored the event. */
async function triedTwice() {
  const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
  const published = harness.publish('a');
  harness.attemptAt('a').fail('unknown', lost);
  harness.driver.loseSession();
  harness.driver.restoreSession();
  return { harness, published };
}

describe('the attempts of a publish', () => {
  it('share a process-wide unique publish number', async () => {
    const { harness } = await triedTwice();
    harness.publish('b');
    const [first, second, other] = harness.driver.attempts.map(({ id }) => id);
    expect(first).toEqual(expect.any(Number));
    expect(second).toBe(first);
    expect(other).toEqual(expect.any(Number));
    expect(other).not.toBe(first);
  });

  it('are not made while the driver is not ready', async () => {
    const harness = await LedgerHarness.connected({ ackTimeoutMs: 1_000 });
    harness.publish('a');
    harness.driver.fallSilent();
    harness.publish('b');
    harness.clock.advanceSync(10_000);
    expect(harness.driver.calls.publish).toBe(1);
  });
});

describe('a receipt', () => {
  it('marks a duplicate, and omits the field otherwise', async () => {
    const harness = await LedgerHarness.connected();
    const [first, again, plain] = harness.publishAll('a', 'b', 'c');
    harness.attemptAt('a').ack(false);
    harness.attemptAt('b').ack(true);
    harness.attemptAt('c').ack();
    expect(first?.receipt).toEqual({ guid: 'guid-1', subject: 'ticket:created', attempts: 1 });
    expect(again?.receipt).toEqual({ guid: 'guid-2', subject: 'ticket:created', attempts: 1, duplicate: true });
    expect(plain?.receipt).toEqual({ guid: 'guid-3', subject: 'ticket:created', attempts: 1 });
  });
});

describe('a publish without a connection', () => {
  it('times out with the reason why there is no connection', async () => {
    const harness = new LedgerHarness({ publishTimeoutMs: 1_000 });
    const error = new NotConnectedError('connect', { cause: refusal });
    const unsent = harness.publish('a');
    harness.driver.emit({ type: 'connectAttemptFailed', attempt: 1, retryInMs: 1, error });
    harness.clock.advanceSync(1_000);
    expect(unsent.error).toMatchObject({ code: 'STAN_PUBLISH_TIMEOUT', mayBeStored: false, cause: error });
    expect(unsent.error?.message).toContain(error.message);
    await harness.driver.connect();
    const unacked = harness.publish('b');
    harness.clock.advanceSync(1_000);
    expect(unacked.error).toMatchObject({ code: 'STAN_PUBLISH_TIMEOUT', mayBeStored: true });
    expect(unacked.error?.cause).toBeUndefined();
  });
});

describe('an attempt that fails', () => {
  it('with an unknown outcome does not settle the publish before its timeout, whatever the reason', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const published = harness.publish('a');
    harness.attemptAt('a').fail('unknown', refusal);
    expect(published.timesReported).toBe(0);
    harness.clock.advanceSync(1_000);
    expect(published.error).toMatchObject({ code: 'STAN_PUBLISH_TIMEOUT', mayBeStored: true, cause: refusal });
  });

  it('because the driver is closed fails the publish immediately, and names its subject', async () => {
    const harness = await LedgerHarness.connected();
    const [unsent, sent] = harness.publishAll('a', 'b');
    const closed = new StanClosedError('the driver');
    harness.attemptAt('a').fail('not-sent', closed);
    harness.attemptAt('b').fail('unknown', closed);
    expect(unsent?.error).toMatchObject({ code: 'STAN_CLOSED', mayBeStored: false, cause: closed });
    expect(unsent?.error?.message).toContain('publish to "ticket:created"');
    expect(sent?.error).toMatchObject({ code: 'STAN_CLOSED', mayBeStored: true, cause: closed });
  });

  it('with a permanent local error fails the publish with that error', async () => {
    const { harness, published } = await triedTwice();
    const tooLarge = new PayloadTooLargeError('ticket:created', 3_000, 2_000);
    harness.attemptAt('a').refuse(tooLarge);
    expect(published.error).toBe(tooLarge);
  });

  it('with a server rejection passes it on unchanged if no other attempt can have stored the event', async () => {
    const harness = await LedgerHarness.connected();
    const published = harness.publish('a');
    harness.attemptAt('a').refuse(refusal);
    expect(published.error).toBe(refusal);
  });
});

describe('a reply that arrives after the publish has settled', () => {
  it('is ignored, whether it is an ack or a rejection', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000, maxPublishInFlight: 2 });
    const [first, second] = harness.publishAll('a', 'b');
    harness.clock.advanceSync(1_000);
    harness.attemptAt('a').refuse(refusal);
    harness.attemptAt('b').ack();
    expect([first?.timesReported, second?.timesReported]).toEqual([1, 1]);
    expect(harness.ledger).toMatchObject({ pendingCount: 0, pendingBytes: 0 });
    harness.publishAll('c', 'd', 'e');
    expect(harness.openTexts, 'the window is as large as before').toEqual(['c', 'd']);
  });
});

describe('the pending byte count', () => {
  it('includes payloads, headers and a per-publish overhead', async () => {
    const harness = await LedgerHarness.connected();
    harness.ledger.publish('ticket:created', Buffer.from('12345'), ignored, '123');
    harness.ledger.publish('ticket:created', Buffer.from('12'), ignored);
    expect(harness.ledger.pendingBytes).toBe(10 + 2 * publishOverheadBytes);
    for (const attempt of harness.driver.openAttempts) attempt.ack();
    expect(harness.ledger.pendingBytes).toBe(0);
  });
});

describe('the error of an abandoned publish', () => {
  const doubt = '(it was sent, and may be stored)';

  it('says whether the event was sent when the client is closed', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 1 });
    const [sent, waiting] = harness.publishAll('a', 'b');
    harness.ledger.close();
    expect(sent?.error?.message).toContain(`publish to "ticket:created" ${doubt}`);
    expect(waiting?.error?.message).toBe(sent?.error?.message.replace(` ${doubt}`, ''));
    const later = harness.publish('c');
    await nextTurn();
    expect(later.error).toMatchObject({ code: 'STAN_CLOSED', mayBeStored: false });
    expect(later.error?.message).toBe(waiting?.error?.message);
  });

  it('says whether the event was sent when the driver has given up', async () => {
    const harness = await LedgerHarness.connected({ maxPublishInFlight: 1 });
    const [sent, waiting] = harness.publishAll('a', 'b');
    harness.driver.giveUp(lost);
    expect(sent?.error?.message).toContain(`publish to "ticket:created" ${doubt}`);
    expect(waiting?.error?.message).not.toContain(doubt);
    const later = harness.publish('c');
    await nextTurn();
    expect(later.error).toBeInstanceOf(NotConnectedError);
    expect(later.error).toMatchObject({ mayBeStored: false, cause: lost });
    expect(later.error?.message).toBe(waiting?.error?.message);
  });

  it('has no cause property if there was no earlier error', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const [expired] = harness.publishAll('a');
    harness.clock.advanceSync(1_000);
    const closed = harness.publish('b');
    harness.ledger.close();
    expect(expired?.error).not.toHaveProperty('cause');
    expect(closed.error).not.toHaveProperty('cause');
  });
});

describe('the payload size limit', () => {
  const limit = 2_000;
  const data = new Uint8Array(limit);

  it('allows a payload of exactly that size that waited for the first session', async () => {
    const harness = new LedgerHarness({}, { maxPayloadBytes: limit });
    const published = harness.publish('just as large', { data });
    await harness.driver.connect();
    expect(harness.driver.attempts).toHaveLength(1);
    expect(published.timesReported).toBe(0);
  });

  it('is not enforced if the driver does not know it', async () => {
    const harness = await LedgerHarness.connected();
    harness.publish('first', { data });
    harness.driver.maxPayload = undefined;
    harness.publish('second', { data });
    expect(harness.driver.attempts).toHaveLength(2);
    harness.driver.loseTransport();
    harness.driver.restoreTransport();
    expect(harness.driver.attempts).toHaveLength(4);
  });

  it('also applies to a probe, which is not sent if it has become too large', async () => {
    const harness = await LedgerHarness.connected({ ackTimeoutMs: 1_000 }, { maxPayloadBytes: limit });
    const [large, small] = [harness.publish('large', { data }), harness.publish('small')];
    harness.driver.maxPayload = limit - 1;
    harness.clock.advanceSync(1_250);
    await nextTurn();
    expect(large.error).toBeInstanceOf(PayloadTooLargeError);
    expect(harness.driver.calls.publish).toBe(2);
    harness.clock.advanceSync(1_250);
    expect(harness.sent.at(-1)).toBe('small');
    expect(small.timesReported).toBe(0);
  });
});

describe("a publisher's callback", () => {
  it('can close the client on a timeout, and the other publishes still settle', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    let first: string | undefined;
    harness.ledger.publish('ticket:created', Buffer.from('a'), {
      settle: (error) => {
        first = error?.code;
        harness.ledger.close();
      },
    });
    const second = harness.publish('b');
    harness.clock.advanceSync(1_000);
    expect([first, second.error?.code]).toEqual(['STAN_PUBLISH_TIMEOUT', 'STAN_CLOSED']);
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('can publish with an expired deadline, and gets the outcome asynchronously', async () => {
    const harness = await LedgerHarness.connected({ publishTimeoutMs: 1_000 });
    const reportedAtMs: number[] = [];
    const deadline = harness.clock.nowMs() + 1_000;
    const publish = (): void =>
      harness.ledger.publish(
        'ticket:created',
        Buffer.from('a'),
        {
          settle: () => {
            reportedAtMs.push(harness.clock.nowMs() - deadline);
            if (reportedAtMs.length < 3) publish();
          },
        },
        '',
        deadline,
      );
    publish();
    harness.clock.advanceSync(1_010);
    expect(reportedAtMs).toEqual([0, 1, 2]);
  });

  it('can publish on a closed client, and gets the rejection asynchronously', async () => {
    const harness = await LedgerHarness.connected();
    const reported: (string | undefined)[] = [];
    harness.ledger.publish('ticket:created', Buffer.from('a'), {
      settle: (error) => {
        reported.push(error?.code);
        harness.ledger.publish('ticket:created', Buffer.from('b'), { settle: (again) => reported.push(again?.code) });
      },
    });
    harness.ledger.close();
    expect(reported).toEqual(['STAN_CLOSED']);
    await nextTurn();
    expect(reported).toEqual(['STAN_CLOSED', 'STAN_CLOSED']);
  });
});

describe('when nothing is in flight', () => {
  it('no timer is running', async () => {
    const harness = await LedgerHarness.connected();
    harness.publish('a');
    harness.attemptAt('a').ack();
    harness.clock.advanceSync(60_000);
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('no ack timer is running, even if publishes are waiting for a session', async () => {
    const harness = await LedgerHarness.connected({ ackTimeoutMs: 1_000, publishTimeoutMs: 600_000 });
    harness.publish('a');
    harness.attemptAt('a').ack();
    harness.driver.loseSession();
    harness.publish('b');
    harness.clock.advanceSync(60_000);
    expect(harness.clock.pendingCount()).toBe(1);
  });

  it('a settled publish retains neither its payload nor its headers', () => {
    const entry = new PublishEntry('ticket:created', Buffer.from('a'), 0, ignored, 'stan-headers/1?id=1');
    entry.release();
    expect(entry).toMatchObject({ isSettled: true, data: new Uint8Array(0), headerText: '' });
  });
});

describe('a driver without pings', () => {
  it('is not pinged, and the oldest publish is still resent', async () => {
    const { driver, clock } = await LedgerHarness.connected();
    const ledger = new PublishLedger({
      driver: {
        publish: (...attempt) => driver.publish(...attempt),
        isReady: () => driver.isReady(),
        on: (listener) => driver.on(listener),
        maxDataBytes: () => driver.maxDataBytes(),
      },
      options: { ...getDefaults(StanPublishOptions), ackTimeoutMs: 1_000 },
      clock,
    });
    ledger.publish('ticket:created', Buffer.from('a'), ignored);
    clock.advanceSync(1_250);
    expect(driver.attempts).toHaveLength(2);
  });
});
