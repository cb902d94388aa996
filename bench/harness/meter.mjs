import { readdirSync, readFileSync } from 'node:fs';
import { Session } from 'node:inspector';

/** Runs `work`, which processes `count` events. Resolves with the throughput and this process's CPU time per event. */
export async function measure(count, work) {
  const stop = startMeter();
  await work();
  return stop(count);
}

/** Measures from the first call of `onEvent` to call number `count`, which leaves out the start of the app. */
export function measureArrivals(count, start = startMeter) {
  let arrived = 0;
  let stop;
  let finish;
  const done = new Promise((resolve) => (finish = resolve));
  const onEvent = () => {
    stop ??= start();
    arrived += 1;
    if (arrived === count) finish(stop(count));
  };
  return { onEvent, done };
}

/** Returns the function that stops it. */
export function startMeter() {
  const stopProfiler = process.env.BENCH_PROFILE === undefined ? undefined : startProfiler();
  const [cpu, startedAt] = [process.cpuUsage(), performance.now()];
  return (count) => {
    const perSecond = count / ((performance.now() - startedAt) / 1_000);
    const { user, system } = process.cpuUsage(cpu);
    const cpuMicros = (user + system) / count;
    return { perSecond, cpuMicros, profile: stopProfiler?.(cpuMicros) };
  };
}

/** The CPU time so far of a process and its children, running or ended, in steps of 10 ms each. Linux only; NaN elsewhere. */
export function getTreeCpuMicros(pid) {
  if (process.platform !== 'linux') return NaN;
  let ticks = 0;
  for (const name of readdirSync('/proc').filter((entry) => /^\d+$/.test(entry))) {
    try {
      const fields = readFileSync(`/proc/${name}/stat`, 'utf8').split(') ').at(-1).split(' ').map(Number);
      if (Number(name) === pid || fields[1] === pid) ticks += fields[11] + fields[12] + fields[13] + fields[14];
    } catch {
      // The process has ended since the listing.
    }
  }
  return ticks * 10_000;
}

/** Samples are taken in wall time, so the busy ones are scaled to the measured CPU time. */
function startProfiler() {
  const session = new Session();
  session.connect();
  session.post('Profiler.enable');
  session.post('Profiler.start');
  return (cpuMicros) => {
    let nodes;
    // A session of the same thread calls back synchronously.
    session.post('Profiler.stop', (_, { profile }) => (nodes = profile.nodes));
    session.disconnect();
    const busy = nodes.filter(({ hitCount, callFrame }) => hitCount > 0 && callFrame.functionName !== '(idle)');
    const hits = busy.reduce((sum, { hitCount }) => sum + hitCount, 0);
    const entries = busy.map(({ hitCount, callFrame }) => ({ ...callFrame, cost: (hitCount / hits) * cpuMicros }));
    return { metric: 'cpuMicros', entries };
  };
}

/** Samples all allocations, including the objects that are collected. Returns the function that stops it. */
export function startHeapProfiler() {
  const session = new Session();
  session.connect();
  const collected = { includeObjectsCollectedByMajorGC: true, includeObjectsCollectedByMinorGC: true };
  session.post('HeapProfiler.startSampling', { samplingInterval: 4_096, ...collected });
  return (count) => {
    const flatten = ({ callFrame, selfSize, children }) => [
      { ...callFrame, cost: selfSize / count },
      ...children.flatMap(flatten),
    ];
    let entries;
    session.post('HeapProfiler.stopSampling', (_, { profile }) => (entries = flatten(profile.head)));
    session.disconnect();
    return { metric: 'allocatedBytes', entries };
  };
}

/** Calls `publish(done, index)` for `count` events, with at most `window` of them unacked. */
export function publishInWindow(count, window, publish) {
  return new Promise((resolve, reject) => {
    let [sent, acked] = [0, 0];
    const done = (error) => {
      if (error) return reject(error);
      acked += 1;
      if (acked === count) resolve();
      else if (sent < count) publish(done, sent++);
    };
    while (sent < Math.min(count, window)) publish(done, sent++);
  });
}

/** The heap and buffers of this process after a full garbage collection. */
export function getRetainedBytes() {
  globalThis.gc();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

let nameCount = 0;

/** A name for a client, durable or queue group. */
export function uniqueName() {
  return `bench-${process.pid}-${(nameCount += 1)}`;
}
