import { describe, expect, it } from 'vitest';
import { inParallel } from '../../../../lib/core/util/in-parallel.js';
import { latch, nextTurn } from '../../../support/wait.js';

describe('inParallel', () => {
  it('limits concurrency and keeps the order of the results', async () => {
    const latches = [1, 2, 3].map(() => latch<number>());
    const started: number[] = [];
    const results = inParallel([0, 1, 2], 2, (index) => {
      started.push(index);
      return latches[index]?.promise ?? Promise.reject(new Error('no latch'));
    });
    await nextTurn();
    expect(started).toEqual([0, 1]);
    latches[1]?.open(10);
    await nextTurn();
    expect(started).toEqual([0, 1, 2]);
    latches[2]?.open(20);
    latches[0]?.open(0);
    expect(await results).toEqual([0, 10, 20]);
  });

  it('starts no more work after a failure, and rejects once the running calls have settled', async () => {
    const slow = latch();
    const started: number[] = [];
    let isSettled = false;
    const results = inParallel([0, 1, 2, 3], 2, async (index) => {
      started.push(index);
      if (index === 0) throw new Error('first');
      await slow.promise;
    }).finally(() => (isSettled = true));
    results.catch(() => undefined);
    await nextTurn();
    expect({ started, isSettled }).toEqual({ started: [0, 1], isSettled: false });
    slow.open();
    await expect(results).rejects.toThrow('first');
    expect(started).toEqual([0, 1]);
  });
});
