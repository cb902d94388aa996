import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';

// The library loads these on demand. That takes real time, during which the virtual clock would run ahead.
import '@nats-io/transport-node';
import 'croner';

import { Random } from '../../../support/random.js';

/**
 * Replaces the timers and clocks of the process, for the broker, the service and the NATS clients alike. Vitest's fake
 * timers would take a third of a day's CPU time, and miss the `node:timers` that node-nats-streaming uses.
 */
export class VirtualTime {
  private nowMs = Date.UTC(2030, 0, 1);
  /** The next one is last. */
  private readonly queue: Timer[] = [];
  private random: Random;
  private isStopped = false;
  private readonly undo: (() => void)[] = [];

  constructor(private readonly seed: number) {
    const now = () => this.nowMs;
    const originMs = now();
    const clear = (timer: Timer | undefined) => {
      if (timer) timer.callback = undefined;
    };
    const fakes = {
      setTimeout: (callback: Callback, ms = 0, ...args: unknown[]) => this.start(() => callback(...args), ms, false),
      setInterval: (callback: Callback, ms = 0) => this.start(callback, ms, true),
      clearTimeout: clear,
      clearInterval: clear,
    };
    this.replace(timers, fakes);
    this.replace(globalThis, {
      ...fakes,
      performance: { now: () => now() - originMs },
      Date: class extends Date {
        static override now = now;
        constructor(time: number | string = now()) {
          super(time);
        }
      },
    });
    this.replace(Math, { random: () => this.random.next() });
    this.random = new Random(seed);
  }

  /** Sets properties of an object until `close()`. A spy would record every call. */
  replace(target: object, values: object): void {
    const before = Object.fromEntries(Object.keys(values).map((name) => [name, Reflect.get(target, name)]));
    this.undo.push(() => Object.assign(target, before));
    Object.assign(target, values);
    // The NATS client is an ES module, whose named imports would keep the originals.
    syncBuiltinESMExports();
  }

  fireNext(): void {
    let timer = this.queue.pop();
    while (timer !== undefined && timer.callback === undefined) timer = this.queue.pop();
    if (timer === undefined) throw new Error('the work waits for something other than a timer');
    // The clients draw extra numbers on their first use in a process, which must not change the rest of the day.
    if (timer.dueMs > this.nowMs) this.random = new Random(this.seed * 1_000_003 + timer.dueMs);
    this.nowMs = timer.dueMs;
    if (timer.repeats) this.schedule(timer);
    timer.callback?.();
  }

  /** Ends a day that hangs: `assertRunning()` throws from now on. */
  stop(): void {
    this.isStopped = true;
  }

  assertRunning(): void {
    if (this.isStopped) throw new Error(`The day of seed ${this.seed} did not end, so its clock was stopped.`);
  }

  close(): void {
    for (const undo of this.undo) undo();
    syncBuiltinESMExports();
  }

  private start(callback: Callback, ms: number, repeats: boolean): Timer {
    const self = () => timer;
    const timer: Timer = { callback, ms: Math.max(1, Math.ceil(ms)), repeats, dueMs: 0, ref: self, unref: self };
    this.schedule(timer);
    return timer;
  }

  private schedule(timer: Timer): void {
    timer.dueMs = this.nowMs + timer.ms;
    this.queue.splice(this.queue.findLastIndex(({ dueMs }) => dueMs > timer.dueMs) + 1, 0, timer);
  }
}

type Callback = (...args: unknown[]) => void;

interface Timer {
  /** Undefined once it is cleared. */
  callback: Callback | undefined;
  readonly ms: number;
  readonly repeats: boolean;
  dueMs: number;
  ref(): Timer;
  unref(): Timer;
}

export function elapse(ms: number): Promise<void> {
  // eslint-disable-next-line no-restricted-syntax -- the time is virtual
  return new Promise((resolve) => setTimeout(resolve, ms));
}
