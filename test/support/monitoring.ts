import type { Subscriptionz } from 'nestjs-stan';
import { withDeadline } from './wait.js';

/** One subscription as `/streaming/channelsz?subs=1` shows it. */
export type SubscriptionStats = Subscriptionz;

/** One channel as `/streaming/channelsz` shows it. */
export interface ChannelInfo {
  readonly name: string;
  readonly msgs: number;
  readonly bytes: number;
  readonly first_seq: number;
  readonly last_seq: number;
  readonly subscriptions: readonly SubscriptionStats[];
}

/** Reads a broker's monitoring endpoints directly, not through the library under test. */
export interface BrokerMonitor {
  /** The channel with its subscriptions, or `undefined` if it does not exist. */
  channel(subject: string): Promise<ChannelInfo | undefined>;
  /** The number of stored messages; 0 if the channel does not exist. */
  storedCount(subject: string): Promise<number>;
  /** The sequences of the stored messages. They have gaps if other subjects share the stream. */
  sequences(subject: string): Promise<readonly number[]>;
  /** The channel's subscriptions; each member of a queue group has its own row. */
  subscriptions(subject: string): Promise<readonly SubscriptionStats[]>;
  /** Unacked deliveries across all subscriptions of the channel. */
  pendingCount(subject: string): Promise<number>;
  /** True when the channel has subscriptions and all of them are offline durables. */
  isOffline(subject: string): Promise<boolean>;
  /** The client ids that the server considers connected. */
  clientIds(): Promise<readonly string[]>;
}

/** `monitoringUrl` is called for each request. */
export function createStanMonitor(monitoringUrl: () => string): BrokerMonitor {
  const get = (path: string) => fetchJson(`${monitoringUrl()}${path}`);

  const channel = async (subject: string) => {
    const found = (await get(`/streaming/channelsz?channel=${encodeURIComponent(subject)}&subs=1`)) as
      (Omit<ChannelInfo, 'subscriptions'> & { subscriptions?: SubscriptionStats[] }) | undefined;
    return found && { ...found, subscriptions: found.subscriptions ?? [] };
  };
  const subscriptions = async (subject: string) => (await channel(subject))?.subscriptions ?? [];

  return {
    channel,
    subscriptions,
    storedCount: async (subject) => (await channel(subject))?.msgs ?? 0,
    sequences: async (subject) => listSequences(await channel(subject)),
    pendingCount: async (subject) =>
      (await subscriptions(subject)).reduce((sum, subscription) => sum + subscription.pending_count, 0),
    isOffline: async (subject) => {
      const all = await subscriptions(subject);
      return all.length > 0 && all.every((subscription) => subscription.is_durable && subscription.is_offline);
    },
    clientIds: async () => {
      const page = (await get('/streaming/clientsz?limit=10000')) as { clients?: { id: string }[] };
      return (page.clients ?? []).map(({ id }) => id);
    },
  };
}

/** The sequences of a channel that is numbered consecutively. */
export function listSequences(channel?: Pick<ChannelInfo, 'msgs' | 'first_seq'>): number[] {
  return Array.from({ length: channel?.msgs ?? 0 }, (_, index) => index + (channel?.first_seq ?? 1));
}

async function fetchJson(url: string): Promise<unknown> {
  const read = async () => {
    const response = await fetch(url);
    if (response.status === 404) return undefined;
    if (!response.ok) throw new Error(`${url} responded with ${response.status}`);
    return response.json();
  };
  return withDeadline(read(), { what: `a response from ${url}` });
}
