import { ClientStan } from 'nestjs-stan';

import { own } from '../harness/run-case.mjs';

const createView = (index) => ({ id: `view-${index}`, page: `/tickets/${index % 500}`, ms: index % 900 });
/** One version after another of 100 entities. */
const createVersion = (index) => ({
  ...createView(index),
  entity: `entity-${index % 100}`,
  version: Math.floor(index / 100),
});
const perEvent = '`inbox`, concurrency 32';

export default ['stan', 'jetstream'].flatMap((kind) => [
  {
    name: `${kind}/postgres/batch`,
    title: 'exactly once into Postgres with `StanBatch`',
    rows: [
      { metric: 'perSecond', baseline: perEvent, atLeast: 10 },
      { metric: 'perSecond', baseline: 'raw batching consumer', atLeast: 0.7 },
    ],
    seconds: 20,
    // The database is the limit, so one broker is enough for the default run.
    onlyByName: kind === 'stan',
    setup: ingest(kind, 'postgres', {
      [own]: ['batch', 20_000],
      [perEvent]: ['inbox', 1_200],
      'raw batching consumer': ['rawBatch', 20_000],
    }),
  },
  {
    name: `${kind}/mongodb/batch`,
    title: 'exactly once into MongoDB with `StanBatch`',
    rows: [{ metric: 'perSecond', baseline: perEvent, atLeast: 5 }],
    seconds: 14,
    onlyByName: kind === 'stan',
    setup: ingest(kind, 'mongodb', { [own]: ['batch', 6_000], [perEvent]: ['inbox', 600] }),
  },
  {
    name: `${kind}/postgres/inbox`,
    title: '`inbox` on Postgres, one event per transaction',
    rows: [{ metric: 'perSecond', baseline: 'raw consumer', atLeast: 0.65 }],
    seconds: 45,
    timeoutSeconds: 240,
    // The whole-service cases cover the same transaction.
    onlyByName: true,
    control: false,
    setup: ingestBursts(kind, { [own]: 'inbox', 'raw consumer': 'rawInbox' }),
  },
  {
    name: `${kind}/postgres/version`,
    title: '`version` on Postgres, on a service that keeps running',
    rows: [{ metric: 'perSecond', baseline: '`inbox`', aim: { atLeast: 0.8 } }],
    seconds: 50,
    timeoutSeconds: 240,
    onlyByName: true,
    control: false,
    setup: ingestBursts(kind, { [own]: 'version', '`inbox`': 'inbox' }, createVersion),
  },
]);

/** `contestants` has the service and the number of events of each, chosen so that their rounds take about as long. */
function ingest(kind, databaseKind, contestants) {
  return async (env) => {
    const [broker, database] = await Promise.all([env.broker(kind), env[databaseKind]()]);
    const subjects = new Map();
    for (const [, count] of Object.values(contestants))
      if (!subjects.has(count)) subjects.set(count, await broker.fill(env.count(count), createView));
    return (contestant) => {
      const [service, count] = contestants[contestant];
      const source = { broker: broker.address, subject: subjects.get(count), count: env.count(count) };
      return env.call(contestant, 'database', 'ingest', { service, database, ...source });
    };
  };
}

/**
 * Sends bursts to services that keep running. With a new app for each round, the JIT compiler is busy for thousands of
 * events, and longer rounds are too few for a stable median.
 */
function ingestBursts(kind, services, createEvent = createView) {
  return async (env) => {
    const [broker, database] = await Promise.all([env.broker(kind), env.postgres()]);
    const publisher = new ClientStan({ ...broker.connection, clientId: 'bursts' });
    env.defer(() => publisher.close());
    const subjects = new Map();
    const sent = Object.fromEntries(Object.keys(services).map((contestant) => [contestant, 0]));
    const burst = async (contestant, count) => {
      await env.call(contestant, 'database', 'expectBurst', { count });
      const publish = () => publisher.emitAsync(subjects.get(contestant), createEvent(sent[contestant]++));
      await Promise.all(Array.from({ length: count }, publish));
      return env.call(contestant, 'database', 'awaitBurst');
    };
    for (const [contestant, service] of Object.entries(services)) {
      const subject = await broker.createSubject();
      subjects.set(contestant, subject);
      await env.call(contestant, 'database', 'startService', { service, database, broker: broker.address, subject });
      await burst(contestant, env.count(10_000));
    }
    return (contestant) => burst(contestant, env.count(1_200));
  };
}
