import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { own } from '../harness/run-case.mjs';
import { findBinary } from '../harness/servers.mjs';

const baseline = 'nats-streaming-server';

// The load is `stan-bench` of the official Go client, because a Node client would be the bottleneck.
export default ['memory', 'file'].map((store) => ({
  name: `embedded/${store}`,
  title: `4 publishers and 4 subscribers, ${store} store`,
  rows: [
    { metric: 'published/s', baseline, atLeast: 0.75 },
    { metric: 'delivered/s', baseline, atLeast: 0.75 },
  ],
  seconds: 7,
  control: false,
  async setup(env) {
    const [embedded, real] = [await env.broker('embedded', { store }), await env.broker('stan', { store })];
    return async (contestant) => {
      const broker = contestant === own ? embedded : real;
      const subject = await broker.createSubject();
      const load = ['-np', '4', '-ns', '4', '-n', String(env.count(20_000))];
      const args = ['-s', broker.url, '-c', broker.address.clusterId, '-id', subject, ...load, subject];
      const running = promisify(execFile)(findBinary('stan-bench'), args);
      env.track(running.child);
      const { stdout } = await running;
      return { 'published/s': parseRate(stdout, 'Pub'), 'delivered/s': parseRate(stdout, 'Sub') };
    };
  },
}));

function parseRate(output, role) {
  const [, rate] = new RegExp(`^ ?(?:NATS Streaming )?${role} stats: ([\\d,]+) msgs/sec`, 'm').exec(output) ?? [];
  if (rate === undefined) throw new Error(`stan-bench printed no rate: ${output}`);
  return Number(rate.replaceAll(',', ''));
}
