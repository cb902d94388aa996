import { connect } from '@nats-io/transport-node';
import { jetstream } from 'nestjs-stan/jetstream';
import { covers } from '../../lib/core/options/subject-patterns.js';
import type { BrokerFeatures, TestBroker, TestBrokerOptions } from './brokers.js';
import { listSequences } from './monitoring.js';
import type { BrokerMonitor, ChannelInfo, SubscriptionStats } from './monitoring.js';
import { startRealServer } from './real-server.js';
import { withDeadline } from './wait.js';

/** With `TEST_STREAMS=common`, all tests share one stream. `facts.sequences()` returns the sequences of a subject. */
const hasCommonStream = process.env['TEST_STREAMS'] === 'common';

/** Starts nats-server with JetStream as a broker of the contract suites. */
export async function startJetStreamBroker(features: BrokerFeatures, options: TestBrokerOptions): Promise<TestBroker> {
  const server = await startRealServer({ kind: 'jetstream' });
  const { maxMessages, hasOwnStreams = false } = options;
  const limits = maxMessages === undefined ? {} : { maxMessages };
  return {
    name: 'jetstream',
    features,
    hasVirtualClock: false,
    clusterId: options.clusterId ?? 'test-cluster',
    driver: jetstream({
      ...(hasCommonStream && !hasOwnStreams
        ? { declare: [{ name: 'common', subjects: ['*'], ...limits }] }
        : { stream: limits }),
    }),
    cliEnv: { NATS_DRIVER: 'jetstream' },
    port: server.port,
    url: server.url,
    get monitoringUrl() {
      return server.monitoringUrl;
    },
    facts: createJetStreamMonitor(
      () => [server.monitoringUrl],
      () => server.url,
    ),
    advance: () => Promise.resolve(),
    restart: (how) => server.restart(how ?? { state: options.persistent === false ? 'lost' : 'kept' }),
    kill: () => server.kill(),
    freeze: () => server.freeze(),
    thaw: () => server.thaw(),
    close: () => server.close(),
  };
}

interface ConsumerDetail {
  readonly name: string;
  readonly cluster?: { readonly leader?: string };
  readonly config: { readonly filter_subject?: string; readonly ack_wait: number; readonly max_ack_pending: number } & {
    readonly metadata?: Readonly<Record<string, string>>;
  };
  readonly num_ack_pending: number;
  readonly num_waiting: number;
  readonly delivered: { readonly stream_seq: number };
}

interface StreamDetail {
  readonly name: string;
  readonly cluster?: { readonly leader?: string };
  readonly config: { readonly subjects?: readonly string[] };
  readonly state: {
    readonly messages: number;
    readonly bytes: number;
    readonly first_seq: number;
    readonly last_seq: number;
  };
  readonly consumer_detail?: readonly ConsumerDetail[];
}

/**
 * Provides the data of STAN's monitoring from `/jsz` and `/connz` of all servers. In a cluster, only the leader of a
 * stream or consumer is authoritative.
 */
export function createJetStreamMonitor(monitoringUrls: () => readonly string[], url?: () => string): BrokerMonitor {
  const get = async (url: string, path: string): Promise<unknown> => {
    const read = async () => (await fetch(`${url}${path}`)).json();
    return withDeadline(read(), { what: `a response from ${path}` });
  };
  const ofAll = (path: string) => Promise.all(monitoringUrls().map((url) => get(url, path)));
  const stream = async (subject: string): Promise<StreamDetail | undefined> => {
    // The embedded broker has no `/varz`.
    const names = (monitoringUrls().length > 1 ? await ofAll('/varz') : []) as { server_name: string }[];
    const responses = (await ofAll('/jsz?streams=1&consumers=1&config=1')) as {
      account_details?: { stream_detail?: StreamDetail[] }[];
    }[];
    const isLed = ({ cluster }: { readonly cluster?: { readonly leader?: string } }, index: number) =>
      responses.length === 1 || cluster?.leader === names[index]?.server_name;
    const found = responses.flatMap(({ account_details: accounts = [] }, index) =>
      accounts
        .flatMap((one) => one.stream_detail ?? [])
        .filter(({ config }) => config.subjects?.some((pattern) => covers(pattern, subject)))
        .map((detail) => ({ detail, index })),
    );
    const consumers = found.flatMap(({ detail, index }) =>
      (detail.consumer_detail ?? []).filter(
        (consumer) => isLed(consumer, index) && (consumer.config.filter_subject ?? subject) === subject,
      ),
    );
    const leading = found.find(({ detail, index }) => isLed(detail, index));
    return leading && { ...leading.detail, consumer_detail: consumers };
  };
  /** Counts the messages of one subject in a shared stream. */
  const countOf = async (name: string, subject: string): Promise<number> => {
    const connection = await connect({ servers: url?.() ?? [] });
    const response = await connection.request(
      `$JS.API.STREAM.INFO.${name}`,
      JSON.stringify({ subjects_filter: subject }),
    );
    await connection.close();
    return response.json<{ state: { subjects?: Record<string, number> } }>().state.subjects?.[subject] ?? 0;
  };
  const channel = async (subject: string): Promise<ChannelInfo | undefined> => {
    const found = await stream(subject);
    if (found === undefined) return undefined;
    const { bytes, first_seq, last_seq } = found.state;
    const msgs = found.config.subjects?.includes(subject) ? found.state.messages : await countOf(found.name, subject);
    if (msgs === 0 && found.consumer_detail?.length === 0) return undefined;
    return {
      name: subject,
      msgs,
      bytes,
      first_seq,
      last_seq,
      subscriptions: (found.consumer_detail ?? []).map(toSubscription),
    };
  };
  const sequences = async (subject: string): Promise<number[]> => {
    const found = await stream(subject);
    if (found === undefined || found.config.subjects?.includes(subject)) return listSequences(await channel(subject));
    const connection = await connect({ servers: url?.() ?? [] });
    const apiSubject = `$JS.API.STREAM.MSG.GET.${found.name}`;
    const all: number[] = [];
    for (let seq: number | undefined = 1; seq !== undefined;) {
      const response = await connection.request(apiSubject, JSON.stringify({ seq, next_by_subj: subject }));
      const at = response.json<{ message?: { seq: number } }>().message?.seq;
      if (at !== undefined) all.push(at);
      seq = at === undefined ? undefined : at + 1;
    }
    await connection.close();
    return all;
  };
  const subscriptions = async (subject: string) => (await channel(subject))?.subscriptions ?? [];
  return {
    channel,
    subscriptions,
    storedCount: async (subject) => (await channel(subject))?.msgs ?? 0,
    sequences,
    pendingCount: async (subject) => (await subscriptions(subject)).reduce((sum, one) => sum + one.pending_count, 0),
    isOffline: async (subject) => {
      const all = await subscriptions(subject);
      return all.length > 0 && all.every((one) => one.is_durable && one.is_offline);
    },
    clientIds: async () => {
      const responses = (await ofAll('/connz?limit=10000')) as { connections?: { name?: string }[] }[];
      return responses.flatMap(({ connections = [] }) => connections.map(({ name = '' }) => name));
    },
  };
}

function toSubscription(detail: ConsumerDetail): SubscriptionStats {
  const { config, num_ack_pending: pending, num_waiting: waiting, delivered } = detail;
  const of = (name: string) => config.metadata?.[`nestjs-stan.${name}`] ?? '';
  const [durable, group] = [of('durable'), of('group')];
  return {
    client_id: of('client'),
    inbox: '',
    ack_inbox: '',
    durable_name: durable,
    queue_name: group === '' ? '' : durable === '' ? group : `${durable}:${group}`,
    is_durable: durable !== '',
    is_offline: waiting === 0,
    max_inflight: config.max_ack_pending,
    ack_wait: Math.round(config.ack_wait / 1e9),
    last_sent: delivered.stream_seq,
    pending_count: pending,
    is_stalled: false,
  };
}
