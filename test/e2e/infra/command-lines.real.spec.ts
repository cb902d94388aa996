import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Probe } from 'kubernetes-types/core/v1.js';
import { describe, expect, it } from 'vitest';
import { services } from '../../../sample-app/service/service-environment.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { freePort } from '../../support/free-port.js';
import { findRealServer } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';
import { usePostgres } from '../sample-app/database.js';
import { createServiceDatabases } from '../../../sample-app/playground/shop/service-databases.js';
import { startInfraCluster } from './jetstream-cluster.js';
import { getContainer, readCompose } from './manifests.js';
import { startProcess, startServer } from './processes.js';

const project = join(import.meta.dirname, '../../..');
const serverProgram = findRealServer();
if (!serverProgram && process.env['CI'] === 'true') throw new Error('no real nats-streaming-server in CI');

/** Runs the containers' command lines without containers. Only ports and folders are substituted. */
describe.skipIf(!serverProgram)('the command lines of infra/, on the real server', () => {
  const postgres = usePostgres();

  it.each([
    ['infra/k8s/nats-streaming.yaml', () => getContainer('nats-streaming').args ?? []],
    ['infra/docker-compose.yml', () => String(readCompose().services['nats-streaming']?.command).split(' ')],
  ])('%s starts a server with a file store that passes its probes', async (_file, args) => {
    const server = await startServer(args());
    const { startupProbe, readinessProbe, livenessProbe } = getContainer('nats-streaming');
    for (const probe of [startupProbe, readinessProbe, livenessProbe]) {
      expect(await statusOf(probe, server.monitoringPort)).toBe(200);
    }
    expect(await server.ask('serverz')).toMatchObject({ cluster_id: 'ticketing', version: '0.25.6' });
    expect(await server.ask('storez')).toMatchObject({ type: 'FILE', limits: { max_channels: 500 } });
    server.kill('SIGTERM');
    // 128 + 15: the server has closed its store after SIGTERM.
    expect(await server.ended()).toBe(143);
  });

  it('the cluster starts three servers, and its probe identifies the leader before and after a failover', async () => {
    const { args = [], readinessProbe } = getContainer('nats-streaming-cluster');
    const ports = await Promise.all([0, 1, 2].map(() => freePort()));
    const routes = ports.map((port) => `nats://127.0.0.1:${port}`).join();
    const servers = await Promise.all(
      ports.map((port, index) => {
        const name = `nats-streaming-cluster-${index}`;
        const own = { '--cluster': `nats://127.0.0.1:${port}`, '--routes': routes };
        return startServer(
          args.map((word) => word.replace('$(POD_NAME)', name)),
          own,
        );
      }),
    );
    const roles = () => Promise.all(servers.map((server) => probe(readinessProbe, server.monitoringPort)));
    const ready = await eventually(
      async () => {
        const results = await roles();
        expect(results.map(({ says }) => says).sort()).toEqual(['follower', 'follower', 'leader']);
        expect(results.map(({ code }) => code)).toEqual([0, 0, 0]);
        return results;
      },
      { what: 'a leader', timeoutMs: 20_000 },
    );
    const leader = ready.findIndex(({ says }) => says === 'leader');
    servers[leader]?.kill('SIGKILL');
    await eventually(
      async () => {
        const results = await roles();
        expect(results[leader]).toEqual({ code: 1, says: 'no answer' });
        expect(results.map(({ says }) => says).sort()).toEqual(['follower', 'leader', 'no answer']);
      },
      { what: 'the next leader', timeoutMs: 30_000 },
    );
  });

  it('the cluster probe distinguishes the active server of a fault tolerance group from a standby', async () => {
    const { readinessProbe } = getContainer('nats-streaming-cluster');
    const [port, folder] = [await freePort(), await mkdtemp(join(tmpdir(), 'nestjs-stan-infra-'))];
    cleanUpAfterTest(() => rm(folder, { recursive: true, force: true }));
    const args = ['-p', '', '-m', '', '-cid', 'ticketing', '--ft_group', 'one', '-st', 'FILE', '--dir', ''];
    const listen = ['--cluster', `nats://127.0.0.1:${port}`];
    const first = await startServer([...args, ...listen], { '--dir': folder });
    await eventually(async () =>
      expect(await probe(readinessProbe, first.monitoringPort)).toEqual({ code: 0, says: 'active' }),
    );
    const route = ['--cluster', 'nats://127.0.0.1:-1', '--routes', `nats://127.0.0.1:${port}`];
    const second = await startServer([...args, ...route], { '--dir': folder });
    expect(await probe(readinessProbe, second.monitoringPort)).toEqual({ code: 1, says: 'standby' });
  });

  it('both services become ready, use their pod names as client ids, and exit within the grace period', async () => {
    const server = await startServer(getContainer('nats-streaming').args ?? []);
    const databases = await createServiceDatabases(services, { url: postgres.url, fresh: true });
    const started = await Promise.all(
      services.map(async (name) => {
        const port = await freePort();
        const environment: NodeJS.ProcessEnv = {
          ...composeEnvironmentOf(name),
          NATS_URL: server.url,
          DATABASE_URL: databases[name],
          PORT: String(port),
          HOST: '127.0.0.1',
        };
        return { name, port, process: start(process.execPath, getContainer(name).args ?? [], environment) };
      }),
    );
    for (const { name, port } of started) {
      const { readinessProbe } = getContainer(name);
      await eventually(async () => (await statusOf(readinessProbe, port)) === 200, {
        what: `${name} to be ready`,
        timeoutMs: 60_000,
      });
    }
    const { clients } = (await server.ask('clientsz')) as { clients: { id: string }[] };
    expect(clients.map(({ id }) => id).sort()).toEqual([
      'orders-0',
      'orders-0-publisher',
      'tickets-0',
      'tickets-0-publisher',
    ]);
    for (const { process: service } of started) service.kill('SIGTERM');
    for (const { process: service } of started) await service.ended();
    expect(await server.ask('clientsz')).toMatchObject({ count: 0 });
  });

  it('the shop on JetStream has three replicas of every stream, and passes on a ticket after a server has crashed', async () => {
    const { pods, url } = await startInfraCluster();
    const databases = await createServiceDatabases(services, { url: postgres.url, fresh: true });
    const [tickets, orders] = await Promise.all(
      services.map(async (name) => {
        const port = await freePort();
        const own = { NATS_URL: url, DATABASE_URL: databases[name], PORT: String(port), HOST: '127.0.0.1' };
        start(process.execPath, getContainer(name).args ?? [], {
          ...composeEnvironmentOf(`${name}-jetstream`),
          ...own,
        });
        const isReady = async () => (await statusOf(getContainer(name).readinessProbe, port)) === 200;
        await eventually(isReady, { what: `${name} to be ready`, timeoutMs: 60_000 });
        return `http://127.0.0.1:${port}`;
      }),
    );
    const report = await (await fetch(`${pods[0]!.server.monitoringUrl}/jsz?streams=1&config=1`)).json();
    const replicas = report.account_details[0].stream_detail.map(({ config }) => config.num_replicas);
    expect(new Set(replicas)).toEqual(new Set([3]));

    await pods[0]!.server.kill();
    const body = JSON.stringify({ title: 'Concert', price: 20 });
    await fetch(`${tickets}/tickets`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    await eventually(
      async () => expect(await (await fetch(`${orders}/ticket-copies`)).json()).toMatchObject([{ title: 'Concert' }]),
      { timeoutMs: 60_000, intervalMs: 200 },
    );
  });
});

function start(program: string, args: readonly string[], environment: NodeJS.ProcessEnv) {
  return startProcess(program, args, { cwd: project, env: { ...process.env, ...environment } });
}

/** Runs an exec probe as the kubelet would, against the port of this machine. */
async function probe(wanted: Probe | undefined, port: number): Promise<{ code: number; says: string }> {
  const [program = 'false', ...args] = wanted?.exec?.command ?? [];
  const run = spawn(
    program,
    args.map((word) => word.replaceAll(':8222', `:${port}`)),
    { stdio: ['ignore', 'pipe', 'ignore'] },
  );
  let says = '';
  run.stdout.setEncoding('utf8').on('data', (text: string) => (says += text));
  const code = await new Promise<number>((resolve) => run.once('close', (exit) => resolve(exit ?? -1)));
  return { code, says: says.trim() };
}

async function statusOf(probe: Probe | undefined, port: number): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${port}${probe?.httpGet?.path ?? '/?'}`);
  await response.arrayBuffer();
  return response.status;
}

function composeEnvironmentOf(name: string): Readonly<Record<string, string>> {
  return readCompose().services[name]?.environment ?? {};
}
