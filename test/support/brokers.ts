import type { StanDriverChoice } from 'nestjs-stan';
import type { StanBroker } from 'nestjs-stan/broker';
import { describe, it } from 'vitest';
import { startEmbeddedBroker } from './embedded-broker.js';
import { startEmbeddedJetStream } from './embedded-jetstream-broker.js';
import type { BrokerMonitor } from './monitoring.js';
import { createStanMonitor } from './monitoring.js';
import type { ServerState } from './real-server.js';
import { startJetStreamBroker } from './jetstream-broker.js';
import { findRealServer, startRealServer } from './real-server.js';

/** A suite that needs a feature is skipped on brokers without it. */
export interface BrokerFeatures {
  /** Time passes only through `advance()`. */
  readonly virtualClock: boolean;
  /** State can survive a restart (with `persistent: true`). */
  readonly persistent: boolean;
  /** It can be killed at any moment and restarted on the same port. */
  readonly restart: boolean;
  /** It can be frozen with its connections open. */
  readonly freeze: boolean;
  /** A session is distinct from its connection: it can be lost, and restored with `sessionRestored`. */
  readonly sessions: boolean;
  /** A second live client with the same id is rejected, so a durable without a group has one reader. */
  readonly clientIdIsExclusive: boolean;
  /** Clients connect by cluster id, and a broker with another id does not respond. */
  readonly clusterIds: boolean;
  /** It speaks the STAN protocol: the vendor's message class, and inboxes that any client can publish to. */
  readonly stanWire: boolean;
  /** It serves `/streaming/*`, which `StanMonitoring` and `StanLag` read. */
  readonly stanMonitoring: boolean;
  /** It enforces `maxInFlight` per group member. */
  readonly limitsMembers: boolean;
  /** It deduplicates a publish that is retried after a lost ack. */
  readonly dedup: boolean;
  /** It supports delayed redelivery (nak). */
  readonly nack: boolean;
}

export interface TestBrokerOptions {
  /** @defaultValue 'test-cluster' */
  readonly clusterId?: string;
  /** Keeps its state on disk, if supported. @defaultValue true */
  readonly persistent?: boolean;
  /** The embedded broker's clock; a real server's is always real. @defaultValue 'virtual' */
  readonly clock?: 'virtual' | 'real';
  /** Server heartbeats. @defaultValue the server's own: 30 000 ms, 10 000 ms, 10 */
  readonly heartbeat?: { readonly intervalMs: number; readonly timeoutMs: number; readonly failCount: number };
  /** Maximum number of channels; 0 means no limit. @defaultValue 0 */
  readonly maxChannels?: number;
  /** Maximum number of messages per channel. @defaultValue the server's own: 1 000 000 */
  readonly maxMessages?: number;
  /**
   * Forces one stream per subject regardless of `TEST_STREAMS`, for tests that create or name streams or depend on
   * their limits.
   */
  readonly hasOwnStreams?: boolean;
}

/** A running broker of any kind. */
export interface TestBroker {
  readonly name: 'embedded' | 'real' | 'jetstream' | 'embedded-jetstream';
  readonly features: BrokerFeatures;
  readonly clusterId: string;
  readonly port: number;
  readonly url: string;
  readonly monitoringUrl: string;
  /** Reads its monitoring endpoints. */
  readonly facts: BrokerMonitor;
  /** The `driver` option for servers and clients. */
  readonly driver?: StanDriverChoice;
  /** Environment variables that the CLI needs besides the URL. */
  readonly cliEnv?: Readonly<Record<string, string>>;
  /** The embedded broker, for faults that only it can inject. */
  readonly embedded?: StanBroker;
  /** True if time passes only through `advance()`. */
  readonly hasVirtualClock: boolean;
  /** Advances a virtual clock; does nothing on a real one. */
  advance(ms: number): Promise<void>;
  /** Kills it and restarts it on the same port, with or without its state. */
  restart(options?: { readonly state?: ServerState }): Promise<void>;
  /** Kills it; `restart()` brings it back. */
  kill(): Promise<void>;
  /** Freezes it with its connections open, and resolves once it is frozen. */
  freeze(): Promise<void>;
  thaw(): void;
  /** Stops it and removes its data. Idempotent. */
  close(): Promise<void>;
}

/** One row of the table that a contract suite runs over. */
export interface BrokerRow {
  readonly name: 'embedded' | 'real' | 'jetstream' | 'embedded-jetstream';
  readonly title: string;
  readonly features: BrokerFeatures;
  /** Reasons for missing features, shown on skipped tests. */
  readonly lacks?: Partial<Record<keyof BrokerFeatures, string>>;
  /** Why this machine cannot run it, or `undefined`. */
  readonly missing: string | undefined;
  start(options?: TestBrokerOptions): Promise<TestBroker>;
}

const stanFeatures = {
  sessions: true,
  clientIdIsExclusive: true,
  clusterIds: true,
  stanWire: true,
  stanMonitoring: true,
  limitsMembers: true,
  dedup: false,
  nack: false,
};

/** Why JetStream lacks each feature, shown on skipped tests. */
const missingInJetStream = {
  sessions: 'streams and consumers live on the server, and a connection is all that a client has',
  clientIdIsExclusive: 'a client id is a name in a list of connections; any number may have the same',
  clusterIds: 'a server is found by its address alone',
  stanWire: 'it has another message class, and its inbox names cannot be guessed',
  stanMonitoring: 'its own endpoints are /jsz and /connz',
  limitsMembers: 'a group is one consumer with one limit, so each member limits its own pull requests',
} as const satisfies Partial<Record<keyof BrokerFeatures, string>>;

const embedded: BrokerRow = {
  name: 'embedded',
  title: 'embedded broker',
  features: { virtualClock: true, persistent: true, restart: true, freeze: true, ...stanFeatures },
  missing: undefined,
  start: (options = {}) => startEmbeddedBroker(embedded.features, options),
};

const real: BrokerRow = {
  name: 'real',
  title: 'real nats-streaming-server',
  features: { virtualClock: false, persistent: true, restart: true, freeze: true, ...stanFeatures },
  missing: findRealServer() ? undefined : 'no nats-streaming-server here, see `npm run server:install`',
  start: (options = {}) => startRealBroker(options),
};

const jetstreamRow: BrokerRow = {
  name: 'jetstream',
  title: 'JetStream',
  features: {
    virtualClock: false,
    persistent: true,
    restart: true,
    freeze: true,
    dedup: true,
    nack: true,
    ...(Object.fromEntries(Object.keys(missingInJetStream).map((feature) => [feature, false])) as {
      [feature in keyof typeof missingInJetStream]: false;
    }),
  },
  lacks: missingInJetStream,
  missing: findRealServer('jetstream') ? undefined : 'no nats-server here, see `npm run server:install`',
  start: (options = {}) => startJetStreamBroker(jetstreamRow.features, options),
};

const embeddedJetStream: BrokerRow = {
  name: 'embedded-jetstream',
  title: 'embedded JetStream',
  features: { ...jetstreamRow.features, virtualClock: true },
  lacks: missingInJetStream,
  missing: undefined,
  start: (options = {}) => startEmbeddedJetStream(embeddedJetStream.features, options),
};

export const brokers: readonly BrokerRow[] = [embedded, real, jetstreamRow, embeddedJetStream];

/**
 * Declares `suite` once per broker. If a real server is not installed, its suite is skipped with the reason in the
 * title, or fails with `CI=true`.
 */
export function describeBrokers(
  title: string,
  suite: (row: BrokerRow) => void,
  rows = brokers,
  needs: readonly (keyof BrokerFeatures)[] = [],
): void {
  if (!rows.some(isWanted)) it.skip(`${title} (runs only on ${rows.map((row) => row.title).join(' and ')})`);
  for (const row of rows.filter(isWanted)) {
    if (row.missing && process.env['CI'] === 'true') throw new Error(`${row.title} is missing in CI: ${row.missing}`);
    const absent = needs.find((feature) => !row.features[feature]);
    const reason = row.missing ?? (absent && describeMissingFeature(row, absent));
    if (reason !== undefined) describe.skip(`${title} | ${row.title} (skipped: ${reason})`, () => suite(row));
    else describe(`${title} | ${row.title}`, () => suite(row));
  }
}

/** The skip reason for a test that needs this feature. */
export function describeMissingFeature({ lacks }: BrokerRow, feature: keyof BrokerFeatures): string {
  const why = lacks?.[feature];
  return why === undefined ? `no ${feature}` : `no ${feature}: ${why}`;
}

/** `TEST_BROKERS` is a comma-separated list of the brokers to run; all by default. */
function isWanted({ name }: BrokerRow): boolean {
  const wanted = process.env['TEST_BROKERS'];
  return wanted === undefined || wanted.split(',').includes(name);
}

async function startRealBroker(options: TestBrokerOptions): Promise<TestBroker> {
  const { heartbeat, persistent = true, maxChannels = 0, maxMessages } = options;
  const server = await startRealServer({
    store: persistent ? 'file' : 'memory',
    args: ['-mc', String(maxChannels), ...(maxMessages === undefined ? [] : ['-mm', String(maxMessages)])],
    ...(options.clusterId && { clusterId: options.clusterId }),
    ...(heartbeat && {
      heartbeat: {
        interval: `${heartbeat.intervalMs}ms`,
        timeout: `${heartbeat.timeoutMs}ms`,
        failCount: heartbeat.failCount,
      },
    }),
  });
  return {
    name: 'real',
    features: real.features,
    hasVirtualClock: false,
    clusterId: server.clusterId,
    port: server.port,
    url: server.url,
    get monitoringUrl() {
      return server.monitoringUrl;
    },
    facts: createStanMonitor(() => server.monitoringUrl),
    advance: () => Promise.resolve(),
    restart: (how) => server.restart(how),
    kill: () => server.kill(),
    freeze: () => server.freeze(),
    thaw: () => server.thaw(),
    close: () => server.close(),
  };
}
