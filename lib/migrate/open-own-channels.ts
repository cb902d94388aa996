import { getControlSubject } from '../core/options/service.js';
import { replaySubject } from '../core/delivery/dead-letter.js';
import { openCaughtUpStreams } from './open-streams.js';
import type { MovedPosition } from './positions/service.js';
import { readChannels } from './endpoints/channel-state.js';
import { MigrationError } from './endpoints/migration.error.js';
import type { Endpoints } from './endpoints/endpoints.js';

export interface OpenedChannel {
  readonly channel: string;
  /** What a service writes to it. */
  readonly takes: 'dead letters' | 'pauses';
  /** Why it is still closed. */
  readonly refusal: MigrationError | undefined;
}

/**
 * Opens the channels to which a service that has moved writes itself. Until one is open, an event that the service gives up
 * on stays unacked, and its handler runs again; and a service that cannot write to its control channel may not start. Dead
 * letters are known by where the service listens for replayed events, pauses by its name.
 */
export async function openOwnChannels(endpoints: Endpoints, moved: readonly MovedPosition[]): Promise<OpenedChannel[]> {
  const listened = new Set(moved.map(({ channel }) => channel));
  const controls = new Set(moved.map(({ queueGroup, durableName }) => getControlSubject(queueGroup ?? durableName)));
  const opened: OpenedChannel[] = [];
  for (const { channel, stream } of await readChannels(endpoints)) {
    const isControl = controls.has(channel.name);
    if (stream?.stage !== 'copying' || (!isControl && !listened.has(replaySubject(channel.name)))) continue;
    const refusal = await openCaughtUpStreams(endpoints, channel.name).then(
      () => undefined,
      (error: unknown) => {
        if (error instanceof MigrationError) return error;
        throw error;
      },
    );
    opened.push({ channel: channel.name, takes: isControl ? 'pauses' : 'dead letters', refusal });
  }
  return opened;
}
