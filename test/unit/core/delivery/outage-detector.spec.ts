import { describe, expect, it } from 'vitest';
import { OutageDetector } from '../../../../lib/core/delivery/outage-detector.js';
import type { Suspicion } from '../../../../lib/core/delivery/outage-detector.js';

describe('an outage', () => {
  it('speaks against no event, however often it fails', () => {
    const { watch, fail } = scene();
    let suspicion: Suspicion | undefined;
    for (let count = 0; count < 100; count += 1) suspicion = fail(suspicion);
    expect(suspicion).toMatchObject({ passedCount: 0, failures: 0 });
    expect(watch.isAtFault(suspicion as Suspicion)).toBe(false);
  });

  it('that ends for a moment speaks against no event yet', () => {
    const { watch, fail } = scene();
    let suspicion = fail(undefined);
    watch.succeeded();
    suspicion = fail(suspicion);
    suspicion = fail(suspicion);
    expect(watch.isAtFault(suspicion)).toBe(false);
  });

  it('that ends for many short moments speaks against no event, since others pass that had failed as often', () => {
    const { watch, fail } = scene();
    let suspicion: Suspicion | undefined;
    for (let moment = 1; moment <= 10; moment += 1) {
      for (let count = 0; count < 10; count += 1) suspicion = fail(suspicion);
      expect(watch.isAtFault(suspicion as Suspicion)).toBe(false);
      watch.succeeded(moment * 10);
      watch.succeeded();
    }
  });

  it('is one after ten failures in a row, and ends when an event passes', () => {
    const { watch, fail } = scene();
    for (let count = 0; count < 9; count += 1) fail(undefined);
    expect(watch.isOutage()).toBe(false);
    fail(undefined);
    expect(watch.isOutage()).toBe(true);
    watch.succeeded();
    expect(watch.isOutage()).toBe(false);
  });

  it('is worth ten lines, then one in each ack wait', () => {
    const { watch, clock } = scene();
    const lines = (failures: number) =>
      Array.from({ length: failures }, () => watch.isRepeated()).filter((one) => !one);
    expect(lines(100)).toHaveLength(11);
    clock.nowMs += 1_000;
    expect(lines(100)).toHaveLength(1);
    watch.succeeded();
    expect(lines(5)).toHaveLength(5);
  });

  it('is over if nothing has failed for two ack waits', () => {
    const { watch, fail, clock } = scene();
    for (let count = 0; count < 10; count += 1) fail(undefined);
    clock.nowMs += 2_000;
    expect(watch.isOutage()).toBe(false);
  });
});

it('an event that fails while others pass is at fault', () => {
  const { watch, fail } = scene();
  let suspicion = fail(undefined);
  for (let count = 0; count < 3; count += 1) {
    expect(watch.isAtFault(suspicion)).toBe(false);
    watch.succeeded();
    suspicion = fail(suspicion);
  }
  expect(watch.isAtFault(suspicion)).toBe(true);
});

function scene() {
  const clock = { nowMs: 0 };
  const watch = new OutageDetector({ maxDeliveries: 10, ackWaitMs: 1_000 }, () => clock.nowMs);
  const fail = (before: Suspicion | undefined): Suspicion => {
    watch.failed();
    return watch.suspect(before);
  };
  return { watch, clock, fail };
}
