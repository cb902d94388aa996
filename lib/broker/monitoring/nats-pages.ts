import { availableParallelism } from 'node:os';

import { nsPerMs } from '../../core/util/clock.js';
import { maxControlLineBytes } from '../nats/parser.js';
import { QueryError, accountz, accstatz, connz } from './connz.js';
import { htmlPage, jsonPage, uptime } from './view.js';
import type { MonitoringView, Page } from './view.js';

const pages: ReadonlyMap<string, Describe> = new Map<string, Describe>([
  ['/varz', (view, _query, http) => varz(view, http)],
  ['/jsz', jsz],
  ['/connz', connz],
  ['/accountz', accountz],
  ['/accstatz', accstatz],
  ['/subsz', subsz],
  ['/subscriptionsz', subsz],
  ['/routez', routez],
  ['/leafz', leafz],
  ['/gatewayz', gatewayz],
]);

/** The paths of the NATS server's pages, including `/`. */
export const natsPaths: readonly string[] = ['/', ...pages.keys()];

/** A page of the embedded NATS server; undefined for an unknown path. */
export function natsPage(url: URL, view: MonitoringView, http: HttpStats): Page | undefined {
  if (url.pathname === '/') return htmlPage(rootPage);
  const describe = pages.get(url.pathname);
  if (describe === undefined) return undefined;
  try {
    return jsonPage(describe(view, url.searchParams, http));
  } catch (error) {
    if (error instanceof QueryError) return error.page;
    throw error;
  }
}

type Describe = (view: MonitoringView, query: URLSearchParams, http: HttpStats) => object;

const links = [
  ['varz', 'General'],
  ['jsz', 'JetStream'],
  ['connz', 'Connections'],
  ['accountz', 'Accounts'],
  ['accstatz', 'Account Stats'],
  ['subsz', 'Subscriptions'],
  ['routez', 'Routes'],
  ['leafz', 'LeafNodes'],
  ['gatewayz', 'Gateways'],
  ['streaming', 'Streaming'],
  ['healthz', 'Health Probe'],
] as const;

const rootPage = `<!doctype html>
<html lang="en">
  <head><title>STAN broker</title></head>
  <body>
    <h1>STAN broker</h1>
    <ul>
${links.map(([path, name]) => `      <li><a href="./${path}">${name}</a></li>`).join('\n')}
    </ul>
  </body>
</html>
`;

/** Pages for features that this server lacks, as a real server shows them when they are unused. */

export function routez(view: MonitoringView): object {
  return { server_id: view.natsStats.serverId, server_name: '', now: view.now, num_routes: 0, routes: [] };
}

export function gatewayz(view: MonitoringView): object {
  return { server_id: view.natsStats.serverId, now: view.now, outbound_gateways: {}, inbound_gateways: {} };
}

export function leafz(view: MonitoringView): object {
  return { server_id: view.natsStats.serverId, now: view.now, leafnodes: 0, leafs: null };
}

/** With JetStream, streams and consumers are always listed, whatever the query asks for. */
export function jsz(view: MonitoringView): object {
  const { jetstream } = view;
  return {
    server_id: view.natsStats.serverId,
    now: view.now,
    ...(jetstream === undefined
      ? { disabled: true }
      : { account_details: [{ name: '$G', id: '$G', stream_detail: jetstream.describe() }] }),
    config: { max_memory: 0, max_storage: 0 },
    memory: 0,
    storage: 0,
    reserved_memory: 0,
    reserved_storage: 0,
    accounts: 0,
    ha_assets: 0,
    api: { total: 0, errors: 0 },
    streams: 0,
    consumers: 0,
    messages: 0,
    bytes: 0,
  };
}

/**
 * Subscription and match cache statistics, including the server's own subscriptions. Source: nats-server 2.9.24
 * server/sublist.go SublistStats.
 */
export function subsz(view: MonitoringView): object {
  const { subscriptions, inserts, removes, matches, hits, fanouts } = view.natsStats.subjects;
  const reached = fanouts.reduce((sum, count) => sum + count, 0);
  return {
    num_subscriptions: subscriptions,
    num_cache: fanouts.length,
    num_inserts: inserts,
    num_removes: removes,
    num_matches: matches,
    cache_hit_rate: matches === 0 ? 0 : hits / matches,
    max_fanout: fanouts.reduce((max, count) => Math.max(max, count), 0),
    avg_fanout: fanouts.length === 0 ? 0 : reached / fanouts.length,
  };
}

/** Go writes durations as nanoseconds. */

/** The address of the pages, and the number of requests for each. */
export interface HttpStats {
  readonly port: number;
  readonly requests: Readonly<Record<string, number>>;
}

/**
 * The NATS server: its settings and its counts. `go` names the runtime, which here is Node.
 * Source: nats-server 2.9.24 server/monitor.go Varz.
 */
export function varz(view: MonitoringView, http: HttpStats): object {
  const { serverId, version, port, settings, startedMs, connections, traffic, ...counts } = view.natsStats;
  const start = new Date(startedMs).toISOString();
  return {
    server_id: serverId,
    server_name: 'nestjs-stan',
    version,
    proto: 1,
    go: `node${process.version.slice(1)}`,
    host: settings.host,
    port,
    ...(settings.auth !== undefined && { auth_required: true }),
    ...(settings.tls !== undefined && { tls_required: true }),
    ...(settings.tls?.requestCert === true && { tls_verify: true }),
    max_connections: settings.maxConnections,
    ping_interval: settings.pingIntervalMs * nsPerMs,
    ping_max: settings.maxPingsOut,
    http_host: settings.host,
    http_port: http.port,
    http_base_path: '',
    https_port: 0,
    auth_timeout: settings.authTimeoutMs / 1_000,
    max_control_line: maxControlLineBytes,
    max_payload: settings.maxPayloadBytes,
    max_pending: settings.maxPendingBytes,
    cluster: {},
    gateway: {},
    leaf: {},
    mqtt: {},
    websocket: {},
    jetstream: {},
    tls_timeout: settings.authTimeoutMs / 1_000,
    write_deadline: 10_000 * nsPerMs,
    start,
    now: view.now,
    uptime: uptime(view.nowMs - startedMs),
    mem: process.memoryUsage.rss(),
    cores: availableParallelism(),
    gomaxprocs: availableParallelism(),
    cpu: 0,
    connections: connections.length,
    total_connections: counts.totalConnections,
    routes: 0,
    remotes: 0,
    leafnodes: 0,
    in_msgs: traffic.inMessages,
    out_msgs: traffic.outMessages,
    in_bytes: traffic.inBytes,
    out_bytes: traffic.outBytes,
    slow_consumers: counts.slowConsumers,
    subscriptions: counts.subjects.subscriptions,
    http_req_stats: http.requests,
    config_load_time: start,
    system_account: '$SYS',
    ocsp_peer_cache: {},
  };
}
