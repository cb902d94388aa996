import { describe, expect, it } from 'vitest';

import { LostAckDetector } from '../../../../lib/drivers/stan/lost-ack-detector.js';

const ackWaitMs = 1_000;

/** Returns a function that redelivers events at a time, acks them, and reports whether the detector has fired. */
function createRedeliverer() {
  let nowMs = 0;
  const detector = new LostAckDetector(ackWaitMs, { nowMs: () => nowMs });
  return (atMs: number, sequences: readonly number[], { unacked = [] as number[] } = {}) => {
    nowMs = atMs;
    const results = sequences.map((sequence) => {
      const isDetected = detector.recordRedelivery(sequence);
      if (!unacked.includes(sequence)) detector.recordAck(sequence);
      return isDetected;
    });
    return results.includes(true);
  };
}

describe('LostAckDetector', () => {
  it('fires at the third redelivery that follows an ack', () => {
    const redeliver = createRedeliverer();
    expect([0, 1_000, 2_000, 3_000].map((atMs) => redeliver(atMs, [7, 8, 9]))).toEqual([false, false, false, true]);
  });

  it('is not distracted by an event that keeps failing', () => {
    const redeliver = createRedeliverer();
    const results = [0, 1_000, 2_000, 3_000].map((atMs) => redeliver(atMs, [7, 8], { unacked: [7] }));
    expect(results).toEqual([false, false, false, true]);
  });

  it('does not count redeliveries of an event that was not acked again', () => {
    const redeliver = createRedeliverer();
    redeliver(0, [7]);
    expect([600, 1_200, 1_800].map((atMs) => redeliver(atMs, [7], { unacked: [7] }))).not.toContain(true);
  });

  it('does not count redeliveries of different events', () => {
    const redeliver = createRedeliverer();
    expect([1, 2, 3, 4, 5, 6, 7].map((sequence) => redeliver(sequence * 1_000, [sequence]))).not.toContain(true);
  });

  it('counts redeliveries that arrive together as one', () => {
    expect(createRedeliverer()(0, [7, 7, 7, 7, 7, 7])).toBe(false);
  });

  it('starts again if the event is not redelivered for two ack waits', () => {
    const redeliver = createRedeliverer();
    expect([0, 1_000, 2_000, 4_001, 5_001, 6_001].map((atMs) => redeliver(atMs, [7]))).not.toContain(true);
    expect(redeliver(7_001, [7])).toBe(true);
  });

  it('tracks another event once the first is no longer redelivered', () => {
    const redeliver = createRedeliverer();
    redeliver(0, [7]);
    expect([3_000, 4_000, 5_000, 6_000].map((atMs) => redeliver(atMs, [8]))).toEqual([false, false, false, true]);
  });
});
