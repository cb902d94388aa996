// @module-tag slow
// A cluster's paginated JetStream lists, which omit whatever is hosted on servers that are down.
import { StanLag } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { beforeEach, describe, expect, it } from 'vitest';
import { runLag } from '../../../../lib/cli/lag.js';
import { runDoctor } from '../../../../lib/cli/doctor/run-doctor.js';
import { JetStreamChannels } from '../../../../lib/drivers/jetstream/jetstream-channels.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { useEventLoopTime } from '../../../support/event-loop-time.js';
import { ScriptedNats } from '../../../support/scripted-nats.js';
import { testIo } from '../../../support/test-io.js';

const state = { messages: 3, bytes: 300, first_seq: 1, last_seq: 3, consumer_count: 1 };
const streamInfo = (name: string) => ({ config: { name, subjects: [name] }, state });
const consumerInfo = (name: string, filter: string) => ({
  name,
  config: { filter_subject: filter, ack_wait: 30e9, max_ack_pending: 10 },
  delivered: { stream_seq: 1 },
  num_pending: 2,
  num_ack_pending: 0,
  num_waiting: 0,
});

interface Cluster {
  readonly missingStreams?: string[];
  readonly missingConsumers?: string[];
  /** Overrides for each consumer. */
  readonly consumer?: object;
  /** The latency of a list request. */
  readonly listMs?: number;
}

/** The streams "orders" and "payments", one per page, each with one consumer. */
function startCluster({
  missingStreams = [],
  missingConsumers = [],
  consumer,
  listMs = 0,
}: Cluster): Promise<ScriptedNats> {
  const names = ['orders', 'payments'];
  return ScriptedNats.start(({ subject, data, reply }) => {
    const { offset = 0 } = (data === '' ? {} : JSON.parse(data)) as { offset?: number };
    const name = names[offset]!;
    if (subject === '$JS.API.STREAM.LIST') {
      const missing = missingStreams.filter((candidate) => candidate === name);
      const page = JSON.stringify({ streams: [streamInfo(name)], missing, total: 2, limit: 1, offset });
      setTimeout(() => void nats.then((server) => server.send(reply, { data: page })), listMs);
      return undefined;
    }
    if (subject === '$JS.API.STREAM.NAMES') return { streams: ['orders'], total: 1 };
    if (subject === '$JS.API.STREAM.INFO.orders') return streamInfo('orders');
    const [, stream] = /^\$JS\.API\.CONSUMER\.LIST\.(\w+)$/.exec(subject) ?? [];
    if (stream === undefined) return { status: '503' };
    const missing = missingConsumers.filter((candidate) => candidate.startsWith(`${stream}-`));
    const consumers = missing.includes(`${stream}-mail`)
      ? []
      : [{ ...consumerInfo(`${stream}-mail`, stream), ...consumer }];
    return { consumers, missing, total: 1, limit: 256, offset: 0 };
  });
}

let nats: Promise<ScriptedNats>;

async function readLag(cluster: Cluster, connectTimeoutMs = 30_000) {
  const { url } = await (nats = startCluster(cluster));
  const lag = new StanLag({ driver: jetstream(), servers: url, connectTimeoutMs });
  cleanUpAfterTest(() => lag.close());
  const found: string[] = [];
  for await (const { durableName = '' } of lag.all()) found.push(durableName);
  return found;
}

async function run(command: typeof runLag, cluster: Cluster, ...args: string[]) {
  const { url } = await (nats = startCluster(cluster));
  const io = testIo();
  const code = await command(['--driver', 'jetstream', '--servers', url, ...args], io);
  return { code, out: io.out(), err: io.err() };
}

beforeEach(useEventLoopTime);

describe('the lag of one service', () => {
  const ofMail = async (missing: string) => {
    const { url } = await startCluster({ missingConsumers: [missing] });
    const lag = new StanLag({ driver: jetstream(), servers: url, connectTimeoutMs: 30_000 });
    cleanUpAfterTest(() => lag.close());
    return lag.of('orders', { durableName: 'orders-mail' });
  };

  it("is reported although another service's consumer is on a server that is down", async () => {
    expect(await ofMail('orders-books')).toMatchObject({ total: 2 });
  });

  it('is an error, rather than zero, if its own consumer is on a server that is down', async () => {
    await expect(ofMail('orders-mail')).rejects.toThrow('the consumer "orders-mail" of the stream "orders"');
  });
});

it.each([
  [{ push_bound: true }, false],
  [{}, true],
])('a consumer with %j is offline: %s', async (consumer, offline) => {
  const { out } = await run(runLag, { consumer }, '--json');
  expect(JSON.parse(out)).toMatchObject([{ offline }, { offline }]);
});

describe('listing all channels', () => {
  it('reads all pages, and allows a page more time than other requests', async () => {
    expect(await readLag({ listMs: 400 }, 200)).toEqual(['orders-mail', 'payments-mail']);
  });

  it.each([
    ['stream', { missingStreams: ['orders'] }, 'the stream "orders"'],
    ['consumer', { missingConsumers: ['orders-mail'] }, 'the consumer "orders-mail" of the stream "orders"'],
  ])('does not report a %s as empty when its servers are down', async (_, cluster, what) => {
    await expect(readLag(cluster)).rejects.toThrow(what);
    const lag = await run(runLag, cluster, '--above', '5');
    expect(lag).toMatchObject({ code: 2, out: expect.stringContaining('payments-mail') as string });
    expect(lag.err).toContain(what);
    expect((await run(runLag, cluster, '--above', '1')).code).toBe(2);
    const doctor = await run(runDoctor, cluster, '--json');
    expect(doctor.code).toBe(1);
    expect(JSON.parse(doctor.out)).toContainEqual(
      expect.objectContaining({ severity: 'error', rule: 'away', finding: `no server that has ${what} is available` }),
    );
  });
});

describe("the time of a consumer's last ack", () => {
  const ago = (ms: number) => new Date(1_000_000 - ms).toISOString();
  const replicas = [{ name: 'n1' }, { name: 'n2' }];

  it.each([
    ['its creation on a single server', 900, {}],
    ['its creation if it has no replicas', 900, { cluster: { leader: 'n0' } }],
    ['the election of its leader', 500, { cluster: { replicas, leader_since: ago(500) } }],
    ['its last delivery if the server does not report the election', 200, { cluster: { replicas } }],
    ['that ack if the server reports neither', 100, { cluster: { replicas }, delivered: { stream_seq: 1 } }],
  ])('is reliable since %s', async (_title, acksTimedForMs, fields) => {
    const consumer = {
      ...consumerInfo('mail', 'orders'),
      ts: ago(0),
      created: ago(900),
      delivered: { stream_seq: 1, last_active: ago(200) },
      ack_floor: { stream_seq: 1, last_active: ago(100) },
      ...fields,
    };
    const api = { findStream: () => streamInfo('orders'), listConsumers: () => [{ items: [consumer], missing: [] }] };
    const channel = await new JetStreamChannels(api as never, []).channel('orders');
    expect(channel?.subscriptions).toMatchObject([{ sinceAckMs: 100, acksTimedForMs }]);
  });
});

it('reports the time of the last event, and the start of a consumer without an ack as its floor', async () => {
  const [stream, consumer] = [streamInfo('orders'), consumerInfo('mail', 'orders')];
  Object.assign(stream.state, { last_ts: '2030-01-01T00:00:00Z' });
  Object.assign(consumer, { delivered: { stream_seq: 20 }, ack_floor: { stream_seq: 0 }, num_ack_pending: 1 });
  Object.assign(consumer.config, { deliver_policy: 'by_start_sequence', opt_start_seq: 20 });
  const api = { findStream: () => stream, listConsumers: () => [{ items: [consumer], missing: [] }] };
  expect(await new JetStreamChannels(api as never, []).channel('orders')).toMatchObject({
    lastStoredAt: '2030-01-01T00:00:00Z',
    subscriptions: [{ handledUpTo: 19 }],
  });
});
