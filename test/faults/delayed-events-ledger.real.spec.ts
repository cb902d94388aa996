// Delayed events on a cluster of three whose leaders step down and are killed while events are emitted and fall due.
// TEST_ROUNDS=3 adds more faults and a restart of the whole cluster; TEST_NATS_SERVER chooses another server.
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startJetStreamCluster } from '../support/jetstream-topologies.js';
import { natsServerDelaySupport } from '../support/real-server.js';
import { rounds } from '../support/scope.js';
import { startStanApp, startStanClient } from '../support/stan-app.js';
import { eventually, quietFor } from '../support/wait.js';

const patiently = { timeoutMs: 60_000, intervalMs: 100 };

it.skipIf(natsServerDelaySupport() !== 'durable')(
  'every acknowledged delayed event reaches its stream, whichever leader is lost (needs nats-server 2.14)',
  { timeout: 240_000 + rounds * 120_000 },
  async ({ annotate }) => {
    const subjects = { limits: fresh('limits'), workqueue: fresh('workqueue') };
    const cluster = await startJetStreamCluster(subjects.limits);
    const servers = cluster.nodes.map(({ url }) => url);
    const operator = await connect({ servers, maxReconnectAttempts: -1, reconnectTimeWait: 100 });
    cleanUpAfterTest(() => operator.close());
    const request = (subject, body = {}) =>
      eventually(async () => {
        const reply = JSON.parse(
          (await operator.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout: 2_000 })).string(),
        );
        expect(reply.error).toBeUndefined();
        return reply;
      }, patiently);
    for (const [retention, name] of Object.entries(subjects))
      await request(`STREAM.CREATE.${name}`, { name, subjects: [name], retention, num_replicas: 3 });

    // The replicas of "later" follow those of the targets.
    const broker = { clusterId: cluster.clusterId, driver: jetstream(), url: servers.join(',') };
    const sequencesById = new Map<string, Set<number>>();
    const record = (id, context) => {
      if (id !== 'traffic') sequencesById.set(id, (sequencesById.get(id) ?? new Set()).add(context.getSequence()));
    };
    const queue = { ...durableQueue('orders'), startAt: 'first', ackWaitMs: 5_000 } as const;
    await startStanApp({ broker, controllers: Object.values(subjects).map((one) => listenerFor(one, queue, record)) });
    const client = await startStanClient(broker);

    const acknowledged: string[] = [];
    const rejections: string[] = [];
    const emits: Promise<unknown>[] = [];
    const emitPair = () => {
      for (const [kind, subject] of Object.entries(subjects)) {
        const index = emits.length;
        const id = `${kind}-${index}`;
        const options = { delayMs: (index * 37) % 3_000, ...(index % 3 === 0 && { id }) };
        emits.push(
          client.emitAsync(subject, id, options).then(
            () => acknowledged.push(id),
            (error: unknown) => rejections.push(String(error)),
          ),
        );
      }
    };
    for (const subject of Object.values(subjects)) await client.emitAsync(subject, 'unused', { delayMs: 3_600_000 });
    expect((await request('STREAM.INFO.later')).config.num_replicas).toBe(3);
    // A plain source that has copied nothing yet resumes at the time of the target's last event. So the first events fall
    // due during an election, among other traffic.
    const traffic = setInterval(() => Object.values(subjects).forEach((one) => operator.publish(one, '"traffic"')), 50);
    cleanUpAfterTest(() => clearInterval(traffic));
    upTo(5).forEach(emitPair);
    await Promise.all(Object.values(subjects).map((stream) => request(`STREAM.LEADER.STEPDOWN.${stream}`)));
    const emitting = setInterval(emitPair, 100);
    cleanUpAfterTest(() => clearInterval(emitting));

    const streams = ['later', ...Object.values(subjects)];
    for (const round of upTo(rounds)) {
      for (const stream of streams) {
        await request(`STREAM.LEADER.STEPDOWN.${stream}`);
        await quietFor(700);
      }
      for (const stream of ['later', streams[1 + (round % 2)]]) {
        const name = await eventually(
          async () => (await request(`STREAM.INFO.${stream}`)).cluster?.leader ?? false,
          patiently,
        );
        const leader = cluster.nodes['abc'.indexOf(name)]!;
        await leader.kill();
        await quietFor(2_000);
        await leader.start();
      }
    }
    if (rounds > 1) {
      await Promise.all(cluster.nodes.map((node) => node.kill()));
      await Promise.all(cluster.nodes.map((node) => node.start()));
    }
    await quietFor(1_000);
    clearInterval(emitting);
    clearInterval(traffic);
    await Promise.all(emits);

    const findUndelivered = () => acknowledged.filter((id) => !sequencesById.has(id));
    await eventually(() => findUndelivered().length === 0, { timeoutMs: 150_000 }).catch(() => undefined);
    const ledger = Object.keys(subjects).map((kind) => {
      const own = acknowledged.filter((id) => id.startsWith(kind));
      const undelivered = own.filter((id) => !sequencesById.has(id)).length;
      const duplicated = own.filter((id) => (sequencesById.get(id)?.size ?? 0) > 1).length;
      return `${kind}: ${own.length} acknowledged, ${undelivered} undelivered, ${duplicated} duplicated`;
    });
    await annotate(`${emits.length} emitted; ${ledger.join('; ')}`);
    if (rejections.length > 0) await annotate(`${rejections.length} rejected, the last with: ${rejections.at(-1)}`);
    expect(acknowledged.length).toBeGreaterThan(50);
    expect(findUndelivered()).toEqual([]);
  },
);
