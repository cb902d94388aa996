import type { ConnectionStats, SubscriptionStats } from '../nats/nats-stats.js';
import { jsonPage, paginate, textPage, uptime } from './view.js';
import type { MonitoringView, Page } from './view.js';

const defaultLimit = 1_024;

const descending =
  (getValue: (connection: ConnectionStats) => number): Compare =>
  (one, other) =>
    getValue(other) - getValue(one);

/** The real server's sort orders, except those for closed connections, which are not kept here. */
const orders: ReadonlyMap<string, Compare> = new Map<string, Compare>([
  ['', (one, other) => one.id - other.id],
  ['cid', (one, other) => one.id - other.id],
  ['start', (one, other) => one.id - other.id],
  ['uptime', descending(({ startedMs }) => startedMs)],
  ['subs', descending(({ subscriptions }) => subscriptions.length)],
  ['pending', descending(({ pendingBytes }) => pendingBytes)],
  ['msgs_to', descending(({ traffic }) => traffic.outMessages)],
  ['msgs_from', descending(({ traffic }) => traffic.inMessages)],
  ['bytes_to', descending(({ traffic }) => traffic.outBytes)],
  ['bytes_from', descending(({ traffic }) => traffic.inBytes)],
  ['last', descending(({ lastActiveMs }) => lastActiveMs)],
  ['idle', (one, other) => one.lastActiveMs - other.lastActiveMs],
  ['rtt', (one, other) => one.id - other.id],
]);

/** The NATS connections. Source: nats-server 2.9.24 server/monitor.go Connz. */
export function connz(view: MonitoringView, query: URLSearchParams): Page {
  try {
    return jsonPage(listConnections(view, query));
  } catch (error) {
    if (error instanceof QueryError) return textPage(400, error.message);
    throw error;
  }
}

function listConnections(view: MonitoringView, query: URLSearchParams): object {
  const { serverId, connectionStats: connections } = view.nats;
  const order = getComparator(query.get('sort') ?? '');
  const shown = parseDetails(query);
  const offset = Math.max(parseNumber(query, 'offset'), 0);
  const limit = parseNumber(query, 'limit');
  const id = parseNumber(query, 'cid');
  const open = isClosedOnly(query) ? [] : connections;
  const user = query.get('user') ?? '';
  const wanted = open.filter((connection) => (id > 0 ? connection.id === id : belongsTo(user, connection)));
  const paging = { offset, limit: id > 0 ? 1 : limit > 0 ? limit : defaultLimit };
  const page = paginate(wanted.sort(order), paging);
  return {
    server_id: serverId,
    now: view.now,
    num_connections: page.length,
    total: open.length,
    ...paging,
    connections: page.map((connection) => describe(view, connection, shown)),
  };
}

type Compare = (one: ConnectionStats, other: ConnectionStats) => number;

function getComparator(name: string): Compare {
  const order = orders.get(name);
  if (order !== undefined) return order;
  if (name === 'stop' || name === 'reason') throw new QueryError(`sort by ${name} only valid on closed connections`);
  throw new QueryError(`invalid sorting option: ${name}`);
}

interface Details {
  readonly user: boolean;
  readonly subscriptions: 'none' | 'subjects' | 'all';
}

function parseDetails(query: URLSearchParams): Details {
  const all = query.get('subs')?.toLowerCase() === 'detail';
  return {
    user: parseFlag(query, 'auth'),
    subscriptions: all ? 'all' : parseFlag(query, 'subs') ? 'subjects' : 'none',
  };
}

/** Closed connections are not kept, so such a query has an empty result. */
function isClosedOnly(query: URLSearchParams): boolean {
  const state = query.get('state') ?? '';
  if (['', 'open', 'any', 'all'].includes(state.toLowerCase())) return false;
  if (state.toLowerCase() === 'closed') return true;
  throw new QueryError(`Error decoding state for ${state}`);
}

function belongsTo(user: string, { options }: ConnectionStats): boolean {
  return user === '' || options.user === user;
}

function describe(view: MonitoringView, connection: ConnectionStats, shown: Details): object {
  const { id, address, port, startedMs, lastActiveMs, pendingBytes, traffic, options, subscriptions, tls } = connection;
  return {
    cid: id,
    kind: 'Client',
    type: 'nats',
    ip: address,
    port,
    start: new Date(startedMs).toISOString(),
    last_activity: new Date(lastActiveMs).toISOString(),
    uptime: uptime(view.nowMs - startedMs),
    idle: uptime(view.nowMs - lastActiveMs),
    pending_bytes: pendingBytes,
    in_msgs: traffic.inMessages,
    out_msgs: traffic.outMessages,
    in_bytes: traffic.inBytes,
    out_bytes: traffic.outBytes,
    subscriptions: subscriptions.length,
    ...(options.name !== '' && { name: options.name }),
    ...(options.lang !== '' && { lang: options.lang }),
    ...(options.version !== '' && { version: options.version }),
    ...(tls !== undefined && { tls_version: (tls.protocol ?? '').replace('TLSv', ''), tls_cipher_suite: tls.cipher }),
    ...(shown.user && options.user !== '' && { authorized_user: options.user }),
    ...(subscriptions.length > 0 && listed(shown, id, subscriptions)),
  };
}

function listed(shown: Details, cid: number, subscriptions: readonly SubscriptionStats[]): object {
  switch (shown.subscriptions) {
    case 'none':
      return {};
    case 'subjects':
      return { subscriptions_list: subscriptions.map(({ subject }) => subject) };
    case 'all':
      return { subscriptions_list_detail: subscriptions.map((subscription) => detail(cid, subscription)) };
  }
}

function detail(cid: number, { subject, queue, sid, delivered, maxMessages }: SubscriptionStats): object {
  return {
    subject,
    ...(queue !== undefined && { qgroup: queue }),
    sid,
    msgs: delivered,
    ...(maxMessages > 0 && { max: maxMessages }),
    cid,
  };
}

/** An invalid query; the response is 400 with the reason. */
class QueryError extends Error {}

const flags: ReadonlyMap<string, boolean> = new Map([
  ...['1', 't', 'T', 'TRUE', 'true', 'True'].map((text) => [text, true] as const),
  ...['0', 'f', 'F', 'FALSE', 'false', 'False'].map((text) => [text, false] as const),
]);

function parseFlag(query: URLSearchParams, name: string): boolean {
  const text = query.get(name) ?? '';
  if (text === '') return false;
  const value = flags.get(text);
  if (value !== undefined) return value;
  throw new QueryError(
    `Error decoding boolean for '${name}': strconv.ParseBool: parsing ${JSON.stringify(text)}: invalid syntax`,
  );
}

/** 0 if it is not given. */
function parseNumber(query: URLSearchParams, name: string): number {
  const text = query.get(name) ?? '';
  if (text === '') return 0;
  if (/^[+-]?\d+$/.test(text)) return Number(text);
  throw new QueryError(
    `Error decoding int for '${name}': strconv.Atoi: parsing ${JSON.stringify(text)}: invalid syntax`,
  );
}
