import { listed } from '../core/errors/describe.js';
import { setTimeout as pause } from 'node:timers/promises';
import { formatShellOption } from '../core/errors/shell-command.js';
import type { Clientz } from '../stan-monitoring/index.js';
import { readAfterCatchUp } from './endpoints/catch-up.js';
import type { ChannelState } from './endpoints/channel-state.js';
import { readChannels } from './endpoints/channel-state.js';
import type { CopiedStream } from './endpoints/copied-stream.js';
import { getDuplicateWindow, metadataNames, updateCopiedStream } from './endpoints/copied-stream.js';
import type { JetStreamEndpoint, Endpoints } from './endpoints/endpoints.js';
import { createLagError } from './endpoints/lag-error.js';
import { findLiveClients } from './endpoints/live-clients.js';
import { MigrationError } from './endpoints/migration.error.js';
import { assertSameEvents, findMismatch, selectUnconfirmed } from './endpoints/same-events.js';
import { assertLeader } from './endpoints/same-system.js';
import { isOwnClient } from './endpoints/tool-names.js';
import { assertPreflight } from './preflight/preflight.js';

/** How long STAN must receive no events. */
const quietMs = 2_000;

export interface FinishedMove {
  readonly channels: number;
  readonly events: number;
}

/**
 * Ends the migration: marks each stream as finished, which stops the copier. It sets no limits, since those of STAN are
 * mostly defaults that nobody chose.
 * @param leaving - client ids that may stay connected to STAN because they do not publish
 * @throws MigrationError while clients are connected to STAN, or it still receives events
 */
export async function finishMove(endpoints: Endpoints, leaving: readonly string[] = []): Promise<FinishedMove> {
  await assertLeader(endpoints.stan);
  const before = await readChannels(endpoints);
  assertAllOpen(before);
  await assertSameEvents(endpoints, selectUnconfirmed(before));
  await assertNoClients(endpoints, leaving);
  await pause(quietMs);
  await readAfterCatchUp(endpoints);
  // Read again: events that arrived during the wait count as traffic.
  const states = await readChannels(endpoints);
  const mismatch = findMismatch(states);
  if (mismatch !== undefined) throw mismatch;
  await assertNoTraffic(endpoints, before, states);
  await assertPreflight(endpoints.jetstream, 'finish', { channels: states });
  for (const { stream } of states) if (stream?.stage === 'open') await finishStream(endpoints.jetstream, stream);
  return { channels: states.length, events: states.reduce((sum, { stream }) => sum + (stream?.messages ?? 0), 0) };
}

function assertAllOpen(states: readonly ChannelState[]): void {
  if (states.length === 0) throw new MigrationError('not-copied', 'STAN has no channels', { next: 'migrate plan' });
  const closed = states.find(({ stream }) => stream?.stage !== 'open' && stream?.stage !== 'finished');
  if (closed === undefined) return;
  const message = `publishers cannot write to the stream of "${closed.channel.name}" yet`;
  throw new MigrationError('too-early', message, { next: 'migrate open' });
}

async function assertNoClients({ stan }: Endpoints, leaving: readonly string[]): Promise<void> {
  const clients: Clientz[] = [];
  for await (const client of stan.monitoring.clients())
    if (!isOwnClient(client.id) && !leaving.includes(client.id)) clients.push(client);
  const liveClientIds = await findLiveClients(stan, clients);
  if (liveClientIds.length === 0) return;
  const message = `these clients are still connected to STAN, and may publish there: ${listed(liveClientIds)}`;
  throw new MigrationError(
    'still-used',
    `${message}; restart them with driver: jetstream(), or stop them; a client that only reads may stay: ${formatShellOption('leave', liveClientIds[0] ?? '')}`,
  );
}

async function assertNoTraffic(
  { stan }: Endpoints,
  before: readonly ChannelState[],
  states: readonly ChannelState[],
): Promise<void> {
  const lastBefore = new Map(before.map(({ channel }) => [channel.name, channel.last_seq]));
  const busy = states.find(({ channel }) => channel.last_seq !== lastBefore.get(channel.name));
  if (busy !== undefined)
    throw new MigrationError('still-used', `STAN still receives events for "${busy.channel.name}"`);
  const behind = states.find((state) => state.behind > 0);
  if (behind === undefined) return;
  throw await createLagError(stan, `${behind.behind} events of "${behind.channel.name}" have yet to be forwarded`);
}

async function finishStream(jetstream: JetStreamEndpoint, stream: CopiedStream): Promise<void> {
  const hasOurWindow = stream.config['duplicate_window'] === getDuplicateWindow(stream.config, true);
  await updateCopiedStream(jetstream, stream, {
    ...(hasOurWindow && { duplicate_window: getDuplicateWindow(stream.config, false) }),
    metadata: { [metadataNames.stage]: 'finished' },
  });
}
