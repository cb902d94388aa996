/**
 * `nestjs-stan migrate copy`: events a second and memory, for channels of growing size. Memory has to stay flat, and time
 * to grow with the number of events. Beside it what either server does alone: STAN read by the same driver with nothing
 * behind it, and JetStream written to with nothing to read.
 *
 * `node bench/migrate.mjs [--events 100000,1000000,10000000] [--bytes 128]`; needs `npm run build` and the real servers
 * (`npm run server:install`).
 */
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { cpus, loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { withSides } from '../dist/lib/migrate/endpoints/open-endpoints.js';
import { StreamWriter } from '../dist/lib/migrate/copy/stream-writer.js';
import { startRealServers } from '../dist/sample-app/playground/demos/migrate/real-servers.js';

const { values } = parseArgs({
  options: {
    events: { type: 'string', default: '100000,1000000,10000000' },
    bytes: { type: 'string', default: '128' },
  },
});
const root = join(import.meta.dirname, '..');
const payload = Buffer.alloc(Number(values.bytes), 'x');
const channel = 'bench';
const writesAtOnce = 2_048;

console.log(
  `${cpus()[0].model} (${cpus().length} cores), Node ${process.version}; load average ${loadavg()[0].toFixed(2)}`,
);
console.log('events       copied/s    most memory   STAN alone/s   JetStream alone/s');
for (const count of values.events.split(',').map(Number)) {
  const servers = await startRealServers(['-mm', '0', '-mb', '0']);
  const { stanUrl, clusterId, monitoringUrl, natsUrl } = servers;
  const options = { servers: stanUrl, cluster: clusterId, monitoring: monitoringUrl, to: natsUrl, timeoutMs: 10_000 };
  try {
    await withSides(options, ({ stan }) => fill(stan, count));
    const { seconds, mostMegabytes } = await copy(options);
    const readSeconds = await withSides(options, ({ stan }) => readAll(stan, count));
    const writeSeconds = await withSides(options, ({ jetstream }) => writeAll(jetstream, count));
    const rate = (time) => Math.round(count / time).toLocaleString('en');
    console.log(
      [String(count).padEnd(10), rate(seconds).padStart(10), `${mostMegabytes.toFixed(0)} MB`.padStart(14)]
        .concat([rate(readSeconds).padStart(14), rate(writeSeconds).padStart(19)])
        .join(' '),
    );
  } finally {
    await servers.close();
  }
}

async function fill(stan, count) {
  const driver = await stan.open('bench-publisher');
  await inWindow(count, (done) => driver.publish(channel, payload, done, '', 0));
  await driver.close();
}

/** Runs `send` so many times, a window of them at a time. */
function inWindow(count, send) {
  return new Promise((resolve, reject) => {
    let [sent, settled] = [0, 0];
    const sendOne = () => {
      sent += 1;
      send((error) => {
        if (error) reject(error.cause ?? error);
        settled += 1;
        if (settled === count) resolve();
        else if (sent < count) sendOne();
      });
    };
    for (let index = 0; index < Math.min(count, writesAtOnce); index += 1) sendOne();
  });
}

/** The command as users run it; its memory is what Linux says of the process. */
async function copy({ servers, cluster, monitoring, to }) {
  const flags = ['--servers', servers, '--cluster', cluster, '--monitoring', monitoring, '--to', to];
  const startedAt = performance.now();
  const child = spawn(process.execPath, [join(root, 'bin', 'nestjs-stan.js'), 'migrate', 'copy', '--once', ...flags], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  let mostMegabytes = 0;
  let code;
  child.once('close', (ended) => (code = ended));
  while (code === undefined) {
    await sleep(50);
    try {
      const [, kilobytes] = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${child.pid}/status`, 'utf8')) ?? [];
      mostMegabytes = Math.max(mostMegabytes, Number(kilobytes ?? 0) / 1_024);
    } catch {
      // It has just ended.
    }
  }
  if (code !== 0) throw new Error(`migrate copy ended with ${code}`);
  return { seconds: (performance.now() - startedAt) / 1_000, mostMegabytes };
}

async function readAll(stan, count) {
  const driver = await stan.open('bench-reader');
  const startedAt = performance.now();
  await new Promise((resolve) => {
    const request = { subject: channel, queueGroup: undefined, durableName: undefined, startAt: 'first' };
    void driver.subscribe(
      { ...request, ackWaitMs: 30_000, maxInFlight: writesAtOnce, manualAck: false, resumeAt: () => 'first' },
      ({ sequence }) => sequence === count && resolve(),
    );
  });
  const seconds = (performance.now() - startedAt) / 1_000;
  await driver.close();
  return seconds;
}

async function writeAll(jetstream, count) {
  await jetstream.request('STREAM.CREATE.alone', { name: 'alone', subjects: ['alone'], storage: 'file' });
  const writer = new StreamWriter(jetstream.connection);
  const startedAt = performance.now();
  let last = 0;
  await inWindow(count, (done) => {
    const headers = `NATS/1.0\r\nNats-Expected-Last-Sequence: ${last}\r\nStan-Timestamp: 1700000000000000000\r\n\r\n`;
    last += 1;
    writer.write('alone', headers, payload, done);
  });
  return (performance.now() - startedAt) / 1_000;
}
