import { setTimeout as pause } from 'node:timers/promises';
import type { Driver } from '../../core/driver/driver.js';
import { uniqueClientId } from '../../core/options/connection.js';
import { systemClock } from '../../core/util/clock.js';
import { isStandby } from '../../stan-monitoring/standby.js';
import type { Serverz } from '../../stan-monitoring/index.js';
import type { StanEndpoint } from './endpoints.js';
import { MigrationError } from './migration.error.js';
import { getNativeClient } from './native-client.js';
import { createProbeClientId } from './tool-names.js';

/** A follower learns of a new session with a short delay. */
const replicationTimeoutMs = 3_000;

/** How long the servers of a partitioned system may take to reply. */
const partitionReplyMs = 500;

const allAddresses =
  'pass the monitoring URLs of all servers, separated by commas: --monitoring http://a:8222,http://b:8222';

/**
 * Checks that the monitoring URLs describe the system behind `--servers`. Moving positions read from another system
 * would lose events.
 * @throws MigrationError that says what to change
 */
export async function assertSameSystem(stan: StanEndpoint): Promise<void> {
  const { clusterId } = stan;
  const { cluster_id: monitored } = await readActiveServer(stan);
  if (monitored !== clusterId)
    throw createServerError(
      `the monitoring endpoint belongs to the cluster "${monitored}", not to "${clusterId}"; check --cluster and --monitoring`,
    );
  const clientId = createProbeClientId();
  const session = await stan.open(clientId);
  try {
    await assertClientIsMonitored(stan, clientId);
    await assertAllPartitionsMonitored(stan, session);
  } finally {
    await session.close();
  }
}

/**
 * Checks that monitoring reaches the cluster leader, since followers do not know the positions.
 * @throws MigrationError if the leader's URL was not given
 */
export async function assertLeader(stan: Pick<StanEndpoint, 'monitoring'>): Promise<void> {
  if (isLeader(await readActiveServer(stan))) return;
  throw createServerError(
    `the monitoring endpoint belongs to a server that does not lead its cluster; ${allAddresses}`,
  );
}

/** Whether a server's counters are current. A server outside a cluster has no role. */
export const isLeader = ({ role }: Serverz): boolean => role === undefined || role === 'Leader';

/** @throws MigrationError for a standby, whose lists are empty */
export async function readActiveServer({ monitoring }: Pick<StanEndpoint, 'monitoring'>): Promise<Serverz> {
  const server = await monitoring.serverz();
  if (!isStandby(server)) return server;
  throw createServerError(`the monitoring endpoint belongs to a standby, which knows no channels; ${allAddresses}`);
}

/** Another system may have the same cluster id, and a server that is cut off from its cluster still responds. */
async function assertClientIsMonitored({ monitoring }: StanEndpoint, clientId: string): Promise<void> {
  const deadline = systemClock.nowMs() + replicationTimeoutMs;
  while ((await monitoring.clientz(clientId)) === undefined) {
    if (systemClock.nowMs() > deadline)
      throw createServerError(
        'the monitoring endpoint does not know a client that has just connected to --servers: it belongs to another ' +
          `system, or to a server that is cut off or on standby; ${allAddresses}`,
      );
    await pause(50);
  }
}

/**
 * With `partitioning`, each server has only some channels. All of them reply with their id to the request that
 * partitions send each other. Source: nats-streaming-server 0.25.6 server/partitions.go (processChannelsListRequests).
 */
async function assertAllPartitionsMonitored({ monitoring, clusterId }: StanEndpoint, session: Driver): Promise<void> {
  // Partitioning requires a channel list, so a server without one has all channels.
  if (Object.keys((await monitoring.storez()).limits.channels ?? {}).length === 0) return;
  const { nc } = getNativeClient(session);
  const inbox = `_INBOX.${uniqueClientId('partitions')()}`;
  const found = new Set<string>();
  const id = nc.subscribe(inbox, (reply) => found.add(parseServerId(reply)));
  nc.publish(`_STAN.part.${clusterId}`, controlMessage('nestjs-stan-migrate'), inbox);
  await pause(partitionReplyMs);
  nc.unsubscribe(id);
  const named = new Set(await monitoring.serverIds());
  const missing = [...found].filter((serverId) => !named.has(serverId));
  if (missing.length > 0)
    throw createServerError(
      `STAN runs with partitioning, and ${missing.length} of its servers are not monitored, so their channels would ` +
        `not be migrated; ${allAddresses}`,
    );
}

/** A `CtrlMsg` of the type Partitioning without channels. Source: nats-streaming-server 0.25.6 spb/protocol.proto. */
function controlMessage(serverId: string): Buffer {
  return Buffer.concat([Buffer.from([0x08, 4, serverIdField, serverId.length]), Buffer.from(serverId)]);
}

const serverIdField = 0x12;

function parseServerId(message: string): string {
  const from = message.indexOf(String.fromCharCode(serverIdField)) + 2;
  return message.slice(from, from + message.charCodeAt(from - 1));
}

const createServerError = (message: string): MigrationError => new MigrationError('server-unfit', message);
