import { expect, it, onTestFinished, vi } from 'vitest';

import { watchSocketReads } from '../../../../lib/core/util/socket-reads.js';
import { eventually } from '../../../support/wait.js';

function watch(): () => number {
  const closed = new AbortController();
  onTestFinished(() => closed.abort());
  return watchSocketReads(closed.signal);
}

it('the time of the last socket read advances only when the event loop turns', async () => {
  const getReadUpToMs = watch();
  const startMs = performance.now();
  expect(getReadUpToMs()).toBeLessThanOrEqual(startMs);
  await eventually(() => expect(getReadUpToMs()).toBeGreaterThan(startMs));
});

it('a jump of fake timers does not look like unread sockets', () => {
  const getReadUpToMs = watch();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  vi.advanceTimersByTime(86_400_000);
  expect(getReadUpToMs()).toBeGreaterThanOrEqual(performance.now());
});
