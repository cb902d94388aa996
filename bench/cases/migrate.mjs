import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

import { ticket } from '../clients/tickets.mjs';
import { root } from '../harness/servers.mjs';

const printPeakMemory = `data:text/javascript,process.on('exit', () => console.error('maxRSS', process.resourceUsage().maxRSS))`;

// Two sizes, to show that memory stays flat.
export default [100_000, 500_000].map((fullCount) => ({
  name: `tools/migrate/${fullCount}`,
  title: `\`migrate copy\` of ${fullCount.toLocaleString('en-US')} events`,
  rows: [{ metric: 'perSecond' }, { metric: 'megabytes' }],
  rounds: 1,
  seconds: fullCount / 35_000,
  warmUp: false,
  control: false,
  async setup(env) {
    const [source, target] = [await env.broker('stan'), await env.broker('jetstream')];
    const count = env.count(fullCount);
    await source.fill(count, ticket);
    const args = [
      ...['--import', printPeakMemory, join(root, 'bin', 'nestjs-stan.js'), 'migrate', 'copy', '--once'],
      ...['--servers', source.url, '--cluster', source.address.clusterId, '--monitoring', source.monitoringUrl],
      ...['--to', target.url],
    ];
    return async () => {
      const startedAt = performance.now();
      const running = promisify(execFile)(process.execPath, args);
      env.track(running.child);
      const { stderr } = await running;
      const perSecond = count / ((performance.now() - startedAt) / 1_000);
      return { perSecond, megabytes: Number(/maxRSS (\d+)/.exec(stderr)[1]) / 1_024 };
    };
  },
}));
