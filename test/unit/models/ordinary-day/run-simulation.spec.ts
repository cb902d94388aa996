import { once } from 'node:events';

import { afterAll, describe, expect, it } from 'vitest';

import { nextTurn } from '../../../support/wait.js';
import { runSimulation } from './run-simulation.js';
import { VirtualNetwork } from './virtual-network.js';
import { elapse } from './virtual-time.js';

const realDate = Date;

function simulate(day: () => Promise<unknown>, graceMs?: number) {
  return runSimulation(1, (time) => new VirtualNetwork(1, time).run(day()), graceMs);
}

// These tests time out on purpose, so a hook checks what the next test would find.
describe('when a test times out during a day', () => {
  const steps: string[] = [];

  it.fails('that day finishes, and no other begins', { timeout: 1 }, async ({ signal }) => {
    await simulate(async () => {
      setInterval(() => undefined, 1);
      await once(signal, 'abort');
      await elapse(1_000);
      steps.push('first day ends');
    });
    steps.push('second day begins');
  });

  afterAll(() => {
    expect(steps).toEqual(['first day ends']);
    expect(Date).toBe(realDate);
  });
});

describe('when a test times out during a day that never ends', () => {
  let ticks = 0;

  it.fails('the clock of that day is stopped', { timeout: 1 }, async () => {
    await simulate(() => new Promise(() => setInterval(() => (ticks += 1), 1)), 1);
  });

  afterAll(async () => {
    const ticksBefore = ticks;
    for (let turn = 0; turn < 10; turn += 1) await nextTurn();
    expect(ticks).toBe(ticksBefore);
    expect(Date).toBe(realDate);
  });
});

it('a day fails at once if it waits and no timer is left', async () => {
  await expect(simulate(() => new Promise(() => undefined))).rejects.toThrow('other than a timer');
  expect(Date).toBe(realDate);
});
