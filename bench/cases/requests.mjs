// Caller and service run in one process, so `cpuMicros` covers both sides of a request.
const baseline = "Nest's NATS transport";

export default ['stan', 'jetstream'].map((kind) => ({
  name: `${kind}/requests/throughput`,
  title: '`send()` to a `@MessagePattern`, 256 at a time',
  rows: [
    { metric: 'perSecond', baseline, atLeast: 1 },
    { metric: 'cpuMicros', baseline, atMost: 1 },
  ],
  seconds: 8,
  async setup(env) {
    const args = { broker: (await env.broker(kind)).address, count: env.count(10_000), window: 256 };
    return (client) => env.call(client, 'requests', 'send', { client, ...args });
  },
}));
