import { TestRunner } from 'vitest';

import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { VirtualTime } from './virtual-time.js';

const { setTimeout: startRealTimer, clearTimeout: cancelRealTimer } = globalThis;

/**
 * Runs one day in virtual time, and restores the globals of the worker before the next test begins.
 *
 * Vitest does not stop a test that has timed out. The current day then gets `graceMs` to finish and close its services,
 * after which its clock is stopped. Either way this function rejects, so the test starts no further day. A stopped day
 * cannot close its services, so the leak check of its file may report their real timers.
 */
export async function runSimulation<T>(
  seed: number,
  simulate: (time: VirtualTime) => Promise<T>,
  graceMs = 30_000,
): Promise<T> {
  const { signal } = TestRunner.getCurrentTest()!.context;
  const time = new VirtualTime(seed);
  // The NATS client creates two errors for each request.
  time.replace(Error, { stackTraceLimit: 0 });
  const day = simulate(time);
  const awaitDay = async () => {
    const timer = startRealTimer(() => time.stop(), graceMs);
    await day.finally(() => cancelRealTimer(timer));
  };
  const onTimeout = () => cleanUpAfterTest(awaitDay);
  signal.addEventListener('abort', onTimeout);
  try {
    const result = await day;
    signal.throwIfAborted();
    return result;
  } finally {
    signal.removeEventListener('abort', onTimeout);
    time.close();
  }
}
