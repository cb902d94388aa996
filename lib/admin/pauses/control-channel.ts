import { AdminError } from '../../core/errors/admin.js';
import { newerPausesVersion, parsePauses, pausesVersion } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import type { StartAt } from '../../core/options/subscription.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { readLast } from '../shared/channel-reader.js';
import { isToolReader } from '../shared/internal-subscriptions.js';
import type { Session } from '../shared/session.js';

/** Every running instance subscribes to its control channel. */
export function isFollowed({ subscriptions }: ChannelInfo): boolean {
  return subscriptions.some((one) => !one.isOffline && !isToolReader(one));
}

/**
 * The start of a control channel's recent messages. Concurrent changes are close together, so an action need not read older
 * ones. The sequences of a shared stream do not count the channel's messages.
 */
export function findRecentStart({ events, lastSequence, isShared }: ChannelInfo): StartAt {
  return events <= recentMessages || isShared === true ? 'first' : { sequence: lastSequence - recentMessages + 1 };
}

const recentMessages = 200;

export function toMissingControlError(service: string, control: string): AdminError {
  const problem = `"${service}" has no control channel "${control}"; give its ServerStan the option control: '${control}'`;
  return new AdminError('STAN_NOT_FOUND', problem, {
    commandMessage: `${problem}, or name the channel with --control`,
  });
}

/**
 * Reads the pauses from the last message of a control channel; `undefined` if it has another format. Empty channels are
 * not read, because that would wait for a timeout.
 */
export async function readPauses(
  session: Session,
  { subject, events }: ChannelInfo,
): Promise<readonly StanPause[] | undefined> {
  if (events === 0) return [];
  const { driver } = await session.connect();
  const last = await readLast(driver, subject);
  if (last === undefined) return [];
  const newer = newerPausesVersion(last.data);
  if (newer !== undefined)
    throw new AdminError(
      'STAN_REJECTED',
      `the pauses on "${subject}" are of a newer release (version ${newer}, this one reads ` +
        `${pausesVersion}): use the command of that release`,
    );
  return parsePauses(last.data);
}
