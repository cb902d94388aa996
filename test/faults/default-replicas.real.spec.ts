import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { listenerFor } from '../support/contract.js';
import { connectOperator, startCluster, toBroker } from '../support/delayed-ledger.js';
import { startStanApp, startStanClient } from '../support/stan-app.js';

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
