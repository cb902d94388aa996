import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { PingMonitor } from '../../../../lib/drivers/stan/liveness.js';

const intervalMs = 5_000;

/** A connection whose pings the test replies to, or leaves to time out. */
class Pings {
  readonly reported: string[] = [];
  sentCount = 0;
  reply: string | Buffer | undefined = '';
  readonly watch = new PingMonitor(
    {
      nats: {
        closed: false,
        requestOne: (_subject, _body, _options, timeoutMs, done) => {
          this.sentCount += 1;
          const { reply } = this;
          if (reply === undefined) setTimeout(() => done(new Error('timeout')), timeoutMs);
          else queueMicrotask(() => done(reply));
        },
      },
      subject: 'pings',
      body: Buffer.from('id'),
    },
    intervalMs,
    {
      onSilent: () => this.reported.push('silent'),
      onResponsive: (silentMs) => this.reported.push(`responsive after ${String(silentMs)}`),
      onUnknownClient: () => this.reported.push('forgotten'),
    },
  );
}

describe('the session ping monitor', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  it('pings at the interval, and reports nothing while the server replies', async () => {
    const pings = new Pings();
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(3 * intervalMs);
    expect(pings.sentCount).toBe(3);
    expect(pings.reported).toEqual([]);
  });

  it('reports an unresponsive server once, within two intervals', async () => {
    const pings = new Pings();
    pings.reply = undefined;
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(2 * intervalMs);
    expect(pings.reported).toEqual(['silent']);
    await vi.advanceTimersByTimeAsync(10 * intervalMs);
    expect(pings.reported).toEqual(['silent']);
  });

  it('pings an unresponsive server every second, and reports its recovery', async () => {
    const pings = new Pings();
    pings.reply = undefined;
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(intervalMs + 10_500);
    pings.reply = '';
    await vi.advanceTimersByTimeAsync(1_000);
    expect(pings.reported).toEqual(['silent', 'responsive after 11000']);
  });

  it('reports a recovery even after a single miss, since messages may have been lost', async () => {
    const pings = new Pings();
    pings.reply = undefined;
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(intervalMs + 500);
    pings.reply = '';
    await vi.advanceTimersByTimeAsync(600);
    expect(pings.reported).toEqual(['responsive after 1000']);
  });

  it('pings immediately on request, but never twice concurrently', async () => {
    const pings = new Pings();
    pings.reply = undefined;
    pings.watch.start();
    pings.watch.ping();
    pings.watch.ping();
    expect(pings.sentCount).toBe(1);
    await vi.advanceTimersByTimeAsync(2_000);
    expect(pings.reported).toEqual(['silent']);
  });

  it('reports that the server has forgotten the client', async () => {
    const pings = new Pings();
    pings.reply = 'client has been replaced or is no longer registered';
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(intervalMs);
    expect(pings.reported[0]).toBe('forgotten');
  });

  it('accepts only an empty reply as proof that the client is known', async () => {
    const pings = new Pings();
    pings.reply = Buffer.alloc(0);
    pings.watch.start();
    await vi.advanceTimersByTimeAsync(intervalMs);
    expect(pings.reported).toEqual(['forgotten']);
  });

  it.each(['', 'client has been replaced or is no longer registered'])(
    'ignores the reply %j from an earlier round',
    async (reply) => {
      const pings = new Pings();
      pings.reply = reply;
      pings.watch.start();
      pings.watch.ping();
      pings.watch.stop();
      await vi.advanceTimersByTimeAsync(1);
      expect(pings.reported).toEqual([]);
      pings.reply = undefined;
      pings.watch.start();
      pings.watch.ping();
      pings.watch.start();
      pings.watch.ping();
      // Two consecutive misses mean unresponsive; the miss from the previous round does not count.
      await vi.advanceTimersByTimeAsync(1_000);
      expect([pings.reported, pings.sentCount]).toEqual([[], 4]);
      pings.watch.stop();
    },
  );

  it('neither pings nor reports once it is stopped', async () => {
    const pings = new Pings();
    pings.reply = undefined;
    pings.watch.start();
    pings.watch.ping();
    pings.watch.stop();
    await vi.advanceTimersByTimeAsync(10 * intervalMs);
    pings.watch.ping();
    expect(pings.reported).toEqual([]);
    expect(pings.sentCount).toBe(1);
    expect(vi.getTimerCount()).toBe(0);
  });
});
