import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { listenerFor } from '../support/contract.js';
import { connectOperator, startCluster, toBroker } from '../support/delayed-ledger.js';
import { startRealServer } from '../support/real-server.js';
import { startStanApp, startStanClient } from '../support/stan-app.js';
import { Mesh } from '../support/topologies.js';
import { eventually } from '../support/wait.js';

it('in a cluster, new streams get three replicas by default, and an existing stream keeps its one', async () => {
  const nodes = await startCluster();
  const { streams } = await connectOperator(nodes);
  await streams.add({ name: 'legacy', subjects: ['legacy'], num_replicas: 1 });
  const broker = { ...toBroker(nodes), driver: jetstream({ existing: 'update' }) };
  const controllers = ['legacy', 'paid'].map((subject) => listenerFor(subject, {}, () => undefined));
  await startStanApp({ broker, controllers, server: { service: 'orders' } });
  await (await startStanClient(broker)).emitAsync('shipped', {});
  const all = await streams.list().next();
  expect(Object.fromEntries(all.map(({ config }) => [config.subjects.join(), config.num_replicas]))).toMatchObject({
    legacy: 1,
    paid: 3,
    shipped: 3,
    'orders:dead': 3,
    'orders:control': 3,
  });
}, 120_000);

it('in a cluster of two, a publish to a new stream times out with the option replicas in its message', async () => {
  const mesh = await Mesh.create(2, { isFull: true });
  const nodes = await Promise.all(
    ['a', 'b'].map((name, index) =>
      startRealServer({ kind: 'jetstream', args: ['-c', mesh.configOf(index), '--name', name] }),
    ),
  );
  const { streams } = await connectOperator(nodes);
  await eventually(() => streams.add({ name: 'probe', num_replicas: 2 }), { timeoutMs: 60_000 });
  const client = await startStanClient(toBroker(nodes, {}), { publishTimeoutMs: 1_000, ackTimeoutMs: 500 });
  // On a busy machine, a publish may expire before the server has replied to its lookup.
  await eventually(() =>
    expect(client.emitAsync('shipped', {})).rejects.toMatchObject({
      code: 'STAN_PUBLISH_TIMEOUT',
      message: expect.stringContaining('jetstream({ stream: { replicas: 1 } })'),
    }),
  );
}, 120_000);
