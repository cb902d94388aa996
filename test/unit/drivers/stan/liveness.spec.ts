import { describe, expect, it } from 'vitest';
import { TransportMonitor } from '../../../../lib/drivers/stan/liveness.js';

const timedOut = new Error('timeout');

/** A monitor whose probes the test replies to, in the order in which they were sent. */
class Scene {
  readonly told: string[] = [];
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
  readonly watch = new TransportMonitor(
    { clientId: 'orders', connectTimeoutMs: 700, maxPingsOut: 3 },
    {
      onLost: () => this.told.push('lost'),
      onRestored: () => this.told.push('restored'),
      onSessionLost: ({ message }, forgotten) =>
        this.told.push(`${forgotten ? 'forgotten' : 'silent'}: ${message.includes('orders') ? 'orders' : ''}`),
    },
  );

  answer(reply: unknown): void {
    this.open.shift()?.(reply);
  }
}

function lostAndBack(): Scene {
  const scene = new Scene();
  scene.watch.markLost();
  scene.watch.probe(scene.target);
  scene.told.length = 0;
  return scene;
}

describe('the session transport monitor', () => {
  it('reports one loss, however often the transport drops before the server replies', () => {
    const scene = new Scene();
    expect(scene.watch.isLost()).toBe(false);
    scene.watch.markLost();
    scene.watch.probe(scene.target);
    scene.watch.markLost();
    expect(scene.told).toEqual(['lost']);
    expect(scene.watch.isLost()).toBe(true);
  });

  it('treats the transport as lost until the server confirms that it knows the client', () => {
    const scene = lostAndBack();
    expect(scene.watch.isLost()).toBe(true);
    scene.answer('');
    expect(scene.told).toEqual(['restored']);
    expect(scene.watch.isLost()).toBe(false);
  });

  it('restores the transport without a probe if the server does not support pings', () => {
    const scene = new Scene();
    scene.watch.markLost();
    scene.watch.probe(undefined);
    expect(scene.told).toEqual(['lost', 'restored']);
  });

  it('probes up to the limit of outstanding pings, each within the connect timeout', () => {
    const scene = lostAndBack();
    scene.answer(timedOut);
    scene.answer(timedOut);
    expect(scene.told).toEqual([]);
    scene.answer('');
    expect(scene.told).toEqual(['restored']);
    expect(scene.timeoutsMs).toEqual([700, 700, 700]);
  });

  it('ends the session when the last probe gets no reply', () => {
    const scene = lostAndBack();
    for (let attempt = 1; attempt <= 4; attempt += 1) scene.answer(timedOut);
    expect(scene.told).toEqual(['silent: orders']);
    expect(scene.timeoutsMs).toHaveLength(3);
  });

  it.each(['client replaced or no longer registered', undefined, Buffer.alloc(0)])(
    'ends the session when the server replies %o',
    (reply) => {
      const scene = lostAndBack();
      scene.answer(reply);
      expect(scene.told).toEqual(['forgotten: orders']);
    },
  );

  it('ignores the reply to a probe if the transport was lost again', () => {
    const scene = lostAndBack();
    scene.watch.markLost();
    scene.answer('');
    expect(scene.told).toEqual([]);
    scene.watch.probe(scene.target);
    scene.answer('');
    expect(scene.told).toEqual(['restored']);
  });

  it('sends no probe if the transport was not lost', () => {
    const scene = new Scene();
    scene.watch.probe(scene.target);
    expect(scene.timeoutsMs).toEqual([]);
    expect(scene.told).toEqual([]);
  });

  it('reports nothing once it is stopped', () => {
    const scene = lostAndBack();
    scene.watch.stop();
    scene.answer('no longer registered');
    scene.watch.probe(scene.target);
    expect(scene.told).toEqual([]);
    expect(scene.timeoutsMs).toHaveLength(1);
  });
});
