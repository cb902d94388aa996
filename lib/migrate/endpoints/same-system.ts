import { setTimeout as pause } from 'node:timers/promises';
import { systemClock } from '../../core/clock.js';
import type { Driver } from '../../core/driver/driver.js';
import { uniqueClientId } from '../../core/options/connection.js';
import { MigrationError } from './migration.error.js';
import { getNativeClient } from './native-client.js';
import type { StanEndpoint } from './endpoints.js';

/** A follower hears of a new session a moment later. */
const replicationTimeoutMs = 3_000;

/** How long the other servers of a partitioned system may take to answer. */
const partitionReplyMs = 500;

const allAddresses =
  'name the monitoring addresses of all servers, joined by commas: --monitoring http://a:8222,http://b:8222';

/**
 * Refuses monitoring addresses that do not tell the state of the system that `--servers` leads to. Positions that are read
 * there and moved here would lose events.
 * @throws MigrationError that says what to change
 */
export async function assertSameSystem(stan: StanEndpoint): Promise<void> {
  const { monitoring, clusterId } = stan;
  const { cluster_id: monitored } = await monitoring.serverz();
  if (monitored !== clusterId)
    throw createServerError(
      `the monitoring endpoint belongs to the cluster "${monitored}", not to "${clusterId}"; check --cluster and --monitoring`,
    );
  const clientId = uniqueClientId('nestjs-stan-migrate-look')();
  const session = await stan.open(clientId);
  try {
    await assertClientIsMonitored(stan, clientId);
    await assertAllPartitionsMonitored(stan, session);
  } finally {
    await session.close();
  }
}

/**
 * Refuses to read positions from a follower: only the server in charge knows them.
 * @throws MigrationError if no address of that one was given
 */
export async function assertLeader({ monitoring }: Pick<StanEndpoint, 'monitoring'>): Promise<void> {
  const { role } = await monitoring.serverz();
  if (role === undefined || role === 'Leader') return;
  throw createServerError(
    `the monitoring endpoint is that of a server that does not lead its cluster; ${allAddresses}`,
  );
}

/** Another system may have the same cluster id, and a server that is cut off from its cluster still answers. */
async function assertClientIsMonitored({ monitoring }: StanEndpoint, clientId: string): Promise<void> {
  const deadline = systemClock.nowMs() + replicationTimeoutMs;
  while ((await monitoring.clientz(clientId)) === undefined) {
    if (systemClock.nowMs() > deadline)
      throw createServerError(
        'the monitoring endpoint does not know a client that has just connected to --servers: it is that of another ' +
          `system, or of a server that is cut off or on standby; ${allAddresses}`,
      );
    await pause(50);
  }
}

/**
 * Servers with `partitioning` have a part of the channels each. They answer one another by name, and every client that asks as
 * they do. Source: nats-streaming-server 0.25.6 server/partitions.go (processChannelsListRequests).
 */
async function assertAllPartitionsMonitored({ monitoring, clusterId }: StanEndpoint, session: Driver): Promise<void> {
  // They need a list of their channels; a server without one has them all.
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
      `STAN runs with partitioning, and ${missing.length} of its servers are not monitored, whose channels would ` +
        `stay behind; ${allAddresses}`,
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
