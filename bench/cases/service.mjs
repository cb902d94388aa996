import { own } from '../harness/run-case.mjs';
import { runService } from '../harness/run-service.mjs';

const handWritten = 'hand-written service';
const small = 'a tenth of the backlog';

export default [
  compare('jetstream', 'loopback/pg-default', '`pg` with default options', 'pg'),
  compare('jetstream', 'loopback/pg-fast', '`pg` in the fast set-up', 'pipelined pg'),
  {
    ...compare('jetstream', 'remote/pg-fast', '`pg` in the fast set-up', 'pipelined pg'),
    onlyByName: true,
  },
  compare('jetstream', 'remote/typeorm', 'TypeORM', 'TypeORM'),
  // The others differ in their use of the database, so one broker is enough for them.
  compare('stan', 'loopback/pg-fast', '`pg` in the fast set-up', 'pipelined pg'),
  {
    name: 'jetstream/mongodb/service',
    title: 'whole service on MongoDB',
    rows: [
      { metric: 'nodeCpuMicros', baseline: handWritten, aim: { atMost: 1.8 } },
      { metric: 'perSecond', baseline: handWritten },
    ],
    rounds: 3,
    warmUp: false,
    timeoutSeconds: 1_200,
    onlyByName: true,
    setup: runService(
      'jetstream',
      {
        [own]: { implementation: 'inbox', library: 'MongoDB', size: 3_000 },
        [handWritten]: { implementation: 'handWritten', library: 'MongoDB', size: 3_000 },
      },
      { databaseKind: 'mongodb' },
    ),
  },
  ...['stan', 'jetstream'].flatMap((kind) => [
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
      setup: runService(
        kind,
        {
          [own]: { implementation: 'inbox', size: 100_000, warmSize: 2_000 },
          [small]: { implementation: 'inbox', size: 10_000, warmSize: 2_000 },
        },
        { samplesMemory: true },
      ),
    },
  ]),
];

/**
 * A handler with `inbox` and the outbox, against the same by hand. Both have the same library and set-up. The floors on its
 * costs are in counts.mjs.
 */
function compare(kind, name, description, library) {
  const isRemote = name.startsWith('remote/');
  const contestants = {
    [own]: { implementation: 'inbox', library, size: 3_000 },
    [handWritten]: { implementation: 'handWritten', library, size: 3_000 },
  };
  return {
    name: `${kind}/service/${name}`,
    title: `whole service, ${description}, ${isRemote ? 'database 1 ms away' : 'on loopback'}`,
    rows: [
      { metric: 'perSecond', baseline: handWritten },
      ...['nodeCpuMicros', 'databaseCpuMicros', 'totalCpuMicros', ...(isRemote ? ['roundTrips'] : [])].map((metric) => {
        return { metric, baseline: handWritten };
      }),
      { metric: 'p99Ms', baseline: handWritten, atMost: 0.5 },
    ],
    seconds: isRemote ? 230 : 170,
    rounds: 7,
    // Each round warms up its own service.
    warmUp: false,
    timeoutSeconds: 1_200,
    setup: runService(kind, contestants, { isRemote }),
  };
}
