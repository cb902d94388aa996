import { randomUUID } from 'node:crypto';

import { own } from '../harness/run-case.mjs';

const handWritten = 'hand-written service';
const small = 'a tenth of the backlog';

const nineRounds = { rounds: 9, timeoutSeconds: 600 };

const customers = Array.from({ length: 500 }, () => randomUUID());
const createOrder = (index) => ({ id: `order-${index}`, index, customer: customers[index % 500], price: 20 });

export default [
  ...['stan', 'jetstream'].flatMap((kind) => [
    compare(kind, 'loopback/pg-fast', '`pg` in the fast set-up', { library: 'pipelined pg', atLeast: 0.95 }),
    compare(kind, 'remote/pg-fast', '`pg` in the fast set-up', { library: 'pipelined pg', atLeast: 1.3 }),
    {
      name: `${kind}/service/batch`,
      title: 'whole service with `StanBatch`, `pg` in the fast set-up',
      rows: [{ metric: 'perSecond', baseline: handWritten, atLeast: 6 }],
      seconds: 75,
      ...nineRounds,
      setup: run(kind, { [own]: ['batch', 'pipelined pg', 16_000], [handWritten]: ['handWritten', 'pg', 3_000] }),
    },
    {
      name: `${kind}/service/large-backlog`,
      title: 'whole service with `inbox`, backlog of 100,000',
      rows: [
        { metric: 'perSecond', baseline: small, atLeast: 0.9 },
        { metric: 'megabytes', baseline: small, atMost: 1.1 },
      ],
      rounds: 1,
      warmUp: false,
      timeoutSeconds: 400,
      onlyByName: true,
      setup: run(kind, { [own]: ['inbox', 'pg', 100_000], [small]: ['inbox', 'pg', 10_000] }, { samplesMemory: true }),
    },
  ]),
  // These differ in their use of the database, so one broker is enough.
  compare('jetstream', 'loopback/pg-default', '`pg` with default options', { library: 'pg' }),
  compare('jetstream', 'remote/pg-default', '`pg` with default options', { library: 'pg' }),
  compare('jetstream', 'remote/typeorm', 'TypeORM', { library: 'TypeORM', atLeast: 0.85 }),
  onNode20(compare('jetstream', 'loopback/pg-fast', '`pg` in the fast set-up', { library: 'pipelined pg' })),
];

/** A handler with `inbox` and the outbox, against the same by hand. The baseline has the library's default options. */
function compare(kind, name, description, { library, atLeast }) {
  const isRemote = name.startsWith('remote/');
  const contestants = {
    [own]: ['inbox', library, 3_000],
    [handWritten]: ['handWritten', library === 'TypeORM' ? library : 'pg', 3_000],
  };
  return {
    name: `${kind}/service/${name}`,
    title: `whole service, ${description}, ${isRemote ? 'database 1 ms away' : 'on loopback'}`,
    rows: [
      { metric: 'perSecond', baseline: handWritten, atLeast },
      ...['cpuMicros', 'databaseCpuMicros', ...(isRemote ? ['roundTrips'] : [])].map((metric) => {
        return { metric, baseline: handWritten };
      }),
      { metric: 'p99Ms', baseline: handWritten, atMost: 0.5 },
    ],
    seconds: isRemote ? 100 : 75,
    ...nineRounds,
    setup: run(kind, contestants, { isRemote }),
  };
}

/** Before Node 24, `AsyncLocalStorage` slows down every promise. */
function onNode20(benchCase) {
  return {
    ...benchCase,
    name: 'jetstream/service/node20',
    title: `${benchCase.title}, on Node 20`,
    rows: [{ metric: 'perSecond', baseline: handWritten }],
    skip: () => (process.versions.node.startsWith('20.') ? undefined : 'it needs Node 20'),
  };
}

/**
 * `contestants` has the implementation, the database library and the number of measured events of each. Each has two
 * processes: the service and its consumer.
 */
function run(kind, contestants, { isRemote = false, samplesMemory = false } = {}) {
  return async (env) => {
    const [broker, postgres] = await Promise.all([env.broker(kind), env.postgres()]);
    const proxy = isRemote ? await env.delayProxy(postgres.url) : undefined;
    const database = { ...postgres, url: proxy?.url ?? postgres.url };
    const backlogs = new Map();
    return async (contestant) => {
      const [implementation, library, size] = contestants[contestant];
      const warmCount = env.count(implementation === 'batch' ? 8_000 : 2_000);
      const count = warmCount + env.count(size);
      if (!backlogs.has(count)) backlogs.set(count, await broker.fill(count, createOrder));
      const subjects = { input: backlogs.get(count), output: await broker.createSubject() };
      const args = { implementation, library, broker: broker.address, database, count, warmCount, samplesMemory };
      const call = (process, operation) =>
        env.call(`${contestant} ${process}`, 'service', operation, { ...args, ...subjects });
      await call('consumer', 'startConsumer');
      const roundTripsBefore = await proxy?.countRoundTrips();
      const [result, { lastAtMs, p99Ms }] = await Promise.all([call('service', 'serve'), call('consumer', 'consume')]);
      const roundTrips = ((await proxy?.countRoundTrips()) - roundTripsBefore) / count;
      await call('service', 'close');
      return { ...result, p99Ms, roundTrips, perSecond: ((count - warmCount) * 1_000) / (lastAtMs - result.firstAtMs) };
    };
  };
}
