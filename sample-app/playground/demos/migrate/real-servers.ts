import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectFolder } from '../../shop/project-folder.js';
import { until } from '../until.js';

/** The folder of the project. */
export const project = projectFolder();

/** The old and the new server, both real, each with its own files. */
export interface RealServers {
  readonly stanUrl: string;
  readonly clusterId: string;
  readonly monitoringUrl: string;
  readonly natsUrl: string;
  close(): Promise<void>;
}

/** @throws Error if one of them is not installed, or does not start */
export async function startRealServers(stanFlags: readonly string[] = []): Promise<RealServers> {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-demo-'));
  const [stanPort = 0, monitoringPort = 0, natsPort = 0] = await freePorts(3);
  const clusterId = 'shop';
  const servers = [
    start('nats-streaming-server', [
      ...['-a', '127.0.0.1', '-p', String(stanPort), '-m', String(monitoringPort), '-cid', clusterId],
      ...['-st', 'FILE', '--dir', join(folder, 'stan'), ...stanFlags],
    ]),
    start('nats-server', ['-a', '127.0.0.1', '-p', String(natsPort), '-js', '-sd', join(folder, 'nats')]),
  ];
  await Promise.all(servers.map(({ ready }) => ready));
  return {
    clusterId,
    stanUrl: `nats://127.0.0.1:${stanPort}`,
    natsUrl: `nats://127.0.0.1:${natsPort}`,
    monitoringUrl: `http://127.0.0.1:${monitoringPort}`,
    close: async () => {
      await Promise.all(servers.map(({ stop }) => stop()));
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

interface StartedServer {
  readonly ready: Promise<void>;
  readonly stop: () => Promise<void>;
}

function start(name: string, flags: readonly string[]): StartedServer {
  const installed = join(project, '.cache', 'bin', name);
  const child: ChildProcess = spawn(existsSync(installed) ? installed : name, flags, {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const readyWhen = name === 'nats-server' ? 'Server is ready' : 'Streaming Server is ready';
  let log = '';
  let problem: string | undefined;
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (log += text));
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  child.once('error', () => (problem = `there is no ${name}: run \`npm run server:install\` (needs Go)`));
  void exited.then(() => (problem ??= `${name} has ended:\n${log}`));
  process.once('exit', () => child.kill('SIGKILL'));
  return {
    ready: until(`${name} to start`, () => {
      if (problem !== undefined) throw new Error(problem);
      return log.includes(readyWhen);
    }),
    stop: async () => {
      child.kill();
      if (problem === undefined) await exited;
    },
  };
}

/** Reserves the ports at the same time, so that they differ. */
async function freePorts(count: number): Promise<number[]> {
  const probes = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(probes.map((probe) => new Promise((resolve) => probe.once('listening', resolve))));
  const ports = probes.map((probe) => (probe.address() as AddressInfo).port);
  await Promise.all(probes.map((probe) => new Promise((resolve) => probe.close(resolve))));
  return ports;
}
