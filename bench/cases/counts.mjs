// What a process sends and allocates per event. Unlike times, these hold on a busy machine.
import { createEvent, payloads } from '../clients/payloads.mjs';
import { countInTwoPasses } from '../harness/counter.mjs';
import { own } from '../harness/run-case.mjs';
import { runService } from '../harness/run-service.mjs';

const brokers = { stan: 'NATS Streaming', jetstream: 'JetStream' };

const bare = { description: '128 B to a bare handler', handler: 'bare', event: createEvent('128 B'), size: 80_000 };
const large = { description: '16 KB to a bare handler', handler: 'bare', event: createEvent('16 KB'), size: 6_000 };
const checked = (handler, description) => ({ description, handler, event: payloads.small.event, size: 10_000 });
const piped = checked('pipe', '128 B with a `ValidationPipe`');

const perEvent = { implementation: 'inbox', size: 2_000 };
const fast = { ...perEvent, library: 'pipelined pg' };
const typeOrm = { ...perEvent, library: 'TypeORM' };
const mongoDb = { ...perEvent, library: 'MongoDB', warmSize: 500 };
const handWritten = 'hand-written service';
const batched = { implementation: 'batch', size: 8_000, warmSize: 24_000 };

export default [
  countDelivery('jetstream', 'deliver', bare, {
    allocatedBytes: 6_100,
    promises: 15.5,
    brokerWrites: 0.019,
    pullRequests: 0.005,
  }),
  countDelivery('jetstream', 'deliver-pipe', piped, { allocatedBytes: 42_000, promises: 46.5, brokerWrites: 0.025 }),
  countDelivery('stan', 'deliver', bare, { allocatedBytes: 5_800, promises: 15.5, brokerWrites: 0.006 }),
  countDelivery('stan', 'deliver-16kb', large, { allocatedBytes: 48_000, promises: 15.5, brokerWrites: 0.04 }),
  countDelivery('stan', 'deliver-pipe', piped, { allocatedBytes: 42_000, promises: 46.5, brokerWrites: 0.006 }),
  countDelivery('stan', 'deliver-zod', checked('zod', '128 B with zod'), {
    allocatedBytes: 10_500,
    promises: 17.5,
    brokerWrites: 0.006,
  }),
  countDelivery('stan', 'deliver-class', checked('class', '128 B with a class'), {
    allocatedBytes: 39_000,
    promises: 30.5,
    brokerWrites: 0.006,
  }),
  countService('jetstream', 'pg', '`pg`', perEvent, {
    allocatedBytes: 110_000,
    promises: 140,
    timers: 3.4,
    statements: 5.4,
    walBytes: 1_450,
    roundTrips: 5.4,
    databaseWrites: 5.4,
    brokerWrites: 0.8,
    pullRequests: 0.12,
  }),
  countService('jetstream', 'pg-fast', '`pg` in the fast set-up', fast, {
    allocatedBytes: 125_000,
    promises: 156,
    timers: 3.1,
    statements: 7.4,
    walBytes: 1_400,
    roundTrips: 3.4,
    databaseWrites: 3.4,
    brokerWrites: 0.8,
    pullRequests: 0.12,
  }),
  countService('jetstream', 'typeorm', 'TypeORM', typeOrm, {
    allocatedBytes: 148_000,
    promises: 220,
    timers: 4.8,
    statements: 5.5,
    walBytes: 1_450,
    roundTrips: 5.5,
    databaseWrites: 5.5,
    brokerWrites: 0.9,
    pullRequests: 0.12,
  }),
  countService('jetstream', 'batch', '`StanBatch`', batched, {
    allocatedBytes: 31_000,
    promises: 24.5,
    timers: 0.15,
    statements: 0.12,
    walBytes: 2_200,
    roundTrips: 0.12,
    databaseWrites: 0.12,
    brokerWrites: 0.05,
    pullRequests: 0.03,
  }),
  countService('stan', 'pg', '`pg`', perEvent, {
    allocatedBytes: 117_000,
    promises: 148,
    timers: 3.1,
    statements: 5.4,
    walBytes: 1_450,
    roundTrips: 5.4,
    databaseWrites: 5.4,
    brokerWrites: 1.1,
  }),
  {
    name: 'counts/jetstream/mongodb',
    title: 'whole service, MongoDB on JetStream',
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

function countDelivery(kind, name, { description, handler, event, size }, floors) {
  return {
    name: `counts/${kind}/${name}`,
    title: `deliver ${description} on ${brokers[kind]}`,
    rows: toRows(floors),
    rounds: 3,
    timeoutSeconds: 300,
    async setup(env) {
      const [broker, count] = [await env.broker(kind), env.count(size)];
      const args = { client: own, broker: broker.address, subject: await broker.fill(count, event), handler, count };
      return () => countInTwoPasses((pass) => env.call(pass, 'transport', 'deliver', { ...args, pass }));
    },
  };
}

/** Counts the first process of the whole service. The second is a bare handler. */
function countService(kind, name, description, contestant, floors) {
  return {
    name: `counts/${kind}/${name}`,
    title: `whole service, ${description} on ${brokers[kind]}`,
    rows: toRows(floors),
    rounds: 1,
    warmUp: false,
    timeoutSeconds: 600,
    setup: runService(kind, { [own]: contestant }, { isCounted: true }),
  };
}

function toRows(floors) {
  return Object.entries(floors).map(([metric, atMost]) => ({ metric, atMost }));
}
