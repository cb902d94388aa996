// A healthy durable survives ordinary maintenance in a random order. With an older nats-server, the upgrade installs the
// current one; otherwise it is one more restart.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from '../support/cleanup.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { MaintainedService } from '../support/maintained-service.js';
import { Random } from '../support/random.js';
import { natsServerMinor, startRealServer } from '../support/real-server.js';
import type { RealServer } from '../support/real-server.js';
import { getSeeds } from '../support/scope.js';
import { retryStart } from '../support/start-retries.js';
import { eventually, quietFor } from '../support/wait.js';

/** The name of the subject, its stream and the durable. */
const name = 'invoice';
/** A subscription checks its stream at the fourth heartbeat after an event. */
const routineCheckMs = 12_500;

const commonSteps = ['restart', 'updateStream', 'updateConsumer', 'createStreamAgain', 'deploy', 'stayQuiet'] as const;

describe.each([
  { title: 'a single server', start: startSingle, extraSteps: ['restart', 'restart', 'updateStream'] },
  { title: 'a cluster', start: startCluster, extraSteps: ['stepDown', 'changeReplicas', 'changeReplicas'] },
] as const)('maintenance of $title', ({ start, extraSteps }) => {
  it.each(getSeeds())('keeps the durable, its events and its acks (seed %i)', async (seed) => {
    const random = new Random(seed);
    const nodes = await retryStart('JetStream', start);
    const driver = jetstream({ consumerName: () => name });
    const broker = { url: nodes.map(({ url }) => url).join(','), clusterId: 'none', driver };
    const operator = await connectOperator(nodes, random);
    const service = await MaintainedService.start({
      broker,
      subject: name,
      random,
      countUnacked: operator.countUnacked,
    });
    const actions = { ...operator, deploy: () => service.deploy(), stayQuiet: () => quietFor(routineCheckMs) };
    const steps: (keyof typeof actions)[] = [];
    for (const step of [...commonSteps, ...extraSteps]) steps.splice(random.integer(0, steps.length), 0, step);
    // Late, so that most steps run on the version under test.
    steps.splice(steps.length - random.integer(0, 1), 0, 'upgrade');
    const begun: string[] = [];
    showWhenTestFails(() => `steps: ${begun.join(', ')}`);

    await operator.markDurable();
    await service.runRound();
    for (const step of steps) {
      begun.push(step);
      await actions[step]();
      await operator.waitForLeaders();
      await service.runRound();
      expect(await operator.hasMarkedDurable(), 'the original durable exists').toBe(true);
    }
    await service.finish();
    expect(await operator.hasMarkedDurable(), 'the original durable exists').toBe(true);
    expect(service.warnings.filter((line) => /was deleted|older copy|recreated|up to \d+ event/.test(line))).toEqual(
      [],
    );
  });
});

async function startSingle(): Promise<RealServer[]> {
  return [await startRealServer({ kind: 'jetstream' })];
}

/** The routes are direct, since no step cuts them. */
async function startCluster(): Promise<RealServer[]> {
  const routes = [await freePort(), await freePort(), await freePort()].map((port) => `nats://127.0.0.1:${port}`);
  const common = ['--cluster_name', fresh('cluster'), '--routes', routes.join()];
  const start = (route: string, index: number) =>
    startRealServer({ kind: 'jetstream', args: [...common, '--cluster', route, '--name', `node-${index}`] });
  const nodes = await Promise.all(routes.map(start));
  try {
    // On nats-server 2.10, a node sometimes never joins if all start at once.
    for (const { monitoringUrl } of nodes)
      await eventually(async () => (await fetch(`${monitoringUrl}/healthz`)).ok, {
        what: 'a node to join',
        intervalMs: 200,
      });
    return nodes;
  } catch (error) {
    for (const node of nodes) await node.close();
    throw error;
  }
}

/**
 * After SIGTERM, a single server may exit in the middle of writing a consumer's state, and so lose acks by itself. In lame duck
 * mode it outlives JetStream. Source: nats-server 2.10.29 server/filestore.go (consumerFileStore.Stop).
 */
async function stopInLameDuckMode(node: RealServer): Promise<void> {
  const from = node.log.length;
  process.kill(node.pid!, 'SIGUSR2');
  await eventually(() => node.log.slice(from).some((line) => line.endsWith('JetStream Shutdown')));
  await quietFor(500);
  await node.kill();
}

/** Creates the stream, and returns the steps of maintenance. */
async function connectOperator(nodes: readonly RealServer[], random: Random) {
  const servers = nodes.map(({ url }) => url);
  const nats = await connect({ servers, maxReconnectAttempts: -1, reconnectTimeWait: 100 });
  cleanUpAfterTest(() => nats.close());
  const { streams, consumers } = await jetstreamManager(nats, { checkAPI: false, timeout: 2_000 });
  /** Requests fail during an election. */
  const retry = <T>(what: string, request: () => Promise<T | false>) =>
    eventually(request, { what, timeoutMs: 90_000, intervalMs: 200 });
  const readDurable = () => retry('the durable', () => consumers.info(name, name));
  let replicaCount = nodes.length;
  await retry('the stream', () => streams.add({ name, subjects: [name], num_replicas: replicaCount }));

  const readClusters = async () =>
    [await streams.info(name), await consumers.info(name, name)].map(({ cluster }) => cluster);
  // Not `/healthz`: on older servers, an idle replica may not count as current after a restart.
  const waitForLeaders = () =>
    retry('leaders', async () => (await readClusters()).every((cluster) => nodes.length === 1 || cluster?.leader));
  /** Never to one: when scaling up from there, nats-server 2.14.5 can elect an empty replica of the consumer. */
  const changeReplicas = async () => {
    replicaCount = replicaCount === 3 ? 2 : 3;
    await retry('a change of replicas', () => streams.update(name, { num_replicas: replicaCount }));
    await retry('the new replicas', async () => {
      for (const cluster of await readClusters()) {
        expect(cluster).not.toHaveProperty('desired');
        expect(cluster?.replicas).toHaveLength(replicaCount - 1);
      }
    });
  };
  const restart = async () => {
    // On nats-server 2.10, a stream that was scaled down may find no quorum after a restart.
    if (replicaCount < nodes.length && natsServerMinor() < 11) await changeReplicas();
    for (const node of nodes) {
      await (nodes.length === 1 ? stopInLameDuckMode(node) : node.stop());
      await node.start();
      await waitForLeaders();
    }
  };

  return {
    waitForLeaders,
    restart,
    upgrade() {
      for (const node of nodes) node.upgrade();
      return restart();
    },
    updateStream() {
      const maxAge = random.integer(1, 30) * 86_400e9;
      return retry('a stream update', () => streams.update(name, { max_age: maxAge }));
    },
    updateConsumer: () => retry('a consumer update', () => consumers.update(name, name, { sample_freq: '1' })),
    /** As a provisioning script does at each run. */
    createStreamAgain: () => retry('a repeated create', async () => streams.add((await streams.info(name)).config)),
    changeReplicas,
    async stepDown() {
      for (const subject of [`STREAM.LEADER.STEPDOWN.${name}`, `CONSUMER.LEADER.STEPDOWN.${name}.${name}`])
        await retry(
          subject,
          async () => (await nats.request(`$JS.API.${subject}`)).json<{ success?: true }>().success ?? false,
        );
    },
    /** `created` cannot identify the durable, but a replacement would lack its description. */
    markDurable: () => retry('the mark', () => consumers.update(name, name, { description: 'original' })),
    hasMarkedDurable: async () => (await readDurable()).config.description === 'original',
    async countUnacked() {
      const { num_pending: unsent, num_ack_pending: unacked } = await readDurable();
      return unsent + unacked;
    },
  };
}
