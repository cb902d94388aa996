import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { freePort } from '../../support/free-port.js';
import { findRealServer, startRealServer } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';
import { getContainer, readInfra } from './manifests.js';

/** Starts three servers with `infra/nats/nats.conf`. Only addresses, folders and the server's name are substituted. */
export async function startInfraCluster() {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-infra-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const routePorts = [await freePort(), await freePort(), await freePort()];
  const { startupProbe, readinessProbe, livenessProbe, lifecycle } = getContainer('nats');
  const start = async (routePort: number, index: number) => {
    const [file, pidFile] = [join(folder, `${index}.conf`), join(folder, `${index}.pid`)];
    // The test's flags set the store's folder, and the ports for clients and monitoring.
    const config = readInfra('nats/nats.conf')
      .replace('$SERVER_NAME', `nats-${index}`)
      .replace('/data/nats.pid', pidFile)
      .replace('store_dir: /data', '')
      .replace('port: 6222', `listen: "127.0.0.1:${routePort}"`)
      .replace(/nats-(\d)\.nats:6222/g, (_, pod: string) => `127.0.0.1:${routePorts[Number(pod)]}`);
    writeFileSync(file, config);
    const server = await startRealServer({ kind: 'jetstream', args: ['--config', file] });
    const passesProbes = async () => {
      for (const probe of [startupProbe, readinessProbe, livenessProbe]) {
        const response = await fetch(`${server.monitoringUrl}${probe?.httpGet?.path ?? '/?'}`);
        await response.arrayBuffer();
        if (!response.ok) return false;
      }
      return true;
    };
    return {
      server,
      untilReady: () => eventually(passesProbes, { what: `nats-${index}`, timeoutMs: 60_000, intervalMs: 200 }),
      /** As the kubelet does: the preStop hook, then SIGTERM. Resolves with false if the grace period was too short. */
      evict() {
        const [, ...args] = lifecycle?.preStop?.exec?.command ?? [];
        execFileSync(
          findRealServer('jetstream')!,
          args.map((word) => word.replace('/data/nats.pid', pidFile)),
        );
        return server.stop({ killAfterMs: 60_000 });
      },
    };
  };
  const pods = await Promise.all(routePorts.map(start));
  await Promise.all(pods.map((pod) => pod.untilReady()));
  return { pods, url: pods.map(({ server }) => server.url).join() };
}
