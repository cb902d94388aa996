import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

import { root } from '../harness/servers.mjs';

const printCpu = `data:text/javascript,process.on('exit', () => console.error('cpu', Object.values(process.cpuUsage()).join('+')))`;

export default ['stan', 'jetstream'].flatMap((kind) => [
  {
    name: `tools/dead-letters/show/${kind}`,
    title: `\`dead-letters show\` in a queue of 50,000, on ${kind}`,
    rows: [
      { metric: 'CPU ms, newest', baseline: 'queue of ten', atMost: 2 },
      { metric: 'CPU ms, oldest', baseline: 'queue of ten' },
      { metric: 'CPU ms, oldest with --no-state', baseline: 'queue of ten', atMost: 2 },
    ],
    rounds: 3,
    warmUp: false,
    seconds: 20,
    onlyByName: kind === 'stan',
    timeoutSeconds: 240,
    control: false,
    async setup(env) {
      const { fill, run } = await startQueues(env, kind);
      const [large, small] = [await fill(env.count(50_000)), await fill(10)];
      return async (client) => {
        const { queue, count } = client === 'nestjs-stan' ? large : small;
        const show = async (...args) => (await run('show', ...args, '--subject', queue)).cpuMs;
        return {
          'CPU ms, newest': await show(String(count)),
          'CPU ms, oldest': await show('1'),
          'CPU ms, oldest with --no-state': await show('1', '--no-state'),
        };
      };
    },
  },
  {
    name: `tools/dead-letters/replay/${kind}`,
    title: `replay 1,000 of 50,000 dead letters, on ${kind}`,
    rows: [{ metric: 'ms, sending', baseline: 'one at a time', atMost: 0.6 }, { metric: 'ms, whole command' }],
    rounds: 3,
    warmUp: false,
    seconds: 14,
    onlyByName: kind === 'stan',
    timeoutSeconds: 240,
    control: false,
    async setup(env) {
      const { broker, fill, run } = await startQueues(env, kind);
      const { queue } = await fill(env.count(50_000));
      const { ClientStan } = await import('nestjs-stan');
      const { StanAdmin } = await import('nestjs-stan/admin');
      const admin = new StanAdmin({ ...broker.connection, monitoring: broker.monitoringUrl });
      const publisher = new ClientStan({ ...broker.connection, clientId: 'serial' });
      env.defer(() => Promise.all([admin.close(), publisher.close()]));
      const [count, markers] = [env.count(1_000), await broker.createSubject()];
      await admin.deadLetters.list({ queue });
      await publisher.emitAsync(`${queue}.replay`, {});
      return async (client) => {
        const startedAt = performance.now();
        if (client !== 'nestjs-stan') {
          for (let index = 0; index < count; index += 1) {
            await publisher.emitAsync(`${queue}.replay`, createDeadLetter(index));
            await publisher.emitAsync(markers, { sequence: index });
          }
          return { 'ms, sending': performance.now() - startedAt };
        }
        await admin.deadLetters.replay({ queue, upTo: count, ifDone: 'repeat' });
        const sendingMs = performance.now() - startedAt;
        const { ms } = await run('replay', '--to', String(count), '--again', '--handler', '--subject', queue);
        return { 'ms, sending': sendingMs, 'ms, whole command': ms };
      };
    },
  },
]);

async function startQueues(env, kind) {
  const broker = await env.broker(kind, { store: 'file' });
  const { url, address, monitoringUrl } = broker;
  const flags = ['--driver', kind, '--servers', url, '--cluster', address.clusterId, '--monitoring', monitoringUrl];
  return {
    broker,
    fill: async (count) => ({ count, queue: await broker.fill(count, createDeadLetter) }),
    async run(...args) {
      const startedAt = performance.now();
      const command = ['--import', printCpu, join(root, 'bin', 'nestjs-stan.js'), 'dead-letters', ...args, ...flags];
      const running = promisify(execFile)(process.execPath, command);
      env.track(running.child);
      const [, user, system] = /cpu (\d+)\+(\d+)/.exec((await running).stderr);
      return { ms: performance.now() - startedAt, cpuMs: (Number(user) + Number(system)) / 1_000 };
    },
  };
}

/** About 1.8 kB, most of it the stack. */
function createDeadLetter(index) {
  const message = `no seat ${index}`;
  const stack = `Error: ${message}${'\n    at TicketsListener.created (/app/dist/tickets/tickets.listener.js:42:17)'.repeat(18)}`;
  const time = new Date().toISOString();
  return {
    version: 1,
    subject: 'ticket:created',
    sequence: index + 1,
    timestamp: time,
    deliveries: 10,
    failedAt: time,
    error: { name: 'Error', message, stack },
    handler: 'TicketsListener.created',
    service: 'orders',
    clientId: 'orders-0',
    payload: { encoding: 'utf8', data: `{"id":${index}}` },
  };
}
