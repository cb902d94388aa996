import { getSchedulesSubject, getServiceOfControl } from '../core/options/service.js';
import { replaySubject } from '../core/dead-letters/dead-letter.js';
import { openCaughtUpStreams } from './open-streams.js';
import type { MovedPosition } from './positions/service.js';
import { readChannels } from './endpoints/channel-state.js';
import { MigrationError } from './endpoints/migration.error.js';
import type { Endpoints } from './endpoints/endpoints.js';

export interface OpenedChannel {
  readonly channel: string;
  /** What a service writes to the channel. */
  readonly takes: 'dead letters' | 'pauses' | 'stored schedules';
  /** Why the channel could not be opened. */
  readonly failure: MigrationError | undefined;
}

/**
 * Opens the dead-letter, control and schedule-list channels of a migrated service. While they are closed, a failed event stays unacked
 * and is retried, and the service may fail to start. The dead-letter channel is found through the service's replay
 * subscription, the others through their names.
 */
export async function openOwnChannels(
  endpoints: Endpoints,
  moved: readonly MovedPosition[],
  controls: Iterable<string>,
): Promise<OpenedChannel[]> {
  const listened = new Set(moved.map(({ channel }) => channel));
  const named = new Map<string, OpenedChannel['takes']>();
  for (const control of controls) {
    const service = getServiceOfControl(control);
    named.set(control, 'pauses');
    if (service !== undefined) named.set(getSchedulesSubject(service), 'stored schedules');
  }
  const opened: OpenedChannel[] = [];
  for (const { channel, stream } of await readChannels(endpoints)) {
    const takes = named.get(channel.name) ?? (listened.has(replaySubject(channel.name)) ? 'dead letters' : undefined);
    if (stream?.stage !== 'copying' || takes === undefined) continue;
    const failure = await openCaughtUpStreams(endpoints, channel.name).then(
      () => undefined,
      (error: unknown) => {
        if (error instanceof MigrationError) return error;
        throw error;
      },
    );
    opened.push({ channel: channel.name, takes, failure });
  }
  return opened;
}
