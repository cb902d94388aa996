import { describe, expect, it, vi } from 'vitest';

import { IdleSignal, Mutex } from '../../../../lib/core/util/synchronization.js';
import { settled } from '../../../support/fake-clock.js';

describe('Mutex', () => {
  it('runs operations in order, and continues after one rejects', async () => {
    const mutex = new Mutex();
    const order: string[] = [];
    const first = mutex.run(async () => {
      await settled();
      order.push('first');
      throw new Error('failed');
    });
    const second = mutex.run(() => order.push('second'));
    await expect(first).rejects.toThrow('failed');
    await second;
    expect(order).toEqual(['first', 'second']);
  });
});

describe('IdleSignal', () => {
  it('wakes waiters only once the owner is idle', async () => {
    let isIdle = false;
    const signal = new IdleSignal(() => isIdle);
    const woken = vi.fn();
    void signal.wait().then(woken);
    signal.check();
    await settled();
    expect(woken).not.toHaveBeenCalled();
    isIdle = true;
    signal.check();
    await settled();
    expect(woken).toHaveBeenCalledOnce();
  });
});
