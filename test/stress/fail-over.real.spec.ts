// Measures the cost of a failover: `npx vitest run --project stress test/stress/fail-over.real.spec.ts`. The leader of
// each topology is killed five times under load.
import { expect, it } from 'vitest';
import { FailOverWorkload, nodeRoles } from '../support/fail-over-workload.js';
import { rounds } from '../support/scope.js';
import { startTopology, topologyNames } from '../support/topologies.js';
import { eventually, quietFor } from '../support/wait.js';

const kills = 5 * rounds;

it.each(topologyNames)('%s: rejects nothing and loses nothing over several kills of its leader', async (name) => {
  const topology = await startTopology(name);
  const workload = await FailOverWorkload.start(topology, { pingIntervalMs: 5_000, connectTimeoutMs: 2_000 });
  const pausesAfterLeaderMs: number[] = [];
  workload.load(4);
  for (let kill = 0; kill < kills; kill += 1) {
    const before = workload.acknowledgedCount;
    await eventually(() => expect(workload.acknowledgedCount).toBeGreaterThan(before + 500), { timeoutMs: 30_000 });
    const leader = await topology.leader();
    await leader.kill();
    if (topology.nodes.length === 1) {
      await quietFor(4_000);
      await leader.start();
    }
    await topology.leader();
    const ledSince = performance.now();
    await Promise.all(nodeRoles.map((role) => workload.published(role)));
    pausesAfterLeaderMs.push(Math.round(performance.now() - ledSince));
    if (!leader.isRunning()) await leader.start();
    await quietFor(3_000);
  }
  const counts = await workload.end();
  process.stdout.write(`${name}: ${JSON.stringify({ ...counts, pausesAfterLeaderMs })}\n`);
  expect(workload.rejections).toEqual([]);
  expect(counts).toMatchObject({ acknowledged: counts.published, handledTwiceBySequence: 0 });
});
