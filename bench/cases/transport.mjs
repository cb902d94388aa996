// The transport alone: publishing, and handlers that do nothing.
import { createEvent } from '../clients/payloads.mjs';
import { ticket } from '../clients/tickets.mjs';

const baseline = 'raw client';
const throughput = (atLeast) => ({ metric: 'perSecond', baseline, atLeast });
const cpu = (atMost) => ({ metric: 'cpuMicros', baseline, atMost });

export default [
  publish('stan', '128 B', 100_000, [throughput(2.7), cpu(0.28)]),
  publish('stan', '16 KB', 6_000, [throughput(), cpu(0.65)], 7),
  {
    ...publish('stan', '128 B', 3_000, [throughput(1)], 7, 1),
    name: 'stan/publish/one-at-a-time',
    title: 'publish 128 B, one at a time',
  },
  publishAwaited('emitAsync', 'publishAsync'),
  publishAwaited('emit', 'emit'),
  // The floors of delivery are in counts.mjs.
  deliver('stan', '128 B', 150_000, [{ ...throughput(), aim: { atLeast: 1.3 } }, cpu()]),
  deliver('stan', '16 KB', 12_000, [throughput(), cpu()], 7),
  publish('jetstream', '128 B', 100_000, [
    { metric: 'perSecond', baseline: 'bare protocol' },
    { metric: 'cpuMicros', baseline: 'bare protocol' },
    { metric: 'serverCpuMicros', baseline: 'bare protocol' },
  ]),
  {
    ...publish('jetstream', '128 B', 10_000, [throughput(), { metric: 'perSecond', baseline: 'other transport' }], 6),
    name: 'jetstream/publish/128b-libraries',
    title: 'publish 128 B, in rounds of 10,000',
  },
  deliver('jetstream', '128 B', 80_000, [{ ...throughput(), aim: { atLeast: 0.9 } }, cpu()]),
  {
    name: 'stan/latency',
    title: 'latency at 1,000 events/s',
    rows: [
      { metric: 'p50Ms', baseline, atMost: 1 },
      // It varies too much between rounds for a floor.
      { metric: 'p99Ms', baseline },
    ],
    async setup(env) {
      const broker = await env.broker('stan');
      return async (client) => {
        const args = { subject: await broker.createSubject(), perSecond: 1_000, count: env.count(1_000) };
        return env.call(client, 'transport', 'latency', { client, broker: broker.address, ...args });
      };
    },
  },
  {
    name: 'stan/memory/publish',
    title: 'memory of a pending publish, without its payload',
    rows: [{ metric: 'bytes', atMost: 500 }],
    rounds: 1,
    seconds: 3,
    async setup(env) {
      const broker = await env.broker('stan', { maxEvents: 1_000 });
      const args = { subject: await broker.createSubject(), count: env.count(100_000), event: createEvent('128 B') };
      return (client) => env.call(client, 'transport', 'publishMemory', { client, broker: broker.address, ...args });
    },
  },
  {
    name: 'stan/memory/subscription',
    title: 'memory of a subscription',
    rows: [{ metric: 'bytes', atMost: 22_000 }],
    rounds: 1,
    seconds: 3,
    async setup(env) {
      const broker = await env.broker('stan');
      const subjects = await Promise.all(Array.from({ length: env.count(1_000) }, broker.createSubject));
      return (client) =>
        env.call(client, 'transport', 'subscriptionMemory', { client, broker: broker.address, subjects });
    },
  },
];

function publish(kind, size, fullCount, rows, seconds, window = 1_024) {
  return {
    name: `${kind}/publish/${toSlug(size)}`,
    title: `publish ${size}`,
    rows,
    seconds,
    async setup(env) {
      const broker = await env.broker(kind, { maxEvents: 1_000 });
      const args = { broker: broker.address, window, event: createEvent(size) };
      return async (client) => {
        // The machine's speed changes within seconds, so both rounds must be short and about equally long.
        const isSlower = kind === 'stan' && client === baseline && window > 1;
        const count = env.count(isSlower ? Math.round(fullCount / 3) : fullCount);
        const [subject, before] = [await broker.createSubject(), broker.getCpuMicros()];
        const figures = await env.call(client, 'transport', 'publish', { client, subject, count, ...args });
        return { ...figures, serverCpuMicros: (broker.getCpuMicros() - before) / count };
      };
    },
  };
}

function publishAwaited(name, method) {
  return {
    name: `stan/publish/${name}`,
    title: `100 requests that await \`${name}()\``,
    rows: [throughput(1.3)],
    seconds: 9,
    async setup(env) {
      const broker = await env.broker('stan', { maxEvents: 1_000 });
      const args = { subject: await broker.createSubject(), count: env.count(50_000), requests: 100, event: ticket };
      return (client) =>
        env.call(client, 'transport', 'publishAwaited', { client, broker: broker.address, method, ...args });
    },
  };
}

function deliver(kind, size, fullCount, rows, seconds) {
  return {
    name: `${kind}/deliver/${toSlug(size)}`,
    title: `deliver ${size} to a bare handler`,
    rows,
    seconds,
    async setup(env) {
      const [broker, count] = [await env.broker(kind), env.count(fullCount)];
      const args = { subject: await broker.fill(count, createEvent(size)), handler: 'bare', count };
      return (client) => env.call(client, 'transport', 'deliver', { client, broker: broker.address, ...args });
    },
  };
}

function toSlug(size) {
  return size.replace(' ', '').toLowerCase();
}
