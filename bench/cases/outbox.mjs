import { own } from '../harness/run-case.mjs';

const polling = 'hand-written relay';
const small = 'a tenth of the backlog';

export default [
  ...['stan', 'jetstream'].flatMap((kind) => [
    {
      name: `${kind}/outbox/backlog`,
      title: 'outbox on Postgres, backlog',
      rows: [{ metric: 'perSecond', baseline: polling, atLeast: 0.65 }],
      seconds: 35,
      onlyByName: kind === 'stan',
      timeoutSeconds: 180,
      setup: run(kind, 'drainBacklog', (contestant) => ({ relay: getRelay(contestant), count: 8_000 })),
    },
    {
      name: `${kind}/outbox/writers`,
      title: 'outbox on Postgres, eight writers',
      rows: [
        { metric: 'perSecond', baseline: polling, atLeast: 0.65 },
        { metric: 'cpuMicros', baseline: polling },
      ],
      seconds: 50,
      timeoutSeconds: 400,
      // The whole-service case covers the same writes.
      onlyByName: true,
      // Short rounds also measure the JIT compiler, new database connections and the relay's pause after the last commit.
      setup: run(kind, 'writeConcurrently', (contestant) => ({ relay: getRelay(contestant), count: 12_000 })),
    },
  ]),
  {
    name: 'jetstream/outbox/large-backlog',
    title: 'outbox on Postgres, backlog of 80,000',
    rows: [
      { metric: 'perSecond', baseline: small, atLeast: 1 },
      { metric: 'megabytes', baseline: small, atMost: 1.2 },
    ],
    rounds: 3,
    warmUp: false,
    timeoutSeconds: 240,
    onlyByName: true,
    setup: run('jetstream', 'drainBacklog', (contestant) => {
      return { relay: 'StanOutbox', count: contestant === own ? 80_000 : 8_000, samplesMemory: true };
    }),
  },
];

function getRelay(contestant) {
  return contestant === own ? 'StanOutbox' : 'polling';
}

function run(kind, operation, getArgs) {
  return async (env) => {
    const [broker, database] = await Promise.all([env.broker(kind), env.postgres()]);
    return async (contestant) => {
      const { count, ...args } = getArgs(contestant);
      const setup = { broker: broker.address, database, subject: await broker.createSubject() };
      return env.call(contestant, 'outbox', operation, { ...args, ...setup, count: env.count(count) });
    };
  };
}
