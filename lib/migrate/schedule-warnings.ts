import { parseSchedules } from '../core/cron/stored-schedules.js';
import { formatShellOption } from '../core/errors/shell-command.js';
import { getSchedulesSubject } from '../core/options/service.js';
import type { ChannelState } from './endpoints/channel-state.js';
import type { StanEndpoint } from './endpoints/endpoints.js';
import { createProbeClientId } from './endpoints/tool-names.js';
import type { DurableIdentity } from './positions/service.js';

/**
 * One warning for each `@StanCron` job of these durables whose stream is closed to publishers. Opening it rules out
 * `migrate back`, so that is left to the operator.
 */
export async function getScheduleWarnings(
  stan: StanEndpoint,
  channels: readonly ChannelState[],
  durables: readonly DurableIdentity[],
): Promise<string[]> {
  const warnings: string[] = [];
  for (const { channel: list } of channels) {
    const own = durables.filter(
      ({ queueGroup }) => queueGroup !== undefined && getSchedulesSubject(queueGroup) === list.name,
    );
    if (own.length === 0 || list.msgs === 0) continue;
    const session = await stan.open(createProbeClientId());
    // A list that cannot be read must not fail a migration, and `migrate service` also warns in general.
    const schedules = await session
      .readLast(list.name, readTimeoutMs)
      .then((last) => (last === undefined ? [] : parseSchedules(last.data)))
      .catch(() => []);
    await session.close();
    for (const { channel, queueGroup } of own) {
      const stage = channels.find((state) => state.channel.name === channel)?.stream?.stage ?? 'copying';
      if (stage !== 'copying' || !schedules.some(({ subject, isOff }) => subject === channel && !isOff)) continue;
      warnings.push(
        `once ${String(queueGroup)} has moved, its schedule of ${channel} stops until "migrate open ` +
          `${formatShellOption('channel', channel)}", after which the service cannot go back to STAN`,
      );
    }
  }
  return warnings;
}

const readTimeoutMs = 5_000;
