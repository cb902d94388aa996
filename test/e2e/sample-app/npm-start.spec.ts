// @module-tag slow
// @module-tag starts-first
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { StanBroker } from 'nestjs-stan/broker';
import { describe, expect, it } from 'vitest';
import type { InstanceView } from '../../../sample-app/playground/shop/service-instance.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import type { RunningShop } from './npm-start.js';
import { startShopProcess } from './npm-start.js';
import { programs } from './test-shop.js';

const run = promisify(execFile);

const instancesOf = async (shop: RunningShop) =>
  (await (await fetch(`${shop.url}/api/instances`)).json()) as InstanceView[];

/** All descendants of the shop's process. */
async function familyOf(pid: number): Promise<number[]> {
  const all = existsSync('/proc/self/stat') ? await parentsFromProc() : await parentsFromPs();
  const childrenOf = (parent: number): number[] =>
    all.flatMap(([child, itsParent]) => (itsParent === parent ? [child, ...childrenOf(child)] : []));
  return childrenOf(pid);
}

type ChildAndParent = readonly [child: number, parent: number];

/** Linux; small images have no `ps`. */
async function parentsFromProc(): Promise<ChildAndParent[]> {
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
  const stats = await Promise.all(pids.map((pid) => readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '')));
  return stats.flatMap((stat) => {
    const [, child, parent] = /^(\d+) \(.*\) \S (\d+)/s.exec(stat) ?? [];
    return child && parent ? [[Number(child), Number(parent)] as const] : [];
  });
}

async function parentsFromPs(): Promise<ChildAndParent[]> {
  const { stdout } = await run('ps', ['-eo', 'pid=,ppid=']);
  const lines = stdout.trim().split('\n');
  return lines.map((line) => line.trim().split(/\s+/).map(Number)).map(([child = 0, parent = 0]) => [child, parent]);
}

const areGone = (pids: readonly number[]) =>
  eventually(() => pids.every((pid) => !isAlive(pid)), {
    what: `processes ${pids.join(', ')} to be gone`,
    timeoutMs: 15_000,
  });

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

describe('npm start', () => {
  it('reports the lag on an existing server through its monitoring port', async () => {
    const broker = await StanBroker.start({ port: 0, monitoringPort: 0 });
    cleanUpAfterTest(() => broker.close());
    const shop = await startShopProcess([], {
      NATS_URL: broker.url,
      NATS_CLUSTER_ID: broker.clusterId,
      NATS_MONITORING_URL: broker.monitoringUrl ?? '',
    });
    const lag = await (await fetch(`${shop.url}/api/lag`)).json();
    expect(lag).toEqual({ tickets: 0, orders: 0 });
  });

  it('prints its addresses and next steps, has a dashboard without findings, and leaves no process behind on Ctrl-C', async () => {
    const shop = await startShopProcess(['--instances', '2']);
    for (const { name, url, pid } of await instancesOf(shop)) {
      expect(shop.printed()).toMatch(new RegExp(`${name} +${url!} +pid ${pid!}`));
      expect((await fetch(`${url!}/health`)).status).toBe(200);
    }
    expect(shop.printed()).toMatch(
      /event bus +nats:.*embedded[^]*streaming +its monitoring[^]*database +postgres:[^]*Try/,
    );
    await eventually(
      async () => {
        const overview = await (await fetch(`${shop.url}/stan/api/overview`)).json();
        expect(overview).toMatchObject({ findings: [], unavailable: [] });
      },
      { timeoutMs: 30_000 },
    );
    const family = await familyOf(shop.pid);
    // Two times two instances, the keeper of Postgres, and Postgres with its own processes.
    expect(family.length).toBeGreaterThan(6);
    shop.signal('SIGINT');
    expect(await shop.ended()).toBe(0);
    expect(shop.printed()).toMatch(/Stopped\.\s*$/);
    await areGone(family);
  });

  it('exits immediately on a second Ctrl-C, and leaves no process behind', async () => {
    const shop = await startShopProcess();
    const family = await familyOf(shop.pid);
    shop.signal('SIGINT');
    await eventually(() => shop.printed().includes('Stopping'), { what: 'the first signal to be seen' });
    shop.signal('SIGINT');
    expect([0, 130]).toContain(await shop.ended());
    await areGone(family);
  });

  it('restarts an instance after kill -9, and leaves no process behind when it is killed itself', async () => {
    const shop = await startShopProcess();
    const [before] = await instancesOf(shop);
    process.kill(before!.pid!, 'SIGKILL');
    await eventually(
      async () => {
        const [now] = await instancesOf(shop);
        expect(now).toMatchObject({ name: before!.name, url: before!.url, state: 'running', restarts: 1 });
        expect(now!.pid).not.toBe(before!.pid);
      },
      { what: 'the instance to restart with the same name and address', timeoutMs: 30_000 },
    );

    const family = await familyOf(shop.pid);
    shop.signal('SIGKILL');
    await shop.ended();
    await areGone(family);
  });

  it('names an invalid option in one sentence', async () => {
    const failing = run(process.execPath, [join(programs, 'playground', 'main.js'), '--instances', 'many']);
    await expect(failing).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining("--instances must be a whole number from 1 to 9, got 'many'") as string,
    });
  });

  it('fails immediately if its port is in use, and starts nothing', async () => {
    const taken = createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    cleanUpAfterTest(() => taken.close());
    const { port } = taken.address() as AddressInfo;
    const failing = run(process.execPath, [join(programs, 'playground', 'main.js'), '--port', String(port)]);
    await expect(failing).rejects.toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining(`port ${port} is in use`) as string,
    });
  });

  it('points to DATABASE_URL if the embedded Postgres does not start', async () => {
    const bin = await mkdtemp(join(tmpdir(), 'postgres-bin-'));
    cleanUpAfterTest(() => rm(bin, { recursive: true }));
    await chmod(bin, 0o755);
    await writeFile(join(bin, 'postgres'), '#!/bin/sh\necho not permitted >&2\nexit 1', { mode: 0o755 });
    await expect(startShopProcess([], { POSTGRES_BIN: bin })).rejects.toThrow(
      /exit code 1[^]*not permitted[^]*set DATABASE_URL/,
    );
  });

  it('prints its options with --help', async () => {
    const { stdout } = await run(process.execPath, [join(programs, 'playground', 'main.js'), '--help']);
    expect(stdout).toContain('--instances N');
  });
});
