// JetStream as a job queue. Both servers append to a file, and sync it every second.
import { ticket } from '../clients/tickets.mjs';
import { own } from '../harness/run-case.mjs';
import { checkRedis } from '../harness/servers.mjs';

const operations = { 'BullMQ, `add()`': 'add', 'BullMQ, `addBulk()`': 'addBulk' };

export default [
  {
    name: 'jetstream/bullmq/publish',
    title: 'publish to file storage',
    rows: Object.keys(operations).map((baseline) => ({ metric: 'perSecond', baseline, atLeast: 2.5 })),
    seconds: 18,
    skip: checkRedis,
    async setup(env) {
      const [broker, redis] = await startServers(env);
      const load = { window: 1_024, event: ticket };
      return async (client) => {
        if (client !== own)
          return env.call(client, 'bullmq', operations[client], { redis, count: env.count(20_000), ...load });
        const target = { client, broker: broker.address, subject: await broker.createSubject() };
        return env.call(client, 'transport', 'publish', { ...target, count: env.count(80_000), ...load });
      };
    },
  },
  {
    name: 'jetstream/bullmq/handle',
    title: 'async handler, from file storage',
    rows: [{ metric: 'perSecond', baseline: 'BullMQ', atLeast: 6 }],
    seconds: 16,
    skip: checkRedis,
    async setup(env) {
      const [broker, redis] = await startServers(env);
      const count = env.count(80_000);
      const args = { broker: broker.address, subject: await broker.fill(count, ticket), handler: 'async', count };
      return (client) =>
        client === own
          ? env.call(client, 'transport', 'deliver', { client, ...args })
          : env.call(client, 'bullmq', 'handle', { redis, count: env.count(15_000), event: ticket });
    },
  },
];

async function startServers(env) {
  return [await env.broker('jetstream', { store: 'file', syncInterval: '1s' }), await env.redis()];
}
