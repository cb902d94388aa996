import { describe, expect, it } from 'vitest';

import { SettledRanges } from '../../../../../lib/core/delivery/positions/settled-ranges.js';

describe('SettledRanges', () => {
  const ranges = (...sequences: number[]) => {
    const settled = new SettledRanges(100);
    for (const sequence of sequences) settled.add({ sequence, timestampNs: sequence * 10 });
    return settled;
  };
  const has = (settled: SettledRanges, sequence: number, timestampNs = sequence * 10): boolean =>
    settled.has({ sequence, timestampNs });

  it.each([
    [[1, 2, 3], 3],
    [[3, 2, 1], 3],
    [[1, 3, 2], 3],
    [[2, 3, 1, 5], 3],
    [[1, 1, 1], 1],
    [[4, 2, 1, 3, 2], 4],
  ])('merge in any insertion order: %j', (sequences, end) => {
    expect(ranges(...sequences).endOfRun(1)).toEqual({ sequence: end, timestampNs: end * 10 });
  });

  it('end before a gap', () => {
    const settled = ranges(1, 2, 4, 5);
    expect(settled.endOfRun(1)?.sequence).toBe(2);
    expect(settled.endOfRun(3)).toBeUndefined();
    expect(settled.endOfRun(4)?.sequence).toBe(5);
    expect([1, 2, 3, 4, 5, 6].map((sequence) => has(settled, sequence))).toEqual([
      true,
      true,
      false,
      true,
      true,
      false,
    ]);
  });

  it('merge when a sequence fills a gap between recent ranges', () => {
    expect(ranges(1, 3, 5, 4).endOfRun(3)?.sequence).toBe(5);
    expect(ranges(1, 3, 5, 2).endOfRun(1)?.sequence).toBe(3);
  });

  it('do not contain a message in a gap, whatever its timestamp', () => {
    const settled = ranges(1, 2, 4, 5);
    for (const timestampNs of [20, 30, 40, 45, 50]) expect(has(settled, 3, timestampNs)).toBe(false);
  });

  it('do not contain a message with a different timestamp', () => {
    const settled = ranges(1, 2, 3);
    expect(has(settled, 2, 9)).toBe(false);
    expect(has(settled, 2, 10)).toBe(true);
    expect(has(settled, 2, 30)).toBe(true);
    expect(has(settled, 2, 31)).toBe(false);
  });

  it.each([
    ['in order', [1, 2, 3]],
    ['backwards', [3, 2, 1]],
    ['with the middle last', [1, 3, 2]],
    ['with the end after a later sequence', [9, 1, 2, 3]],
  ])('track the timestamps of both ends when filled %s', (_order, sequences) => {
    const settled = ranges(...sequences);
    expect([9, 10, 30, 31].map((timestampNs) => has(settled, 2, timestampNs))).toEqual([false, true, true, false]);
    expect(settled.endOfRun(1)).toEqual({ sequence: 3, timestampNs: 30 });
  });

  it('contain everything added in any order, each range with its own end', () => {
    const order = [50, 10, 30, 20, 70, 60, 11, 29, 31, 51, 49, 12, 28, 10, 70];
    const settled = ranges(...order);
    const held = new Set(order);
    for (let sequence = 0; sequence <= 75; sequence += 1) {
      let end: number | undefined;
      if (held.has(sequence)) for (end = sequence; held.has(end + 1);) end += 1;
      expect(settled.endOfRun(sequence)?.sequence).toBe(end);
      expect(has(settled, sequence)).toBe(held.has(sequence));
    }
  });

  it('are empty after clear', () => {
    const settled = ranges(1, 2, 4);
    settled.clear();
    expect(settled.endOfRun(1)).toBeUndefined();
    settled.add({ sequence: 2, timestampNs: 20 });
    expect(settled.endOfRun(2)).toEqual({ sequence: 2, timestampNs: 20 });
    expect(has(settled, 1)).toBe(false);
  });

  it('are evicted when there are too many, and never include an unsettled message', () => {
    const settled = new SettledRanges(4);
    for (const sequence of [1, 3, 5, 7, 9, 11]) settled.add({ sequence, timestampNs: sequence });
    const known = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11].filter((sequence) => has(settled, sequence, sequence));
    // The first ranges give the resume position, and the last one gives the current position.
    expect(known).toEqual([1, 3, 5, 11]);
  });
});
