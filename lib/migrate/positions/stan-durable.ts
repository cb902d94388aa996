import { createHash } from 'node:crypto';
import type { Channelz, StanMonitoring, Subscriptionz } from '../../stan-monitoring/index.js';
import { getIdentity, groupRows } from '../../stan-monitoring/monitored-channels.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { isOwnClient } from '../endpoints/tool-names.js';
import type { DurableIdentity } from './service.js';

/** A durable as monitoring reports it, with all members of a queue group merged. */
export interface StanDurable extends DurableIdentity {
  readonly lastSent: number;
  readonly pendingCount: number;
  /** The subscribed client ids, excluding those of the migration itself. */
  readonly members: readonly string[];
  readonly ackWaitMs: number;
  readonly maxInFlight: number;
  /** Set if only its consumer on JetStream is left. */
  readonly isLost?: true;
}

/** The durables of a channel that belong to services. */
export function listDurables(channel: Channelz): StanDurable[] {
  return [...groupRows(channel.subscriptions ?? []).values()].flatMap((rows) => toDurable(channel.name, rows) ?? []);
}

/**
 * Reads the current state of a durable.
 * @throws MigrationError if the server has deleted it
 */
export async function lookUpDurable(monitoring: StanMonitoring, identity: DurableIdentity): Promise<StanDurable> {
  const channel = await monitoring.channelz(identity.channel, { subscriptions: true });
  const durables = channel === undefined ? [] : listDurables(channel);
  const found = durables.find((durable) => isSame(durable, identity));
  if (found !== undefined) return found;
  throw new MigrationError(
    'does-not-agree',
    `${describeDurable(identity)} has just disappeared from NATS Streaming: it was unsubscribed, or its channel was deleted`,
  );
}

/** @throws MigrationError if the durable has subscribers */
export function assertStopped(durable: StanDurable): void {
  const { members } = durable;
  if (members.length === 0) return;
  throw new MigrationError(
    'service-runs',
    `${describeDurable(durable)} is in use by ${members.join(', ')}: stop the service first`,
    { next: 'migrate status' },
  );
}

/**
 * The client id used to read a durable. It is stable, so that a rerun takes over the session of a killed run, and two
 * runs exclude each other.
 */
export function getToolClientId({ queueGroup, clientId }: DurableIdentity): string {
  if (clientId !== undefined) return clientId;
  const name = (queueGroup ?? '').replace(/[^\w-]/g, '_');
  // The hash separates groups whose names differ only in characters that a client id cannot contain.
  const mark =
    name === queueGroup
      ? ''
      : `-${createHash('sha256')
          .update(queueGroup ?? '')
          .digest('hex')
          .slice(0, 8)}`;
  return `nestjs-stan-migrate-${name}${mark}`;
}

export function describeDurable({ channel, durableName, queueGroup, clientId }: DurableIdentity): string {
  const owner = queueGroup === undefined ? `client "${clientId ?? ''}"` : `group "${queueGroup}"`;
  return `durable "${durableName}" of ${owner} on "${channel}"`;
}

function isSame(one: DurableIdentity, other: DurableIdentity): boolean {
  return (
    one.durableName === other.durableName && one.queueGroup === other.queueGroup && one.clientId === other.clientId
  );
}

function toDurable(channel: string, rows: readonly Subscriptionz[]): StanDurable | undefined {
  const [row] = rows;
  if (row?.is_durable !== true) return undefined;
  const { durableName = '', queueGroup, clientId } = getIdentity(rows);
  if (clientId !== undefined && isOwnClient(clientId)) return undefined;
  const members = rows.filter(({ is_offline: isOffline }) => !isOffline).map(({ client_id: id }) => id);
  return {
    channel,
    durableName,
    queueGroup,
    clientId,
    lastSent: Math.max(...rows.map(({ last_sent: lastSent }) => lastSent)),
    pendingCount: rows.reduce((sum, { pending_count: count }) => sum + count, 0),
    members: members.filter((id) => !isOwnClient(id)),
    ackWaitMs: row.ack_wait * 1_000,
    maxInFlight: Math.max(...rows.map(({ max_inflight: count }) => count)),
  };
}
