import { formatShellOption } from '../../core/errors/shell-command.js';
import { getMoveCommand } from '../../migrate/positions/service.js';
import type { Service } from '../../migrate/positions/service.js';
import type { ChannelState } from '../../migrate/endpoints/channel-state.js';
import { isCopierRunning } from '../../migrate/endpoints/live-clients.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import type { NextCommand } from '../../migrate/endpoints/migration.error.js';
import type { NextSteps } from './next-steps.js';
import { afterFinish, getLocation } from './format.js';

export const isCaughtUp = ({ stream, behind, isDiverged }: ChannelState): boolean =>
  stream !== undefined && behind === 0 && !isDiverged;

export const isOpen = ({ stream }: ChannelState): boolean => stream?.stage === 'open' || stream?.stage === 'finished';

/** `migrate open` was killed halfway; running it again completes it. */
const isHalfOpen = ({ stream }: ChannelState): boolean => stream?.stage === 'closing';

/** Whether the copier cannot continue with a channel until an operator fixes its stream. */
export const isStuck = (state: ChannelState): boolean =>
  state.isTaken || isHalfOpen(state) || (state.stream === undefined && state.owner !== undefined);

/** Whether every event is on JetStream, including any that were published to STAN after `migrate finish`. */
export const isMoveOver = (channels: readonly ChannelState[]): boolean =>
  channels.length > 0 && channels.every((state) => state.stream?.stage === 'finished' && isCaughtUp(state));

/** Returns the `next:` line for the current stage of the migration. */
export async function suggestNextStep(
  { stan }: Endpoints,
  channels: readonly ChannelState[],
  services: readonly Service[],
  steps: NextSteps,
): Promise<string> {
  const next = (command: string | NextCommand, remark?: string): string => `next: ${steps.after(command, remark)}`;
  if (isMoveOver(channels)) return afterFinish(steps);
  const taken = channels.find(({ isTaken }) => isTaken);
  if (taken !== undefined)
    return next(
      `migrate open ${formatShellOption('channel', taken.channel.name)}`,
      'a migrated service or publisher created its stream',
    );
  if (channels.some(isHalfOpen)) return next('migrate open', 'the last run was interrupted');
  if (channels.some(isStuck)) return next('migrate plan', 'it says why a channel cannot be copied');
  if (!(await isCopierRunning(stan))) return next('migrate copy', 'leave it running');
  if (!channels.every(isCaughtUp)) return next('migrate status --wait');
  if (channels.length > 0 && channels.every(isOpen)) return next('migrate finish', 'once all publishers are restarted');
  const left = services.find((service) => getLocation(service) !== 'moved');
  if (left === undefined) return next('migrate open');
  return next(getMoveCommand(left), 'while it is stopped');
}
