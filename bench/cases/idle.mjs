import { setTimeout as sleep } from 'node:timers/promises';

const handlerCount = 200;
/** Leaves out the start, after which V8 also compacts the heap. */
const settleMs = 75_000;
/** A multiple of the periods of the checks (60 s) and of the pull requests (30 s). */
const windowMs = 180_000;

export default ['stan', 'jetstream'].map((kind) => ({
  name: `${kind}/idle`,
  title: `idle service with ${handlerCount} handlers`,
  rows: [
    { metric: 'requests/min', atMost: kind === 'stan' ? 40 : 700 },
    { metric: 'CPU ms/min', atMost: kind === 'stan' ? 150 : 500 },
  ],
  rounds: 1,
  warmUp: false,
  inBackground: true,
  timeoutSeconds: 360,
  control: false,
  async setup(env) {
    const broker = await env.broker(kind);
    await env.call('service', 'idle', 'start', { broker: broker.address, handlerCount });
    return async () => {
      const ms = env.count(windowMs);
      await sleep(env.count(settleMs));
      const before = await countRequests(broker);
      const cpuMs = await env.call('service', 'idle', 'measureCpuMs', { ms });
      const requests = (await countRequests(broker)) - before;
      return { 'requests/min': Math.round((requests * 60_000) / ms), 'CPU ms/min': (cpuMs * 60_000) / ms };
    };
  },
}));

/** Every message that the service has sent. The connections in Go are the STAN server's own. */
async function countRequests({ monitoringUrl }) {
  const { connections } = await (await fetch(`${monitoringUrl}/connz`)).json();
  return connections.reduce((sum, { lang, in_msgs: count }) => sum + (lang === 'go' ? 0 : count), 0);
}
