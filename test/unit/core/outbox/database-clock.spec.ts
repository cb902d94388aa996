import { describe, expect, it } from 'vitest';
import { DatabaseClock } from '../../../../lib/core/outbox/database-clock.js';

const hourMs = 3_600_000;

function createClocks(systemErrorMs: number) {
  const time = { trueMs: Date.UTC(2030, 0), systemErrorMs, suspendedMs: 0 };
  const system = {
    nowMs: () => time.trueMs - time.suspendedMs - 1e12,
    epochMs: () => time.trueMs + time.systemErrorMs,
  };
  const clock = new DatabaseClock(system);
  return {
    time,
    clock,
    getErrorMs: () => system.epochMs() + clock.skewMs - time.trueMs,
    synchronize: (delayMs = 0) =>
      clock.synchronize(async () => {
        const readMs = time.trueMs;
        time.trueMs += delayMs;
        return readMs;
      }),
  };
}

describe('DatabaseClock', () => {
  it('keeps the time of the database when the system clock is corrected', async () => {
    const { time, getErrorMs, synchronize } = createClocks(-2 * hourMs);
    await synchronize();
    expect(getErrorMs()).toBe(0);
    time.systemErrorMs = 0;
    time.trueMs += 3_000;
    expect(getErrorMs()).toBe(0);
  });

  it('is not moved by a slow response', async () => {
    const { getErrorMs, synchronize } = createClocks(0);
    await synchronize(5_000);
    expect(getErrorMs()).toBe(0);
  });

  it('asks for a new reading after the machine was suspended', async () => {
    const { time, clock, getErrorMs, synchronize } = createClocks(0);
    await synchronize();
    time.trueMs += hourMs;
    expect(clock.isSynchronized).toBe(true);
    time.trueMs += hourMs;
    time.suspendedMs += hourMs;
    expect(clock.isSynchronized).toBe(false);
    await synchronize();
    expect([clock.isSynchronized, getErrorMs()]).toEqual([true, 0]);
  });
});
