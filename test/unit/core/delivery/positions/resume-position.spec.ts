import { describe, expect, it } from 'vitest';

import { HandledMemory } from '../../../../../lib/core/delivery/positions/handled-memory.js';
import { ResumePosition } from '../../../../../lib/core/delivery/positions/resume-position.js';
import { makeMessage } from '../../../../support/pipeline-harness.js';

const at = (startAt: ConstructorParameters<typeof ResumePosition>[0]) => {
  const clock = { nowMs: 0 };
  return { clock, position: new ResumePosition(startAt, () => clock.nowMs) };
};

describe('the resume position on the same server', () => {
  it('is after the last settled sequence', () => {
    const { position } = at('new');
    for (const sequence of [4, 5, 6]) {
      position.received(makeMessage(sequence));
      position.settled(makeMessage(sequence));
    }
    expect(position.resumeAt(false)).toEqual({ sequence: 7 });
  });

  it('is the oldest unsettled event', () => {
    const { position } = at('new');
    for (const sequence of [4, 5, 6]) position.received(makeMessage(sequence));
    position.settled(makeMessage(4));
    position.settled(makeMessage(6));
    expect(position.resumeAt(false)).toEqual({ sequence: 5 });
  });

  it('is the time of the first subscribe if nothing has arrived yet', () => {
    const { clock, position } = at('new');
    clock.nowMs = 1_234.5;
    expect(position.resumeAt(false)).toEqual({ agoMs: 1_235 });
  });

  it('is the configured start position if nothing has arrived yet', () => {
    const { clock, position } = at({ agoMs: 1_000 });
    clock.nowMs = 500;
    expect(position.resumeAt(false)).toEqual({ agoMs: 1_500 });
    expect(at('first').position.resumeAt(false)).toBe('first');
    expect(at('lastReceived').position.resumeAt(false)).toBe('first');
    expect(at({ sequence: 9 }).position.resumeAt(false)).toEqual({ sequence: 9 });
  });
});

describe('resuming on a server that may have been reset', () => {
  it('starts from the first event, and skips events older than the settled ones', () => {
    const { position } = at('new');
    position.received(makeMessage(8, { timestampNs: 8_000 }));
    position.settled(makeMessage(8, { timestampNs: 8_000 }));
    expect(position.resumeAt(true)).toBe('first');
    expect(position.shouldSkip(makeMessage(8, { timestampNs: 8_000 }))).toBe(true);
    expect(position.shouldSkip(makeMessage(1, { timestampNs: 9_000 }))).toBe(false);
  });

  it('does not skip unsettled events', () => {
    const { position } = at('new');
    position.received(makeMessage(7, { timestampNs: 7_000 }));
    position.received(makeMessage(8, { timestampNs: 8_000 }));
    position.settled(makeMessage(8, { timestampNs: 8_000 }));
    position.resumeAt(true);
    expect(position.shouldSkip(makeMessage(7, { timestampNs: 7_000 }))).toBe(false);
    expect(position.shouldSkip(makeMessage(6, { timestampNs: 6_000 }))).toBe(true);
  });

  it('does not confuse an event of the previous server with a new one that has the same sequence', () => {
    const { position } = at('new');
    position.received(makeMessage(5, { timestampNs: 500 }));
    position.resumeAt(true);
    for (const sequence of [1, 2, 3, 4]) {
      position.received(makeMessage(sequence, { timestampNs: 800 + sequence }));
      position.settled(makeMessage(sequence, { timestampNs: 800 + sequence }));
    }
    position.received(makeMessage(5, { timestampNs: 900 }));
    position.received(makeMessage(6, { timestampNs: 950 }));
    position.settled(makeMessage(5, { timestampNs: 500 }));
    position.settled(makeMessage(6, { timestampNs: 950 }));
    expect(position.resumeAt(false)).toEqual({ sequence: 5 });
  });

  it('counts sequences from the start afterwards', () => {
    const { position } = at('new');
    position.received(makeMessage(500, { timestampNs: 500 }));
    position.settled(makeMessage(500, { timestampNs: 500 }));
    position.resumeAt(true);
    expect(position.resumeAt(false)).toBe('first');
    for (const sequence of [1, 2]) {
      position.received(makeMessage(sequence, { timestampNs: 600 }));
      position.settled(makeMessage(sequence, { timestampNs: 600 }));
    }
    expect(position.resumeAt(false)).toEqual({ sequence: 3 });
  });
});

describe('the resume state', () => {
  it('includes every event settled after a gap, however many there are', () => {
    const position = new ResumePosition('first', () => 0, { handled: new HandledMemory(100) });
    for (let sequence = 2; sequence <= 5_000; sequence += 1) {
      position.received(makeMessage(sequence));
      position.settled(makeMessage(sequence));
    }
    expect(position.resumeAt(false)).toEqual({ sequence: 1 });
    expect(position.shouldSkip(makeMessage(1))).toBe(false);
    expect(position.shouldSkip(makeMessage(2))).toBe(true);
    expect(position.shouldSkip(makeMessage(5_000))).toBe(true);
  });

  it('holds at most the in-flight limit of unsettled events, so that other group members cannot make it grow', () => {
    const position = new ResumePosition('first', () => 0, { isGroupMember: true, maxInFlight: 2 });
    for (let sequence = 1; sequence <= 100; sequence += 1) position.received(makeMessage(sequence));
    expect(position.resumeAt(false)).toEqual({ sequence: 97 });
  });
});

/** A position that remembers the newest 100 events, whose timestamps equal their sequences. */
function remembering(startAt: ConstructorParameters<typeof ResumePosition>[0], settled: { from: number; to: number }) {
  const position = new ResumePosition(startAt, () => 0, { handled: new HandledMemory(100) });
  for (let sequence = settled.from; sequence <= settled.to; sequence += 1) {
    position.received({ sequence, timestampNs: sequence });
    position.settled({ sequence, timestampNs: sequence });
  }
  return position;
}

const passes = (position: ResumePosition, sequence: number, timestampNs = sequence): boolean =>
  position.shouldSkip({ sequence, timestampNs });

describe('old events redelivered by another server', () => {
  it('are skipped if all were settled, even after they were evicted from memory', () => {
    for (const [startAt, from] of [
      ['first', 1],
      [{ sequence: 101 }, 101],
    ] as const) {
      const position = remembering(startAt, { from, to: 600 });
      position.resumeAt(true);
      expect([50, 300, 600].map((sequence) => passes(position, sequence))).toEqual([true, true, true]);
      expect(passes(position, 601)).toBe(false);
    }
  });

  it('are skipped up to the first unsettled one', () => {
    const position = remembering('first', { from: 1, to: 600 });
    position.received({ sequence: 601, timestampNs: 601 });
    position.resumeAt(true);
    expect([300, 600, 601].map((sequence) => passes(position, sequence))).toEqual([true, true, false]);
  });

  it('are treated as new if their timestamp is later than, or equal to, that of the known events', () => {
    const position = remembering('first', { from: 1, to: 600 });
    position.resumeAt(true);
    expect(passes(position, 300, 590)).toBe(false);
    expect(passes(position, 1, 600)).toBe(false);
    const { position: other } = at('new');
    other.received({ sequence: 8, timestampNs: 8 });
    other.settled({ sequence: 8, timestampNs: 8 });
    other.resumeAt(true);
    expect([passes(other, 7, 7), passes(other, 7, 8)]).toEqual([true, false]);
  });

  it('are still skipped if the server changes again before they have all arrived', () => {
    const position = remembering('new', { from: 8, to: 8 });
    position.resumeAt(true);
    position.skipped({ sequence: 1, timestampNs: 1 });
    position.resumeAt(true);
    expect([2, 7, 8, 9].map((sequence) => passes(position, sequence))).toEqual([true, true, true, false]);
  });

  it('include the events settled between two server changes', () => {
    const position = remembering('new', { from: 8, to: 8 });
    position.resumeAt(true);
    for (let sequence = 1; sequence <= 600; sequence += 1) {
      position.received({ sequence, timestampNs: sequence });
      position.settled({ sequence, timestampNs: sequence });
    }
    position.resumeAt(true);
    expect([2, 300, 600, 601].map((sequence) => passes(position, sequence))).toEqual([true, true, true, false]);
  });
});

describe('a session whose first delivery is later than the requested position', () => {
  const ackWaitMs = 1_000;

  function starting(startAt: ConstructorParameters<typeof ResumePosition>[0] = 'first') {
    const clock = { nowMs: 50_000 };
    const position = new ResumePosition(startAt, () => clock.nowMs, { ackWaitMs });
    const handle = (...sequences: number[]) => {
      for (const sequence of sequences) {
        position.received(makeMessage(sequence));
        position.settled(makeMessage(sequence));
      }
    };
    return { clock, position, handle };
  }

  it('treats the missing events as lost deliveries for four ack waits', () => {
    const { clock, position, handle } = starting();
    position.received(makeMessage(501));
    clock.nowMs += 4 * ackWaitMs - 1;
    handle(502);
    expect(position.resumeAt(false)).toEqual({ sequence: 1 });
  });

  it('then treats them as deleted, and continues from the first event received', () => {
    const { clock, position, handle } = starting();
    position.received(makeMessage(501));
    clock.nowMs += 4 * ackWaitMs;
    handle(502);
    expect(position.resumeAt(false)).toEqual({ sequence: 501 });
  });

  it('uses the lowest sequence received so far as the first', () => {
    const { clock, position, handle } = starting();
    handle(501);
    position.received(makeMessage(500));
    clock.nowMs += 4 * ackWaitMs;
    handle(502);
    expect(position.resumeAt(false)).toEqual({ sequence: 500 });
  });

  it('restarts the wait in the next session', () => {
    const { clock, position, handle } = starting();
    handle(501);
    clock.nowMs += 3 * ackWaitMs;
    position.resumeAt(false);
    handle(502);
    clock.nowMs += 3 * ackWaitMs;
    handle(503);
    expect(position.resumeAt(false)).toEqual({ sequence: 1 });
  });

  it('requests its start sequence again if that event never arrived', () => {
    const { position, handle } = starting({ sequence: 6 });
    handle(7);
    expect(position.resumeAt(false)).toEqual({ sequence: 6 });
    handle(6);
    expect(position.resumeAt(false)).toEqual({ sequence: 8 });
  });

  it('resumes after the first event received if it started at a time', () => {
    const { position, handle } = starting({ agoMs: 1_000 });
    handle(7, 8);
    expect(position.resumeAt(false)).toEqual({ sequence: 9 });
  });

  it('returns to the first event received if only that one is unsettled', () => {
    for (const startAt of ['new', 'lastReceived', { agoMs: 1_000 }] as const) {
      const { position, handle } = starting(startAt);
      position.received(makeMessage(7));
      handle(8);
      expect(position.resumeAt(false)).toEqual({ sequence: 7 });
    }
  });

  it('rewinds by the time elapsed since it subscribed, regardless of the wall clock', () => {
    const { clock, position } = starting('new');
    clock.nowMs += 700;
    expect(position.resumeAt(false)).toEqual({ agoMs: 700 });
  });
});

describe('a member of a queue group', () => {
  const member = () => new ResumePosition('new', () => 0, { isGroupMember: true });

  it('resumes at the oldest unsettled event it received, in whatever order they arrived', () => {
    for (const order of [
      [3, 5, 9],
      [9, 5, 3],
      [5, 3, 9],
    ]) {
      const position = member();
      for (const sequence of order) position.received(makeMessage(sequence));
      position.settled(makeMessage(9));
      expect(position.resumeAt(false)).toEqual({ sequence: 3 });
    }
  });

  it('skips events from another server that precede its first event', () => {
    const position = member();
    position.received({ sequence: 8, timestampNs: 8 });
    position.settled({ sequence: 8, timestampNs: 8 });
    position.resumeAt(true);
    expect([3, 8, 9].map((sequence) => passes(position, sequence))).toEqual([true, true, false]);
  });

  it('resumes after the newest event if all are settled', () => {
    const position = member();
    for (const sequence of [9, 3, 5]) {
      position.received(makeMessage(sequence));
      position.settled(makeMessage(sequence));
    }
    expect(position.resumeAt(false)).toEqual({ sequence: 10 });
  });
});

describe('a subscription with many events in flight', () => {
  it('remembers as many gaps as the server can leave', () => {
    const setup = { maxInFlight: 2_000, handled: new HandledMemory(10) };
    const position = new ResumePosition('first', () => 0, setup);
    for (let sequence = 2; sequence <= 2_400; sequence += 2) {
      position.received(makeMessage(sequence));
      position.settled(makeMessage(sequence));
    }
    for (let sequence = 2; sequence <= 2_400; sequence += 2)
      expect(position.shouldSkip(makeMessage(sequence))).toBe(true);
  });
});
