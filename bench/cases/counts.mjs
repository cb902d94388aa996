// What the first process of the whole service sends and creates per event. Unlike times, these hold on a busy machine.
import { own } from '../harness/run-case.mjs';
import { runService } from '../harness/run-service.mjs';

const perEvent = { implementation: 'inbox', size: 2_000, warmSize: 500 };
const typeOrm = { ...perEvent, library: 'TypeORM' };
const mongoDb = { ...perEvent, library: 'MongoDB' };
const handWritten = 'hand-written service';
const batched = { implementation: 'batch', size: 8_000, warmSize: 2_000 };

export default [
  count('jetstream', 'pg', '`pg`', perEvent, {
    roundTrips: 5.4,
    databaseWrites: 5.4,
    brokerWrites: 0.8,
    pullRequests: 0.12,
    timers: 3.4,
    promises: 125,
  }),
  count('jetstream', 'typeorm', 'TypeORM', typeOrm, {
    roundTrips: 5.5,
    databaseWrites: 5.5,
    brokerWrites: 0.9,
    pullRequests: 0.12,
    timers: 4.8,
    promises: 235,
  }),
  count('jetstream', 'batch', '`StanBatch`', batched, {
    roundTrips: 0.12,
    databaseWrites: 0.12,
    brokerWrites: 0.05,
    pullRequests: 0.03,
    timers: 0.15,
    promises: 16,
  }),
  count('stan', 'pg', '`pg`', perEvent, {
    roundTrips: 5.4,
    databaseWrites: 5.4,
    brokerWrites: 1.1,
    timers: 3.1,
    promises: 125,
  }),
  {
    name: 'counts/jetstream/mongodb',
    title: 'MongoDB on JetStream',
    // The driver sends one command at a time on a connection.
    rows: [{ metric: 'roundTrips', baseline: handWritten }],
    rounds: 1,
    warmUp: false,
    timeoutSeconds: 300,
    onlyByName: true,
    setup: runService(
      'jetstream',
      { [own]: mongoDb, [handWritten]: { ...mongoDb, implementation: 'handWritten' } },
      { isCounted: true, databaseKind: 'mongodb' },
    ),
  },
];

function count(kind, name, description, contestant, floors) {
  return {
    name: `counts/${kind}/${name}`,
    title: `${description} on ${kind === 'stan' ? 'NATS Streaming' : 'JetStream'}`,
    rows: Object.entries(floors).map(([metric, atMost]) => ({ metric, atMost })),
    rounds: 3,
    warmUp: false,
    timeoutSeconds: 300,
    setup: runService(kind, { [own]: contestant }, { isCounted: true }),
  };
}
