// What the checks of a payload cost. These cases have no baseline: compare two checkouts with `--control`.
import { ticket } from '../clients/tickets.mjs';

const common = { rows: [{ metric: 'cpuMicros' }], rounds: 5, onlyByName: true };

export default [
  ...[
    ['plain', 'without a contract', undefined, ticket],
    ['null', 'without a contract, with a `null`', undefined, { ...ticket, note: null }],
    ['zod', 'with zod', 'zod', ticket],
    ['default', 'with zod and an omitted default', 'default', ticket],
    ['class', 'with a class', 'class', ticket],
  ].map(([name, title, schema, event]) => ({
    ...common,
    name: `stan/payloads/publish-${name}`,
    title: `publish ${title}`,
    async setup(env) {
      const broker = await env.broker('stan', { maxEvents: 1_000 });
      const count = env.count(schema === 'class' ? 10_000 : 30_000);
      const args = { broker: broker.address, subject: await broker.createSubject(), schema, event, count };
      return (client) => env.call(client, 'payloads', 'publish', args);
    },
  })),
  ...[
    ['bare', 'without a contract', 30_000],
    ['zod', 'with zod', 30_000],
    ['class', 'with a class', 10_000],
    ['class-and-pipe', 'with a class and a `ValidationPipe`', 10_000],
  ].map(([handler, title, fullCount]) => ({
    ...common,
    name: `stan/payloads/deliver-${handler}`,
    title: `deliver ${title}`,
    async setup(env) {
      const [broker, count] = [await env.broker('stan'), env.count(fullCount)];
      const args = { broker: broker.address, subject: await broker.fill(count, ticket), handler, count };
      return (client) => env.call(client, 'transport', 'deliver', { client, ...args });
    },
  })),
];
