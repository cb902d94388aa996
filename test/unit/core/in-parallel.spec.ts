import { describe, expect, it } from 'vitest';
import { inParallel, Semaphore } from '../../../lib/core/in-parallel.js';
import { settled } from '../../support/fake-clock.js';
import { latch, nextTurn } from '../../support/wait.js';

describe('work on many items', () => {
  it('is done for some at a time, with the results in order', async () => {
    const latches = [1, 2, 3].map(() => latch<number>());
    const begun: number[] = [];
    const results = inParallel([0, 1, 2], 2, (index) => {
      begun.push(index);
      return latches[index]?.promise ?? Promise.reject(new Error('no latch'));
    });
    expect(begun).toEqual([0, 1]);
    latches[1]?.open(10);
    await nextTurn();
    expect(begun).toEqual([0, 1, 2]);
    latches[2]?.open(20);
    latches[0]?.open(0);
    expect(await results).toEqual([0, 10, 20]);
  });

  it('begins nothing more after a failure, and fails once nothing is under way', async () => {
    const slow = latch();
    const begun: number[] = [];
    let isSettled = false;
    const results = inParallel([0, 1, 2, 3], 2, async (index) => {
      begun.push(index);
      if (index === 0) throw new Error('first');
      await slow.promise;
    }).finally(() => (isSettled = true));
    results.catch(() => undefined);
    await nextTurn();
    expect({ begun, isSettled }).toEqual({ begun: [0, 1], isSettled: false });
    slow.open();
    await expect(results).rejects.toThrow('first');
    expect(begun).toEqual([0, 1]);
  });
});

it('works run a few at a time, in order, and one that fails leaves its place too', async () => {
  const places = new Semaphore(2);
  const ends: (() => void)[] = [];
  const begun: number[] = [];
  const works = [0, 1, 2, 3].map((number) =>
    places.use(async () => {
      begun.push(number);
      await new Promise<void>((resolve) => ends.push(resolve));
      if (number === 0) throw new Error('fails');
      return number;
    }),
  );
  const outcomes = Promise.allSettled(works);
  await settled();
  expect(begun).toEqual([0, 1]);
  ends[0]!();
  await settled();
  expect(begun).toEqual([0, 1, 2]);
  ends[1]!();
  await settled();
  for (const end of ends) end();
  expect((await outcomes).map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled', 'fulfilled']);
});
