import { listed } from '../core/errors/describe.js';
import { setTimeout as pause } from 'node:timers/promises';
import { formatShellOption } from '../core/errors/shell-command.js';
import { getAckFloor } from '../drivers/jetstream/ack-floor.js';
import { JetStreamApiError } from '../drivers/jetstream/jetstream-api.js';
import { getChannelLimits } from '../stan-monitoring/channel-limits.js';
import type { ChannelLimits, Clientz } from '../stan-monitoring/index.js';
import { readAfterCatchUp } from './endpoints/catch-up.js';
import type { ChannelState } from './endpoints/channel-state.js';
import { readChannels } from './endpoints/channel-state.js';
import type { CopiedStream, StreamConfig } from './endpoints/copied-stream.js';
import { getDuplicateWindow, hasCopyLimits, metadataNames, updateCopiedStream } from './endpoints/copied-stream.js';
import type { JetStreamEndpoint, Endpoints } from './endpoints/endpoints.js';
import { createLagError } from './endpoints/lag-error.js';
import { findLiveClients } from './endpoints/live-clients.js';
import { MigrationError } from './endpoints/migration.error.js';
import { assertSameEvents, findMismatch, selectUnconfirmed } from './endpoints/same-events.js';
import { assertLeader } from './endpoints/same-system.js';
import { estimateMaxBytes } from './endpoints/stream-size.js';
import { isOwnClient } from './endpoints/tool-names.js';
import { assertPreflight } from './preflight/preflight.js';

/** How long STAN must receive no events. */
const quietMs = 2_000;

export interface FinishedMove {
  readonly channels: number;
  readonly events: number;
  /** Channels whose limits were not applied, because they would drop events that a service has not read yet. */
  readonly withoutLimits: readonly string[];
  /**
   * False if no stream got `max_bytes`, because JetStream reserves that much per stream and lacks the storage. STAN's
   * default is 1 GB per channel.
   */
  readonly hasMaxBytes: boolean;
}

/**
 * Ends the migration: applies each channel's limits to its stream, which also stops the copier.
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
  const store = await endpoints.stan.monitoring.storez();
  const getLimits = ({ channel }: ChannelState): ChannelLimits => getChannelLimits(store, channel.name);
  const events = states.reduce((sum, { stream }) => sum + (stream?.messages ?? 0), 0);
  const finished = { channels: states.length, events };
  try {
    return {
      ...finished,
      withoutLimits: await finishStreams(endpoints.jetstream, states, getLimits),
      hasMaxBytes: true,
    };
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || !outOfStorage.includes(error.errorCode)) throw error;
    // Also reset the streams that already got their limit: their reservations would starve other streams.
    const limitsWithoutBytes = (state: ChannelState): ChannelLimits => ({ ...getLimits(state), max_bytes: 0 });
    const withoutLimits = await finishStreams(endpoints.jetstream, states, limitsWithoutBytes);
    return { ...finished, withoutLimits, hasMaxBytes: false };
  }
}

/** Insufficient storage: on the server, in the account, or for a single stream. */
const outOfStorage = [10_047, 10_002, 10_122];

/** Returns the channels whose limits could not be applied yet. */
async function finishStreams(
  jetstream: JetStreamEndpoint,
  states: readonly ChannelState[],
  getLimits: (state: ChannelState) => ChannelLimits,
): Promise<string[]> {
  const withoutLimits: string[] = [];
  for (const state of states) {
    if (state.stream === undefined) continue;
    const isDone = await finishStream(jetstream, state.stream, getLimits(state));
    if (!isDone) withoutLimits.push(state.channel.name);
  }
  return withoutLimits;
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

/** Returns false if the channel's limits could not be applied yet. */
async function finishStream(
  jetstream: JetStreamEndpoint,
  stream: CopiedStream,
  wanted: ChannelLimits,
): Promise<boolean> {
  const limits = getLimits(stream, wanted);
  const isFinished = stream.stage === 'finished';
  const isFromCopy = hasCopyLimits(stream);
  // An earlier run or an operator has set them.
  if (isFinished && !isFromCopy && (isLimited(stream.config) || !isLimited(limits))) return true;
  const isDue = await isReadBeyond(jetstream, stream, limits);
  const hasOurWindow = stream.config['duplicate_window'] === getDuplicateWindow(stream.config, true);
  if (isDue || !isFinished) {
    await updateCopiedStream(jetstream, stream, {
      ...(isDue && { ...limits, ...(isFromCopy && { discard: 'old' }) }),
      ...(hasOurWindow && { duplicate_window: getDuplicateWindow(stream.config, false) }),
      metadata: {
        [metadataNames.stage]: 'finished',
        ...(isDue && isFromCopy && { [metadataNames.limits]: 'channel' }),
      },
    });
  }
  return isDue;
}

const isLimited = ({ max_msgs: events, max_bytes: bytes }: Partial<StreamConfig>): boolean =>
  Number(events) > 0 || Number(bytes) > 0;

function getLimits(
  stream: CopiedStream,
  wanted: ChannelLimits,
): { readonly max_msgs: number; readonly max_bytes: number } {
  const withoutLimit = hasCopyLimits(stream) ? Number(stream.config['max_bytes']) : -1;
  return {
    max_msgs: wanted.max_msgs === 0 ? -1 : wanted.max_msgs,
    max_bytes: wanted.max_bytes === 0 ? withoutLimit : estimateMaxBytes(stream.messages, wanted),
  };
}

/** Events differ in size, so assume that unread events are this many times the average. */
const sizeMargin = 2;

/** Whether every consumer has read beyond what the limits would drop. */
async function isReadBeyond(
  jetstream: JetStreamEndpoint,
  { name, messages, bytes, lastSequence }: CopiedStream,
  { max_msgs: maxEvents, max_bytes: maxBytes }: ReturnType<typeof getLimits>,
): Promise<boolean> {
  const fits = (events: number, size: number): boolean =>
    (maxEvents < 0 || events <= maxEvents) && (maxBytes < 0 || size <= maxBytes);
  if (fits(messages, bytes)) return true;
  let readTo = lastSequence;
  for await (const { items, missing } of jetstream.api.listConsumers(name)) {
    // The position of a consumer is unknown while its server is down.
    if (missing.length > 0) return false;
    for (const consumer of items) readTo = Math.min(readTo, getAckFloor(consumer) ?? 0);
  }
  const left = lastSequence - readTo;
  return fits(left, left * (bytes / messages) * sizeMargin);
}
