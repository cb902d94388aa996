import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { publishInWindow } from '../harness/meter.mjs';
import { root } from '../harness/servers.mjs';

const subscriptionCount = 200;
const refreshMs = 5_000;

const groupsRoute = 'dead-letters/groups?service=billing&limit=200';

const printUsageOnSignal = `data:text/javascript,process.on('SIGUSR2', () => { const before = process.cpuUsage(); gc(); const { heapUsed, arrayBuffers } = process.memoryUsage(); console.log(JSON.stringify({ heapBytes: heapUsed + arrayBuffers, before, after: process.cpuUsage() })) })`;

// Two sizes, to show that time and memory grow at most linearly.
export default ['stan', 'jetstream'].flatMap((kind) =>
  [50_000, 500_000].map((fullCount) => ({
    name: `tools/dashboard/${fullCount}/${kind}`,
    title: `\`dashboard\` on ${kind}: ${subscriptionCount} subscriptions, ${fullCount.toLocaleString('en-US')} dead letters`,
    rows: [
      { metric: 's to index' },
      { metric: 's of CPU to index' },
      { metric: 'ms, slowest warm route', ...(fullCount === 50_000 && { atMost: 200 }) },
      // A median hides the refreshes that also query the instances.
      { metric: 'ms, slowest warm request' },
      { metric: 'ms of CPU per refresh' },
      { metric: 'MB of heap' },
      { metric: 'kB from the broker per refresh, one viewer' },
      // The margin is for pings.
      { metric: 'broker traffic, ten viewers / one', atMost: 1.05 },
    ],
    rounds: 1,
    warmUp: false,
    timeoutSeconds: 600,
    seconds: 45,
    onlyByName: kind === 'stan' || fullCount > 50_000,
    control: false,
    async setup(env) {
      const broker = await env.broker(kind);
      const count = env.count(fullCount);
      await createSubscriptions(env, broker);
      await fillDeadLetters(broker, count);
      return () => measure(env, broker, count);
    },
  })),
);

async function measure(env, broker, count) {
  const traffic = { bytes: 0 };
  const args = [
    ...[
      '--expose-gc',
      '--import',
      printUsageOnSignal,
      join(root, 'bin', 'nestjs-stan.js'),
      'dashboard',
      '--listen',
      '0',
    ],
    ...['--driver', broker.address.kind, '--cluster', broker.address.clusterId],
    ...['--servers', await startCountingProxy(env, broker.url, traffic)],
    ...['--monitoring', await startCountingProxy(env, broker.monitoringUrl, traffic)],
  ];
  const child = env.track(spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] }));
  const readLine = async () => String(await once(child.stdout, 'data'));
  const [url] = /http:\S+/.exec(await readLine());
  const get = async (route) => {
    const response = await fetch(`${url}api/${route}`);
    if (!response.ok) throw new Error(`${route}: ${await response.text()}`);
    return response.json();
  };

  let forcedGcSeconds = 0;
  const readUsage = async () => {
    child.kill('SIGUSR2');
    const { heapBytes, before, after } = JSON.parse(await readLine());
    const toSeconds = ({ user, system }) => (user + system) / 1e6;
    const cpuSeconds = toSeconds(before) - forcedGcSeconds;
    forcedGcSeconds += toSeconds(after) - toSeconds(before);
    return { heapBytes, cpuSeconds };
  };

  const idle = await readUsage();
  const startedAt = performance.now();
  let groups;
  do groups = await get(groupsRoute);
  while (groups.partial);
  const indexSeconds = (performance.now() - startedAt) / 1_000;
  const indexed = await readUsage();
  const open = groups.items.reduce((sum, group) => sum + group.open, 0);
  const { subscriptions } = await get('overview');
  if (open !== count || subscriptions.length !== subscriptionCount)
    throw new Error(`the dashboard shows ${open} dead letters and ${subscriptions.length} subscriptions`);

  // What a viewer of the dead-letter screen requests on each refresh.
  const polledRoutes = ['overview', groupsRoute, `dead-letters?service=billing&group=${groups.items[0].id}&limit=8`];
  // Each refresh begins after the shared results have expired, so the times are those of reads from the broker.
  const timesMs = new Map(polledRoutes.map((route) => [route, []]));
  const refresh = async (viewers) => {
    await sleep(refreshMs + 100);
    const before = traffic.bytes;
    for (let viewer = 0; viewer < viewers; viewer += 1)
      for (const route of polledRoutes) {
        const requestedAt = performance.now();
        await get(route);
        if (viewer === 0) timesMs.get(route).push(performance.now() - requestedAt);
      }
    return traffic.bytes - before;
  };
  const [one, ten] = [[], []];
  const warm = await readUsage();
  for (let round = 0; round < 3; round += 1) {
    one.push(await refresh(1));
    ten.push(await refresh(10));
  }

  const refreshed = await readUsage();

  return {
    's to index': indexSeconds,
    's of CPU to index': indexed.cpuSeconds - idle.cpuSeconds,
    'ms, slowest warm route': Math.max(...[...timesMs.values()].map(median)),
    'ms, slowest warm request': Math.max(...[...timesMs.values()].flat()),
    'ms of CPU per refresh': ((refreshed.cpuSeconds - warm.cpuSeconds) * 1_000) / (one.length + ten.length),
    'MB of heap': refreshed.heapBytes / 1e6,
    'kB from the broker per refresh, one viewer': median(one) / 1e3,
    'broker traffic, ten viewers / one': median(ten) / median(one),
  };
}

const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/** Ten services with twenty subjects each. One keeps running; the others stop, with an event to handle on each subject. */
async function createSubscriptions(env, broker) {
  const { ClientStan, ServerStan } = await import('nestjs-stan');
  (await import('@nestjs/common')).Logger.overrideLogger(false);
  const subjects = Array.from({ length: subscriptionCount / 10 }, (_, index) => `order.type${index}`);
  for (let index = 0; index < 10; index += 1) {
    const service = index === 0 ? 'billing' : `service${index}`;
    const server = new ServerStan({ ...broker.connection, service, clientId: service });
    for (const subject of subjects) server.addHandler(subject, async () => undefined, true);
    await new Promise((resolve, reject) => server.listen((error) => (error ? reject(error) : resolve())));
    if (index === 1) env.defer(() => server.close());
    else await server.close();
  }
  const client = new ClientStan({ ...broker.connection, clientId: 'orders' });
  for (const subject of subjects) await client.emitAsync(subject, {});
  await client.close();
}

/** Dead letters of 1.8 kB with 20 causes. */
async function fillDeadLetters(broker, count) {
  const { ClientStan } = await import('nestjs-stan');
  const client = new ClientStan({ ...broker.connection, clientId: 'billing' });
  const at = new Date().toISOString();
  const stack = '    at InvoicesListener.created (/app/dist/invoices/invoices.listener.js:19:23)\n'.repeat(15);
  await publishInWindow(count, 1_024, (done, index) => {
    const deadLetter = {
      version: 1,
      subject: `order.type${index % 20}`,
      sequence: index + 1,
      timestamp: at,
      failedAt: at,
      deliveries: 10,
      handler: 'InvoicesListener.created',
      service: 'billing',
      clientId: 'billing',
      error: { name: 'TypeError', message: `order ord_${index} has no currency`, stack },
      payload: { encoding: 'utf8', data: JSON.stringify({ id: `ord_${index}`, note: 'x'.repeat(200) }) },
    };
    client.emitAsync('billing:dead', deadLetter).then(() => done(), done);
  });
  await client.close();
}

/** Adds the bytes that the server sends to `traffic`, and returns the URL to use instead of `target`. */
async function startCountingProxy(env, target, traffic) {
  const url = new URL(target);
  const [port, host] = [Number(url.port), url.hostname];
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ port, host, noDelay: true }).on('data', ({ length }) => (traffic.bytes += length));
    client.on('error', () => server.destroy()).pipe(server);
    server.on('error', () => client.destroy()).pipe(client);
  }).listen(0, host);
  await once(proxy, 'listening');
  env.defer(() => proxy.close());
  return `${url.protocol}//${host}:${proxy.address().port}`;
}
