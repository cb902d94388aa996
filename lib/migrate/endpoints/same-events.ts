import { setTimeout as pause } from 'node:timers/promises';
import { inParallel } from '../../core/in-parallel.js';
import { uniqueClientId } from '../../core/options/connection.js';
import type { Driver } from '../../core/driver/driver.js';
import type { ChannelState } from './channel-state.js';
import { findCopiedStream } from './copied-stream.js';
import type { CopiedStream } from './copied-stream.js';
import { readFirst, readTimestamp } from './first-event.js';
import { MigrationError } from './migration.error.js';
import type { JetStreamEndpoint, Endpoints } from './endpoints.js';

/** How long the copier may need to see that STAN was restarted without its events. */
const restartDetectionMs = 5_000;

const lookupConcurrency = 8;
/** A whole system is another one, or none of its channels. */
const sampleSize = 3;

/** Some channels by which {@link assertSameEvents} can tell whether STAN is the one that was copied. */
export const sampleChannels = (states: readonly ChannelState[]): string[] =>
  states
    .filter(({ channel, stream }) => stream !== undefined && channel.msgs > 0)
    .slice(0, sampleSize)
    .map(({ channel }) => channel.name);

/**
 * Refuses a STAN whose events are not those of the copy. Another system may have the same cluster id and the same channels,
 * as a staging system has: its positions mean nothing here.
 * @throws MigrationError if one of the channels has other events
 */
export async function assertSameEvents(endpoints: Endpoints, channels: readonly string[]): Promise<void> {
  if (channels.length === 0) return;
  const session = await endpoints.stan.open(uniqueClientId('nestjs-stan-migrate-look')());
  try {
    await inParallel(channels, lookupConcurrency, (channel) => waitUntilSame(endpoints, session, channel));
  } finally {
    await session.close();
  }
}

/** The same for commands that only read. */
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
 * Refuses to go on with a copy from a STAN that has other events than the one before, and has had them all the time: one
 * that was restarted without its events has only later ones.
 * @throws MigrationError if it is another system
 */
export async function assertSameSource({ stan, jetstream }: Endpoints, states: readonly ChannelState[]): Promise<void> {
  const known = new Set(sampleChannels(states));
  if (known.size === 0) return;
  const session = await stan.open(uniqueClientId('nestjs-stan-migrate-look')());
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

/** Whether an event of STAN is the one that was copied under its number; true if that cannot be told. */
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
    `"${channel}" has other events on STAN than those that were copied: --servers leads to another system than the ` +
      'copy came from, or STAN was restarted without its events and "migrate copy" has yet to see that',
    { next: 'migrate status' },
  );
