import { fork, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { publishInWindow } from './meter.mjs';

export const root = join(import.meta.dirname, '..', '..');
const host = '127.0.0.1';

/**
 * Starts a broker on loopback, without limits.
 * @param {{ store?: 'memory' | 'file', maxEvents?: number, syncInterval?: string }} options `maxEvents` per STAN channel
 *   keeps events that are never read from filling the server's memory; `syncInterval` is JetStream's `sync_interval`
 */
export async function startBroker(env, kind, { store = 'memory', maxEvents = 0, syncInterval } = {}) {
  const [port, monitoringPort] = await findFreePorts(2);
  const [url, clusterId, folder] = [`nats://${host}:${port}`, 'bench', env.folder()];
  const common = ['-a', host, '-p', port, '-m', monitoringPort];
  const stanFlags = [
    ...[...common, '-cid', clusterId, '-mc', 0, '-mb', 0, '-msu', 0, '-mm', maxEvents],
    ...(store === 'file' ? ['-st', 'FILE', '-dir', folder] : []),
  ];
  const jetStreamFlags = [...common, '-js', '-sd', folder];
  if (syncInterval !== undefined) {
    // The setting has no flag.
    writeFileSync(join(folder, 'nats.conf'), `jetstream { sync_interval: "${syncInterval}" }\n`);
    jetStreamFlags.push('-c', join(folder, 'nats.conf'));
  }
  const start = {
    stan: () => startProcess(env, findBinary('nats-streaming-server'), stanFlags, /Streaming Server is ready/),
    jetstream: () => startProcess(env, findBinary('nats-server'), jetStreamFlags, /Server is ready/),
    embedded: () =>
      startProcess(env, process.execPath, [join(root, 'bin', 'nestjs-stan.js'), 'server', ...stanFlags], /^Ready\./m),
  }[kind];
  let child = await start();
  let subjectCount = 0;

  const { ClientStan } = await import('nestjs-stan');
  const { jetstream } = await import('nestjs-stan/jetstream');
  const broker = {
    url,
    monitoringUrl: `http://${host}:${monitoringPort}`,
    pid: child.pid,
    /** What a worker needs to connect. */
    address: { kind, url, clusterId },
    /** Options for `ClientStan` and `ServerStan`. */
    connection: { clusterId, servers: url, ...(kind === 'jetstream' && { driver: jetstream() }) },

    /** Returns an unused subject. On JetStream it has a stream of the same name. */
    async createSubject() {
      const subject = `bench-${(subjectCount += 1)}`;
      const config = { name: subject, subjects: [subject], storage: store };
      if (kind === 'jetstream') await createStream(url, config);
      return subject;
    },

    /** Returns a new subject that holds `count` events; `event` may be a function of the index. */
    async fill(count, event) {
      const subject = await broker.createSubject();
      const client = new ClientStan({ ...broker.connection, clientId: subject });
      try {
        await publishInWindow(count, 1_024, (done, index) => {
          client.emitAsync(subject, typeof event === 'function' ? event(index) : event).then(() => done(), done);
        });
      } finally {
        await client.close();
      }
      return subject;
    },

    /** The CPU time of the server so far, in steps of 10 ms. Linux only; NaN elsewhere. */
    getCpuMicros() {
      const file = `/proc/${child.pid}/stat`;
      if (!existsSync(file)) return NaN;
      const [userTicks, systemTicks] = readFileSync(file, 'utf8').split(') ')[1].split(' ').slice(11, 13);
      return (Number(userTicks) + Number(systemTicks)) * 10_000;
    },

    /** Sends SIGKILL, and starts the server again on the same port and folder. */
    async restart(downMs) {
      child.kill('SIGKILL');
      await sleep(downMs);
      child = await start();
    },
  };
  return broker;
}

async function createStream(servers, config) {
  const { connect } = await import('@nats-io/transport-node');
  const { jetstreamManager } = await import('@nats-io/jetstream');
  const connection = await connect({ servers });
  try {
    await (await jetstreamManager(connection)).streams.add(config);
  } finally {
    await connection.close();
  }
}

/** Postgres with its defaults, so every commit is flushed to disk. */
export async function startPostgres(env) {
  const { EmbeddedPostgres } = await import('../../dist/sample-app/database/embedded-postgres.js');
  const [port] = await findFreePorts(1);
  const folder = join(env.folder(), 'data');
  const postgres = await EmbeddedPostgres.start({ folder, port });
  env.defer(() => postgres.stop());
  const pid = parseInt(readFileSync(join(folder, 'postmaster.pid'), 'utf8'), 10);
  return { kind: 'postgres', url: postgres.url, pid };
}

/** Puts a proxy in front of a server, which makes a round trip take about 1 ms. It runs in a process of its own. */
export async function startDelayProxy(env, serverUrl) {
  const url = new URL(serverUrl);
  const child = env.track(fork(join(import.meta.dirname, 'delay-proxy.mjs'), [url.port]));
  const receive = async () => (await once(child, 'message'))[0];
  url.port = await receive();
  return { url: url.href, countRoundTrips: () => (child.send('count'), receive()) };
}

/** A replica set of one, since a standalone server has no transactions. */
export async function startMongoDb(env) {
  const { MongoClient } = await import('mongodb');
  const [port] = await findFreePorts(1);
  const flags = ['--port', port, '--bind_ip', host, '--nounixsocket', '--dbpath', env.folder(), '--replSet', 'rs0'];
  await startProcess(env, findBinary('mongod', 'mongodb/bin'), flags, /Waiting for connections/);
  const url = `mongodb://${host}:${port}/bench?directConnection=true`;
  const client = await new MongoClient(url).connect();
  try {
    const admin = client.db('admin');
    await admin.command({ replSetInitiate: { _id: 'rs0', members: [{ _id: 0, host: `${host}:${port}` }] } });
    while (!(await admin.command({ hello: 1 })).isWritablePrimary) await sleep(50);
  } finally {
    await client.close();
  }
  return { kind: 'mongodb', url };
}

/** With the settings of BullMQ's guide "Going to production", and without snapshots. Resolves with its address. */
export async function startRedis(env) {
  const [port] = await findFreePorts(1);
  const flags = [
    ...['--bind', host, '--port', port, '--dir', env.folder(), '--save', ''],
    ...['--appendonly', 'yes', '--appendfsync', 'everysec', '--maxmemory-policy', 'noeviction'],
  ];
  await startProcess(env, 'redis-server', flags, /Ready to accept connections/);
  return { host, port };
}

/** Returns the reason if Redis cannot be started. */
export function checkRedis() {
  return spawnSync('redis-server', ['--version']).status === 0 ? undefined : 'there is no redis-server on the PATH';
}

export function findBinary(name, folder = 'bin') {
  const path = join(root, '.cache', folder, name);
  if (!existsSync(path)) throw new Error(`${name} is not installed: run \`npm run server:install\``);
  return path;
}

export async function findFreePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, host));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

function startProcess(env, command, args, readyLine) {
  const child = env.track(spawn(command, args.map(String), { stdio: ['ignore', 'pipe', 'pipe'] }));
  return new Promise((resolve, reject) => {
    let log = '';
    // Keeps reading after the start, because a full pipe would block the server.
    const onOutput = (text) => {
      log = log.slice(-2_000) + text;
      if (readyLine.test(log)) resolve(child);
    };
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', onOutput);
    child.once('error', reject).once('exit', (code) => reject(new Error(`${command} exited with ${code}\n${log}`)));
  });
}
