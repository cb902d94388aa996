import { describe, expect, it } from 'vitest';

import { HandledMemory } from '../../../../../lib/core/delivery/positions/handled-memory.js';

describe('HandledMemory', () => {
  it('identifies a message by its sequence and timestamp', () => {
    const memory = new HandledMemory(1_000);
    memory.remember(7, 70);
    expect(memory.has(7, 70)).toBe(true);
    expect(memory.has(7, 71)).toBe(false);
    expect(memory.has(8, 70)).toBe(false);
    memory.remember(7, 71);
    expect(memory.has(7, 70)).toBe(false);
    expect(memory.has(7, 71)).toBe(true);
  });

  it('does not report a message without a timestamp as handled before it is added', () => {
    expect(new HandledMemory(1_000).has(7, 0)).toBe(false);
  });

  it('keeps the newest messages, and never evicts them for an older one', () => {
    const memory = new HandledMemory(1_000);
    for (let sequence = 10_000; sequence < 11_000; sequence += 1) memory.remember(sequence, sequence);
    for (let sequence = 1; sequence < 9_000; sequence += 1) memory.remember(sequence, sequence);
    for (let sequence = 10_000; sequence < 11_000; sequence += 1) expect(memory.has(sequence, sequence)).toBe(true);
    expect(memory.has(1, 1)).toBe(false);
  });

  it('always holds the newest messages up to its capacity, whatever the first sequence is', () => {
    for (const [capacity, start] of [
      [1, 1],
      [33, 40],
      [100, 7],
      [128, 64],
    ] as const) {
      const memory = new HandledMemory(capacity);
      for (let newest = start; newest < start + 1_000; newest += 1) {
        memory.remember(newest, newest);
        for (let each = Math.max(start, newest - capacity + 1); each <= newest; each += 1)
          if (!memory.has(each, each)) expect.fail(`${String(each)} is forgotten at ${String(newest)}`);
      }
    }
  });

  it('uses bounded memory by keeping only the newest of widely spaced sequences', () => {
    const sequences = Array.from({ length: 20 }, (_, index) => 32 * index + 5);
    const memory = new HandledMemory(64);
    const counts = sequences.map((added) => {
      memory.remember(added, added);
      return sequences.filter((sequence) => memory.has(sequence, sequence)).length;
    });
    expect(counts.slice(0, 8)).toEqual([1, 2, 3, 4, 3, 4, 3, 4]);
    expect(sequences.filter((sequence) => memory.has(sequence, sequence))).toEqual(sequences.slice(-4));
    expect(memory.lowest()).toEqual({ sequence: sequences.at(-4), timestampNs: sequences.at(-4) });
  });

  it('does not report an evicted message, even if it was the last one looked up', () => {
    const memory = new HandledMemory(1);
    for (const sequence of [5, 105, 205]) {
      memory.remember(sequence, sequence);
      expect(memory.has(5, 5)).toBe(sequence < 205);
    }
  });

  it('keeps sparse sequences, whatever the distance between them', () => {
    const memory = new HandledMemory(65_536);
    const sequences = [1, 1_025, 2_049, 65_537, 1_000_001, 2 ** 40];
    for (const sequence of sequences) memory.remember(sequence, sequence * 2);
    for (const sequence of sequences) expect(memory.has(sequence, sequence * 2)).toBe(true);
    expect(memory.lowest()).toEqual({ sequence: 1, timestampNs: 2 });
  });

  it('returns the lowest message, whatever the insertion order', () => {
    const memory = new HandledMemory(1_000);
    for (const sequence of [70, 40, 100, 37, 38]) memory.remember(sequence, sequence * 10);
    expect(memory.lowest()).toEqual({ sequence: 37, timestampNs: 370 });
    memory.remember(32, 0);
    expect(memory.lowest()).toEqual({ sequence: 32, timestampNs: 0 });
  });

  it('has no lowest message while it is empty', () => {
    expect(new HandledMemory(10).lowest()).toBeUndefined();
  });
});
