import { setTimeout as pause } from 'node:timers/promises';
import type { Driver } from '../../core/driver/driver.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { ChannelState } from './channel-state.js';
import { findCopiedStream } from './copied-stream.js';
import type { CopiedStream } from './copied-stream.js';
import type { JetStreamEndpoint, Endpoints } from './endpoints.js';
import { readFirst, readTimestamp } from './first-event.js';
import { MigrationError } from './migration.error.js';
import { createProbeClientId } from './tool-names.js';

/** How long the copier may take to detect that STAN was restarted without its events. */
const restartDetectionMs = 5_000;

const lookupConcurrency = 8;
/** A different system differs in all channels, so a few are enough. */
const sampleSize = 3;

/** Picks the channels that {@link assertSameEvents} compares. */
export const sampleChannels = (states: readonly ChannelState[]): string[] =>
  states
    .filter(({ channel, stream }) => stream !== undefined && channel.msgs > 0)
    .slice(0, sampleSize)
    .map(({ channel }) => channel.name);

/**
 * Checks that STAN has the events that were copied. Another system, such as staging, may have the same cluster id and
 * channels, but its positions do not apply here.
 * @throws MigrationError if a channel has different events
 */
export async function assertSameEvents(endpoints: Endpoints, channels: readonly string[]): Promise<void> {
  if (channels.length === 0) return;
  const session = await endpoints.stan.open(createProbeClientId());
  try {
    await inParallel(channels, lookupConcurrency, (channel) => waitUntilSame(endpoints, session, channel));
  } finally {
    await session.close();
  }
}

/** The same check as warnings, for read-only commands. */
export async function getEventMismatchWarnings(
  endpoints: Endpoints,
  states: readonly ChannelState[],
): Promise<string[]> {
  try {
    await assertSameEvents(endpoints, sampleChannels(states));
  } catch (error) {
    if (error instanceof MigrationError) return [error.message];
    throw error;
  }
  return [];
}

async function waitUntilSame({ stan, jetstream }: Endpoints, session: Driver, name: string): Promise<void> {
  const deadline = Date.now() + restartDetectionMs;
  for (;;) {
    const [channel, stream] = [await stan.monitoring.channelz(name), await findCopiedStream(jetstream, name)];
    if (channel === undefined || stream === undefined) return;
    const { numbering, lastSequence, copiedTo = numbering.toStan(lastSequence) } = stream;
    const last = Math.min(copiedTo, channel.last_seq);
    if (last < channel.first_seq || (await isSame(jetstream, session, stream, last))) return;
    if (Date.now() > deadline) throw createMismatchError(name);
    await pause(250);
  }
}

/**
 * Checks that a resumed copy reads from the same system. Different events that predate the last copied one reveal
 * another system; a server that restarted without its events has only newer ones.
 * @throws MigrationError if it is another system
 */
export async function assertSameSource({ stan, jetstream }: Endpoints, states: readonly ChannelState[]): Promise<void> {
  const known = new Set(sampleChannels(states));
  if (known.size === 0) return;
  const session = await stan.open(createProbeClientId());
  try {
    for (const { channel, stream } of states) {
      if (stream === undefined || !known.has(channel.name)) continue;
      const first = await readFirst(session, channel.name, 'first');
      const copiedAtNs = await readTimestamp(jetstream, stream, stream.lastSequence);
      const isOlder = first !== undefined && copiedAtNs !== undefined && first.timestampNs < copiedAtNs;
      if (isOlder && !(await isSame(jetstream, session, stream, first.sequence)))
        throw createMismatchError(channel.name);
    }
  } finally {
    await session.close();
  }
}

/** Whether a STAN event is the one that was copied under its sequence; true if that cannot be determined. */
async function isSame(
  jetstream: JetStreamEndpoint,
  session: Driver,
  stream: CopiedStream,
  sequence: number,
): Promise<boolean> {
  const copiedAtNs = await readTimestamp(jetstream, stream, stream.numbering.toStream(sequence));
  if (copiedAtNs === undefined) return true;
  const event = await readFirst(session, stream.channel, { sequence });
  return event?.sequence !== sequence || event.timestampNs === copiedAtNs;
}

const createMismatchError = (channel: string): MigrationError =>
  new MigrationError(
    'foreign-stream',
    `"${channel}" has different events on STAN than in its copy: either --servers points to another system than the ` +
      'one that was copied, or STAN was restarted without its events and "migrate copy" has not detected that yet',
    { next: 'migrate status' },
  );
