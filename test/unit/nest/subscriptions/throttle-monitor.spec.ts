import { describe, expect, it } from 'vitest';

import { ThrottleMonitor } from '../../../../lib/nest/subscriptions/throttle-monitor.js';
import { FakeClock } from '../../../support/fake-clock.js';

function createMonitor({ isPerKey = false } = {}) {
  const clock = new FakeClock();
  const lines: [level: string, text: string][] = [];
  const successes = { count: 0 };
  const monitor = new ThrottleMonitor({
    work: '"sms.due" in Sms.send',
    ackWaitMs: 30_000,
    isPerKey,
    command: 'the command',
    clock,
    countSuccesses: () => successes.count,
    log: { log: (text) => lines.push(['log', text]), warn: (text) => lines.push(['warn', text]) },
  });
  const throttle = (delayMs: number, key?: string) =>
    monitor.started({ subject: 'sms', sequence: 7, key, delayMs, error: new Error('429') });
  const isStalledAfter = (ms: number) => {
    clock.advanceSync(ms);
    monitor.check();
    return monitor.findStall() !== undefined;
  };
  return { monitor, lines, successes, throttle, isStalledAfter };
}

describe('a throttle', () => {
  it('is no stall if it is short, although runs that were under way repeat it', () => {
    const { monitor, throttle, isStalledAfter } = createMonitor();
    throttle(120_000);
    expect(isStalledAfter(100)).toBe(false);
    throttle(120_000);
    expect(isStalledAfter(119_000)).toBe(false);
    expect(monitor.describe()).toEqual({ leftMs: 1_000, subject: 'sms', sequence: 7, error: '429', isStalled: false });
    expect([isStalledAfter(1_000), monitor.describe()]).toEqual([false, undefined]);
  });

  it('is a stall after three ack waits if it is long, until an operator ends it', () => {
    const { monitor, throttle, isStalledAfter } = createMonitor();
    throttle(3_600_000);
    expect([isStalledAfter(89_999), isStalledAfter(1)]).toEqual([false, true]);
    expect([monitor.end(['a key']), monitor.end(undefined), isStalledAfter(0)]).toEqual([false, true, false]);
  });

  it('is a stall if it is renewed for three ack waits, until a run succeeds', () => {
    const { successes, throttle, isStalledAfter } = createMonitor();
    const stalls = [1, 2, 3].map(() => (throttle(40_000), isStalledAfter(40_001)));
    expect(stalls).toEqual([false, false, true]);
    successes.count += 1;
    expect(isStalledAfter(0)).toBe(false);
  });

  it('is no stall if a run succeeds before each renewal', () => {
    const { successes, throttle, isStalledAfter } = createMonitor();
    for (; successes.count < 5; successes.count += 1) {
      throttle(100_000);
      expect([isStalledAfter(99_000), isStalledAfter(1_000)]).toEqual([false, false]);
    }
  });

  it('does not renew one that ended long ago', () => {
    const { throttle, isStalledAfter } = createMonitor();
    throttle(1_000);
    isStalledAfter(600_000);
    throttle(120_000);
    expect(isStalledAfter(100_000)).toBe(false);
  });

  it('counts the time of a stall from a success during it', () => {
    const { successes, throttle, isStalledAfter } = createMonitor();
    throttle(3_600_000);
    successes.count += 1;
    expect([isStalledAfter(5_000), isStalledAfter(89_000), isStalledAfter(1_000)]).toEqual([false, false, true]);
  });

  it('of a key is a stall only if that key is renewed', () => {
    const { monitor, throttle, isStalledAfter } = createMonitor({ isPerKey: true });
    throttle(3_600_000, 'a');
    throttle(100_000, 'b');
    expect(monitor.describe()?.keys).toBe(2);
    expect(isStalledAfter(100_000)).toBe(false);
    throttle(100_000, 'b');
    expect(isStalledAfter(0)).toBe(true);
  });

  it('is logged with its end once a minute, and as a warning at once if a long one follows', () => {
    const { lines, throttle, isStalledAfter } = createMonitor();
    for (let second = 0; second < 61; second += 1) {
      throttle(1_000);
      isStalledAfter(1_000);
    }
    throttle(3_600_000);
    expect(lines).toEqual([
      ['log', expect.stringContaining('2030-01-01T00:00:02')],
      ['log', expect.stringContaining('2030-01-01T00:01:02')],
      ['warn', expect.stringContaining('2030-01-01T01:01:02')],
    ]);
  });
});
