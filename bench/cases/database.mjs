import { own } from '../harness/run-case.mjs';

const createView = (index) => ({ id: `view-${index}`, page: `/tickets/${index % 500}`, ms: index % 900 });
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
    // The database is the limit, so one broker is enough for the default run.
    onlyByName: kind === 'stan',
    setup: ingest(kind, 'mongodb', { [own]: ['batch', 6_000], [perEvent]: ['inbox', 600] }),
  },
  {
    name: `${kind}/postgres/inbox`,
    title: '`inbox` on Postgres, one event per transaction',
    rows: [{ metric: 'perSecond', baseline: 'raw consumer', atLeast: 0.9 }],
    seconds: 14,
    onlyByName: kind === 'stan',
    setup: ingest(kind, 'postgres', { [own]: ['inbox', 1_200], 'raw consumer': ['rawInbox', 1_200] }),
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
