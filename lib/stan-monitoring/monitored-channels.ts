import { MonitoringError } from '../core/errors/stores-and-tools.js';
import { probeAckWaitSecs } from '../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionDetails } from '../core/reports/channel-info.js';
import type { StanMonitoring } from './stan-monitoring.js';
import { isStandby, standbyMessage } from './standby.js';
import type { OnStandby } from './standby.js';
import type { Channelz, Subscriptionz } from './streaming-types.js';

/** Reads the channels of a STAN server from its monitoring port. */
export class MonitoredChannels implements ChannelSource {
  constructor(
    private readonly monitoring: StanMonitoring,
    private readonly onStandby: OnStandby = 'ignore',
  ) {}

  async channel(subject: string): Promise<ChannelInfo | undefined> {
    const channel = await this.monitoring.channelz(subject, { subscriptions: true });
    if (channel !== undefined) return toChannelInfo(channel);
    await this.checkStandby();
    return undefined;
  }

  async *channels(): AsyncGenerator<ChannelInfo, void, undefined> {
    // Checked first: a standby that takes over after the listing would make an empty list look reliable.
    await this.checkStandby();
    for await (const channel of this.monitoring.channels()) yield toChannelInfo(channel);
  }

  private async checkStandby(): Promise<void> {
    if (this.onStandby === 'ignore') return;
    const server = await this.monitoring.serverz().catch((error: unknown) => {
      // A proxy may expose only the channels, and STAN responds with 500 if it cannot read its limits in /proc.
      if (error instanceof MonitoringError && error.status !== undefined) return undefined;
      throw error;
    });
    if (server !== undefined && isStandby(server)) this.onStandby(standbyMessage);
  }
}

function toChannelInfo(channel: Channelz): ChannelInfo {
  const { name, msgs, bytes, first_seq: firstSequence, last_seq: lastSequence, subscriptions = [] } = channel;
  const groups = [...groupRows(subscriptions.filter((row) => !isProbe(row))).values()];
  return {
    subject: name,
    events: msgs,
    bytes,
    firstSequence,
    lastSequence,
    subscriptions: groups.map((rows) => computeLag(channel, rows)),
  };
}

/** A probe lasts milliseconds, or as long as its session if the request to close it is lost. */
export function isProbe(row: Subscriptionz): boolean {
  return !row.is_durable && row.ack_wait === probeAckWaitSecs;
}

/** Groups the rows of a channel by subscription; a queue group has one row per member. */
export function groupRows(rows: readonly Subscriptionz[]): Map<string, Subscriptionz[]> {
  return Map.groupBy(rows, (row) =>
    JSON.stringify(isSet(row.queue_name) ? [row.queue_name] : [row.client_id, row.durable_name ?? row.ack_inbox]),
  );
}

/**
 * A queue group's position is the highest `last_sent` of its members. Events that the channel's limits have dropped can
 * no longer be delivered.
 */
function computeLag(channel: Channelz, rows: readonly Subscriptionz[]): SubscriptionDetails {
  const lastSent = Math.max(...rows.map((row) => row.last_sent));
  const dropped = Math.max(0, channel.first_seq - 1);
  const behind = Math.max(0, channel.last_seq - Math.max(lastSent, dropped));
  const unacked = rows.reduce((sum, row) => sum + row.pending_count, 0);
  const online = rows.filter((row) => !row.is_offline);
  return {
    subject: channel.name,
    ...getIdentity(rows),
    members: online.length,
    isOffline: online.length === 0,
    behind,
    unacked,
    total: behind + unacked,
    lost: Math.max(0, dropped - lastSent),
    lastSent,
    isDurable: rows.some((row) => row.is_durable),
    isStalled: online.length > 0 && online.every((row) => row.is_stalled),
    readers: rows.map((row) => ({
      clientId: row.client_id,
      inbox: row.inbox,
      isOffline: row.is_offline,
      maxInFlight: row.max_inflight,
      ackWaitMs: row.ack_wait * 1_000,
      lastSent: row.last_sent,
      unacked: row.pending_count,
    })),
  };
}

/** The queue group and durable name of a subscription's rows, or its client id if it has no group. */
export function getIdentity([row]: readonly Subscriptionz[]): Pick<
  SubscriptionDetails,
  'queueGroup' | 'durableName' | 'clientId'
> {
  if (row === undefined) return {};
  const { queue_name: queueName, durable_name: durableName, client_id: clientId, is_durable: isDurable } = row;
  if (!isSet(queueName)) return { clientId, ...(isSet(durableName) && { durableName }) };
  // The durable name cannot contain ":", but the group name can.
  const colon = isDurable ? queueName.indexOf(':') : -1;
  if (colon === -1) return { queueGroup: queueName };
  return { queueGroup: queueName.slice(colon + 1), durableName: queueName.slice(0, colon) };
}

/** Servers omit an unset name; an empty one is treated as unset too. */
function isSet(name: string | undefined): name is string {
  return name !== undefined && name !== '';
}
