import { describe, expect, it } from 'vitest';
import { TransportMonitor } from '../../../../lib/drivers/stan/liveness.js';
import { FakeClock } from '../../../support/fake-clock.js';

const timedOut = new Error('timeout');

/** A monitor whose probes the test replies to, in the order in which they were sent. */
class Harness {
  readonly clock = new FakeClock();
  readonly reported: string[] = [];
  readonly timeoutsMs: number[] = [];
  private readonly open: ((reply: unknown) => void)[] = [];
  readonly target = {
    nats: {
      closed: false,
      requestOne: (...[, , , timeoutMs, done]: [string, Buffer, object, number, (reply: unknown) => void]) => {
        this.timeoutsMs.push(timeoutMs);
        this.open.push(done);
      },
    },
    subject: 'pings',
    body: Buffer.from('id'),
  };
  readonly watch = new TransportMonitor({ clientId: 'orders', connectTimeoutMs: 700, maxPingsOut: 3 }, this.clock, {
    onLost: () => this.reported.push('lost'),
    onRestored: () => this.reported.push('restored'),
    onSessionLost: ({ message }, forgotten) =>
      this.reported.push(`${forgotten ? 'forgotten' : 'silent'}: ${message.includes('orders') ? 'orders' : ''}`),
  });

  reply(reply: unknown): void {
    this.open.shift()?.(reply);
  }
}

function lostAndBack(): Harness {
  const harness = new Harness();
  harness.watch.markLost();
  harness.watch.probe(harness.target);
  harness.reported.length = 0;
  return harness;
}

describe('the session transport monitor', () => {
  it('reports one loss, however often the transport drops before the server replies', () => {
    const harness = new Harness();
    expect(harness.watch.isLost()).toBe(false);
    harness.watch.markLost();
    harness.watch.probe(harness.target);
    harness.watch.markLost();
    expect(harness.reported).toEqual(['lost']);
    expect(harness.watch.isLost()).toBe(true);
  });

  it('treats the transport as lost until the server confirms that it knows the client', () => {
    const harness = lostAndBack();
    expect(harness.watch.isLost()).toBe(true);
    harness.reply('');
    expect(harness.reported).toEqual(['restored']);
    expect(harness.watch.isLost()).toBe(false);
  });

  it('restores the transport without a probe if the server does not support pings', () => {
    const harness = new Harness();
    harness.watch.markLost();
    harness.watch.probe(undefined);
    expect(harness.reported).toEqual(['lost', 'restored']);
  });

  it('probes up to the limit of outstanding pings', () => {
    const harness = lostAndBack();
    harness.reply(timedOut);
    harness.reply(timedOut);
    expect(harness.reported).toEqual([]);
    harness.reply('');
    expect(harness.reported).toEqual(['restored']);
    expect(harness.timeoutsMs).toHaveLength(3);
    expect(harness.clock.pendingCount()).toBe(0);
  });

  it('waits for the connect timeout after each probe if the server is silent', async () => {
    const harness = lostAndBack();
    await harness.clock.advance(3 * 700 - 1);
    expect(harness.reported).toEqual([]);
    await harness.clock.advance(1);
    expect(harness.reported).toEqual(['silent: orders']);
  });

  it('ends the session when the last probe gets no reply', () => {
    const harness = lostAndBack();
    for (let attempt = 1; attempt <= 4; attempt += 1) harness.reply(timedOut);
    expect(harness.reported).toEqual(['silent: orders']);
    expect(harness.timeoutsMs).toHaveLength(3);
  });

  it.each(['client replaced or no longer registered', undefined, Buffer.alloc(0)])(
    'ends the session when the server replies %o',
    (reply) => {
      const harness = lostAndBack();
      harness.reply(reply);
      expect(harness.reported).toEqual(['forgotten: orders']);
    },
  );

  it('ignores the reply to a probe if the transport was lost again', () => {
    const harness = lostAndBack();
    harness.watch.markLost();
    harness.reply('');
    expect(harness.reported).toEqual([]);
    harness.watch.probe(harness.target);
    harness.reply('');
    expect(harness.reported).toEqual(['restored']);
  });

  it('sends no probe if the transport was not lost', () => {
    const harness = new Harness();
    harness.watch.probe(harness.target);
    expect(harness.timeoutsMs).toEqual([]);
    expect(harness.reported).toEqual([]);
  });

  it('reports nothing once it is stopped', () => {
    const harness = lostAndBack();
    harness.watch.stop();
    harness.reply('no longer registered');
    harness.watch.probe(harness.target);
    expect(harness.reported).toEqual([]);
    expect(harness.timeoutsMs).toHaveLength(1);
  });
});
