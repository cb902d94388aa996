import type { Channelsz, Clientsz, Clientz, Storez } from './streaming-types.js';

/*
 * Merges the responses of partitioned servers. Each knows all clients, but only its own channels and subscriptions.
 * Source: nats-streaming-server 0.25.6 server/partitions.go.
 */

/** The requested rows of the merged list. Each server was queried for all rows up to the end of this range. */
interface Range {
  readonly offset: number;
  readonly limit: number;
}

export function mergeChannels(pages: readonly Channelsz[], range: Range): Channelsz {
  const first = getFirst(pages);
  const total = pages.reduce((sum, page) => sum + page.total, 0);
  const all = { ...first, ...range, total };
  if (first.channels === undefined) {
    const names = cut(pages.flatMap((page) => page.names ?? []).sort(), range);
    return { ...all, names, count: names.length };
  }
  const rows = pages.flatMap((page) => page.channels ?? []);
  const channels = cut(
    sortBy(rows, ({ name }) => name),
    range,
  );
  return { ...all, channels, count: channels.length };
}

export function mergeClients(pages: readonly Clientsz[], range: Range): Clientsz {
  const byId = new Map<string, Clientz>();
  for (const client of pages.flatMap(({ clients }) => clients)) {
    const known = byId.get(client.id);
    byId.set(client.id, known === undefined ? client : mergeClient(known, client));
  }
  const clients = cut(
    sortBy([...byId.values()], ({ id }) => id),
    range,
  );
  const total = Math.max(...pages.map((one) => one.total));
  return { ...getFirst(pages), ...range, total, clients, count: clients.length };
}

export function mergeClient(one: Clientz, other: Clientz): Clientz {
  const subscriptions = { ...one.subscriptions, ...other.subscriptions };
  const isRequested = one.subscriptions !== undefined || other.subscriptions !== undefined;
  const count = one.subs_count + other.subs_count;
  // STAN 0.17 reports no count.
  return { ...one, ...(!Number.isNaN(count) && { subs_count: count }), ...(isRequested && { subscriptions }) };
}

export function mergeStores(stores: readonly Storez[]): Storez {
  const first = getFirst(stores);
  if (stores.length === 1) return first;
  const channels = Object.fromEntries(stores.flatMap(({ limits }) => Object.entries(limits.channels ?? {})));
  return {
    ...first,
    limits: { ...first.limits, channels },
    total_msgs: stores.reduce((sum, one) => sum + one.total_msgs, 0),
    total_bytes: stores.reduce((sum, one) => sum + one.total_bytes, 0),
  };
}

const cut = <Row>(rows: readonly Row[], { offset, limit }: Range): Row[] => rows.slice(offset, offset + limit);

function sortBy<Row>(rows: readonly Row[], getKey: (row: Row) => string): Row[] {
  return [...rows].sort((one, other) => (getKey(one) < getKey(other) ? -1 : 1));
}

/** There is at least one response, or the request would have failed. */
const getFirst = <Body>(responses: readonly Body[]): Body => responses[0] as Body;
