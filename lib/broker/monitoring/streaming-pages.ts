import { readFileSync, readdirSync } from 'node:fs';

import { nsPerMs } from '../../core/util/clock.js';
import type { ResolvedChannelLimits } from '../options/channel-limits.js';
import type { Channel } from '../streaming/state/channel.js';
import type { Client } from '../streaming/state/client.js';
import type { Subscription } from '../streaming/state/subscription.js';
import { paginate, parsePaging, subscriptionCount, uptime, wantsSubscriptions } from './view.js';
import type { MonitoringView } from './view.js';

/** The list of channels: names alone, or with all details if subscriptions are asked for. */
export function channelsz(view: MonitoringView, query: URLSearchParams): object {
  const paging = parsePaging(query);
  const channels = view.streaming.channels.all().sort((a, b) => (a.name < b.name ? -1 : 1));
  const page = paginate(channels, paging);
  const content = wantsSubscriptions(query)
    ? { channels: page.map((channel) => describe(channel, true)) }
    : { names: page.map((channel) => channel.name) };
  return {
    ...view.head,
    ...paging,
    count: page.length,
    total: channels.length,
    ...(page.length > 0 && content),
  };
}

/** One channel; undefined if there is none of that name. */
export function channelz(view: MonitoringView, query: URLSearchParams): object | undefined {
  const channel = view.streaming.channels.get(query.get('channel') ?? '');
  return channel === undefined ? undefined : describe(channel, wantsSubscriptions(query));
}

function describe(channel: Channel, withSubscriptions: boolean): object {
  const { messages, subscriptions } = channel;
  const listed = withSubscriptions ? [...subscriptions.online(), ...subscriptions.offline()] : [];
  return {
    name: channel.name,
    msgs: messages.count,
    bytes: channel.bytes,
    first_seq: messages.firstSequence,
    last_seq: messages.lastSequence,
    subs_count: subscriptionCount(channel),
    ...(listed.length > 0 && { subscriptions: listed.map(subscriptionz) }),
  };
}

/** The list of clients. */
export function clientsz(view: MonitoringView, query: URLSearchParams): object {
  const paging = parsePaging(query);
  const clients = view.streaming.clients.all().sort((a, b) => (a.id < b.id ? -1 : 1));
  const page = paginate(clients, paging);
  return {
    ...view.head,
    ...paging,
    count: page.length,
    total: clients.length,
    clients: page.map((client) => describeClient(client, wantsSubscriptions(query))),
  };
}

/** One client; undefined if there is none of that id. */
export function clientz(view: MonitoringView, query: URLSearchParams): object | undefined {
  const client = view.streaming.clients.get(query.get('client') ?? '');
  return client === undefined ? undefined : describeClient(client, wantsSubscriptions(query));
}

function describeClient(client: Client, withSubscriptions: boolean): object {
  const { record, subscriptions } = client;
  return {
    id: client.id,
    hb_inbox: record.heartbeatInbox,
    subs_count: subscriptions.length,
    ...(withSubscriptions && subscriptions.length > 0 && { subscriptions: byChannel(client) }),
  };
}

/** A map first: a channel may be called `constructor` or `__proto__`. */
function byChannel(client: Client): Record<string, object[]> {
  const channels = new Map<string, object[]>();
  for (const subscription of client.subscriptions)
    channels.getOrInsert(subscription.channel, []).push(subscriptionz(subscription));
  return Object.fromEntries(channels);
}

/** The server whose protocol and rules the broker follows. */
const followedVersion = '0.25.6';

/** The server as a whole. `go` names the runtime, which here is Node. */
export function serverz(view: MonitoringView): object {
  const { streaming } = view;
  const { traffic, clock, startedMs } = streaming;
  const channels = streaming.channels.all();
  return {
    cluster_id: streaming.settings.clusterId,
    server_id: streaming.serverId,
    version: followedVersion,
    go: `node${process.version.slice(1)}`,
    state: 'STANDALONE',
    now: view.now,
    start_time: new Date(startedMs).toISOString(),
    uptime: uptime(clock.nowMs() - startedMs),
    clients: streaming.clients.count,
    subscriptions: channels.reduce((sum, channel) => sum + subscriptionCount(channel), 0),
    channels: channels.length,
    ...view.totals,
    in_msgs: traffic.inMessages,
    in_bytes: traffic.inBytes,
    out_msgs: traffic.outMessages,
    out_bytes: traffic.outBytes,
    ...fileDescriptors(),
  };
}

/** What is stored, and within which limits. Durations are in nanoseconds, as on the real server. */
export function storez(view: MonitoringView): object {
  const { limits } = view.streaming.settings;
  const channels = Object.fromEntries(limits.configured.map((entry) => [entry.pattern, describeStore(entry.limits)]));
  return {
    ...view.head,
    type: view.streaming.storeType,
    limits: {
      max_channels: limits.maxChannels,
      ...describeStore(limits.global),
      ...(Object.keys(channels).length > 0 && { channels }),
    },
    ...view.totals,
  };
}

function describeStore(limits: ResolvedChannelLimits): object {
  return {
    max_msgs: limits.maxMessages,
    max_bytes: limits.maxBytes,
    max_age: limits.maxAgeMs * nsPerMs,
    max_subscriptions: limits.maxSubscriptions,
    max_inactivity: limits.maxInactivityMs * nsPerMs,
  };
}

/** One subscription, with the field names of the real server. */
export function subscriptionz(subscription: Subscription): object {
  const { durableName, queueGroup, isOffline } = subscription;
  return {
    client_id: subscription.ownerId,
    inbox: subscription.inbox,
    ack_inbox: subscription.ackInbox,
    ...(durableName !== '' && { durable_name: durableName }),
    ...(queueGroup !== '' && { queue_name: queueGroup }),
    is_durable: subscription.isDurable,
    is_offline: isOffline,
    max_inflight: subscription.maxInFlight,
    ack_wait: subscription.ackWaitSecs,
    last_sent: subscription.lastSent,
    pending_count: subscription.pendingCount,
    is_stalled: subscription.isStalled,
  };
}

/** Open files of this process and their limit, on Linux; elsewhere an empty object, as the real server has it. */
export function fileDescriptors(): { readonly open_fds?: number; readonly max_fds?: number } {
  try {
    const open = readdirSync('/proc/self/fd').length;
    const max = /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return { open_fds: open, ...(max !== undefined && { max_fds: Number(max) }) };
  } catch {
    return {}; // no such file system here
  }
}
