// What contracts and Nest's enhancers cost, with a small and a large event. The baselines make the same checks.
import { payloads } from '../clients/payloads.mjs';
import { own } from '../harness/run-case.mjs';

const sizes = { small: '128 B', large: '10 KB' };

/** Each has a name, a title, the events of a round for both sizes, and whether it runs only if named. */
const publishers = [
  ['plain', 'without a contract', { small: 20_000, large: 2_000 }, true],
  ['zod', 'with zod', { small: 20_000, large: 1_500 }],
  ['default', 'with zod and an omitted default', { small: 20_000, large: 1_500 }, true],
  ['class', 'with a class', { small: 8_000, large: 200 }],
];
const handlers = [
  ['bare', 'without a contract', { small: 50_000, large: 4_000 }, true],
  ['zod', 'with zod', { small: 30_000, large: 3_000 }],
  ['zod-and-pipe', 'with zod and a `ValidationPipe`', { small: 30_000, large: 3_000 }],
  ['class', 'with a class', { small: 10_000, large: 200 }],
  ['class-and-pipe', 'with a class and a `ValidationPipe`', { small: 10_000, large: 200 }],
  ['interceptor', 'behind an interceptor and a filter', { small: 15_000, large: 3_000 }],
];

export default Object.entries(sizes).flatMap(([size, label]) => [
  ...publishers.map(([contract, title, counts, onlyByName]) => ({
    name: `payloads/${size}/publish-${contract}`,
    title: `publish ${label} ${title}`,
    rows: [{ metric: 'cpuMicros', baseline: 'raw client' }],
    onlyByName,
    async setup(env) {
      const broker = await env.broker('stan', { maxEvents: 1_000 });
      const args = { broker: broker.address, subject: await broker.createSubject(), size, contract };
      return (client) => env.call(client, 'payloads', 'publish', { client, count: env.count(counts[size]), ...args });
    },
  })),
  ...handlers.map(([handler, title, counts, onlyByName]) => ({
    name: `payloads/${size}/deliver-${handler}`,
    title: `deliver ${label} ${title}`,
    rows: [{ metric: 'cpuMicros', baseline: handler === 'interceptor' ? 'Nest without a broker' : 'raw client' }],
    onlyByName,
    async setup(env) {
      const [broker, count, { event }] = [await env.broker('stan'), env.count(counts[size]), payloads[size]];
      const args = { broker: broker.address, subject: await broker.fill(count, event), handler, count, event, size };
      return (client) => env.call(client, 'transport', 'deliver', { client, ...args });
    },
  })),
  {
    name: `payloads/${size}/check-zod`,
    title: `check ${label} with zod`,
    rows: [
      { metric: 'cpuMicros', ...(size === 'large' && { aim: { atMost: 30 } }) },
      { metric: 'cpuMicros', baseline: '`safeParse()`' },
    ],
    onlyByName: true,
    setup(env) {
      const count = env.count(size === 'small' ? 200_000 : 10_000);
      return (client) => env.call(client, 'payloads', 'check', { client, size, count });
    },
  },
  {
    name: `payloads/${size}/request`,
    title: `typed request and reply of ${label}`,
    rows: [{ metric: 'cpuMicros', baseline: "Nest's NATS transport" }],
    async setup(env) {
      const count = env.count(size === 'small' ? 4_000 : 400);
      const args = { broker: (await env.broker('jetstream')).address, count, window: 256, typedSize: size };
      return (client) => env.call(client, 'requests', 'send', { client, ...args });
    },
  },
  {
    name: `payloads/${size}/version`,
    title: `deliver ${label} with \`version\`, on Postgres`,
    rows: [{ metric: 'perSecond', baseline: '`inbox`' }],
    seconds: 20,
    async setup(env) {
      const [broker, database, count] = [await env.broker('jetstream'), await env.postgres(), env.count(1_000)];
      // Ten versions of each of 100 entities.
      const createEvent = (index) => ({
        ...payloads[size].event,
        id: `event-${index}`,
        entity: `entity-${index % 100}`,
        version: Math.floor(index / 100),
      });
      const args = { database, broker: broker.address, subject: await broker.fill(count, createEvent), count };
      return (contestant) =>
        env.call(contestant, 'database', 'ingest', { service: contestant === own ? 'version' : 'inbox', ...args });
    },
  },
]);
