import { describe, expect, it } from 'vitest';
import { OutageDetector } from '../../../../../lib/core/delivery/failures/outage-detector.js';
import type { FailureTally } from '../../../../../lib/core/delivery/failures/outage-detector.js';

const bug = new TypeError('no customer');
const refused = new Error('connect ECONNREFUSED');

describe('an event is at fault', () => {
  it('after three failures on a quiet subject', () => {
    const { fail } = setUp();
    expect([fail(1), fail(1), fail(1)]).toEqual([false, false, true]);
  });

  it('after fewer failures if maxDeliveries is lower', () => {
    const { fail } = setUp(2);
    expect([fail(1), fail(1)]).toEqual([false, true]);
  });

  it('even for connection errors, if others succeed between them', () => {
    const { detector, fail } = setUp();
    const verdicts = [1, 2, 3, 4].map(() => {
      detector.succeeded();
      return fail(1, refused);
    });
    expect(verdicts).toEqual([false, false, false, true]);
  });
});

describe('an event is not at fault', () => {
  it('for connection errors while nothing succeeds', () => {
    const { fail } = setUp();
    for (let count = 0; count < 100; count += 1) expect(fail(1, refused)).toBe(false);
  });

  it('for any error while three different events fail', () => {
    const { fail } = setUp();
    for (let count = 0; count < 100; count += 1) expect(fail(count % 3)).toBe(false);
  });

  it('after two others were given up without a success since', () => {
    const { detector, fail } = setUp();
    for (const sequence of [1, 1, 1, 2, 2, 2]) fail(sequence);
    expect([fail(3), fail(3), fail(3), fail(3)]).not.toContain(true);
    detector.succeeded();
    expect([fail(3), fail(3), fail(3)]).toEqual([false, false, true]);
  });

  it('for being deferred, even while others succeed', () => {
    const { detector, fail } = setUp();
    for (let count = 0; count < 20; count += 1) {
      detector.succeeded();
      expect(fail(1, bug, true)).toBe(false);
    }
  });

  it('if an outage ends for one moment', () => {
    const { detector, fail } = setUp();
    fail(1, refused);
    detector.succeeded();
    expect([fail(1, refused), fail(1, refused), fail(1, refused)]).not.toContain(true);
  });

  it('while others succeed that had failed as often, as behind a rate limit', () => {
    const { detector, fail } = setUp();
    for (let round = 0; round < 20; round += 1) {
      detector.succeeded(5);
      expect(fail(1)).toBe(false);
    }
  });
});

describe('an outage', () => {
  it('is reported after ten failures in a row, until an event succeeds', () => {
    const { detector, fail } = setUp();
    for (let count = 0; count < 9; count += 1) fail(1, refused);
    expect(detector.isOutage()).toBe(false);
    fail(1, refused);
    expect(detector.isOutage()).toBe(true);
    detector.succeeded();
    expect(detector.isOutage()).toBe(false);
  });

  it("is not reported if the last failure was the event's own", () => {
    const { detector, fail } = setUp();
    for (let count = 0; count < 20; count += 1) fail(1, refused);
    fail(1);
    expect(detector.isOutage()).toBe(false);
  });

  it('is over if nothing has failed for two ack waits', () => {
    const { detector, fail, clock } = setUp();
    for (let count = 0; count < 10; count += 1) fail(count);
    clock.nowMs += 1_999;
    expect(detector.isOutage()).toBe(true);
    clock.nowMs += 1;
    expect(detector.isOutage()).toBe(false);
  });

  it('logs ten lines, then one per ack wait', () => {
    const { detector, clock } = setUp();
    const lines = (failures: number) =>
      Array.from({ length: failures }, () => detector.isRepeated()).filter((isRepeated) => !isRepeated);
    expect(lines(100)).toHaveLength(11);
    clock.nowMs += 1_000;
    expect(lines(100)).toHaveLength(1);
    detector.succeeded();
    expect(lines(5)).toHaveLength(5);
  });
});

function setUp(maxDeliveries = 10) {
  const clock = { nowMs: 0 };
  const detector = new OutageDetector({ maxDeliveries, ackWaitMs: 1_000 }, () => clock.nowMs);
  const tallies = new Map<number, FailureTally>();
  /** Fails an event once, and returns whether it is at fault now. */
  const fail = (sequence: number, error: Error = bug, isExempt = false): boolean => {
    const tally = detector.assess({ sequence, errors: [error], isExempt }, tallies.get(sequence));
    tallies.set(sequence, tally);
    detector.recordFailedDelivery();
    return detector.isAtFault(tally);
  };
  return { detector, clock, fail };
}
