import { formatCount, formatNumber } from '../../core/util/format.js';
import { readChannels } from '../../migrate/endpoints/channel-state.js';
import { formatServiceName } from '../../migrate/positions/service.js';
import { verifyCopy } from '../../migrate/verify-copy.js';
import type { VerifiedChannel } from '../../migrate/verify-copy.js';
import { verifyServices } from '../../migrate/verify-services.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine } from '../shared/cli-io.js';
import { printJson } from '../shared/output.js';
import { exitCodes } from '../shared/program.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { withInterruptibleEndpoints } from './endpoint-flags.js';
import type { NextSteps } from './next-steps.js';
import { isMoveOver } from './suggest-next-step.js';

export interface VerifyFlags extends EndpointFlags {
  readonly deep?: boolean;
}

/** `migrate verify`: exits with 0 if source and target are equal. */
export async function runVerify(flags: VerifyFlags, io: CliIo, steps: NextSteps): Promise<number> {
  const channels: VerifiedChannel[] = [];
  const { services, isFinished } = await withInterruptibleEndpoints(flags, io, async (endpoints) => {
    await verifyCopy(endpoints, (channel) => {
      channels.push(channel);
      if (flags.json !== true) printLine(io.stdout, describe(channel));
    });
    const states = await readChannels(endpoints);
    return {
      services: flags.deep === true ? await verifyServices(endpoints) : [],
      isFinished: isMoveOver(states),
    };
  });
  if (flags.json === true) printJson(io, { channels, ...(flags.deep === true && { services }) });
  else
    for (const { channel, service, clientId, state, unacked } of services)
      printLine(
        io.stdout,
        `${channel} ${formatServiceName({ name: service, clientId })}: ${stateLabels[state]}, ${formatCount(unacked, 'unacked event')}`,
      );
  const isEqual =
    channels.every(({ missingCount, differentCount }) => missingCount + differentCount === 0) &&
    services.every(({ state }) => state !== 'different');
  if (isEqual && flags.json !== true)
    printLine(io.stdout, isFinished ? 'next: turn STAN off' : `next: ${steps.after('migrate status')}`);
  if (channels.some(({ missingCount }) => missingCount > 0) && flags.json !== true)
    printLine(io.stdout, `next: ${steps.after('migrate copy', 'leave it running, and verify again')}`);
  return isEqual ? exitCodes.fine : exitCodes.found;
}

const stateLabels = {
  equal: 'where it was on STAN',
  'went-on': 'has advanced since it was moved',
  different: 'NOT where it was on STAN',
  'on-stan': 'still on STAN',
} as const;

function describe({ channel, equal, ...found }: VerifiedChannel): string {
  return [
    `${channel}: ${formatCount(equal, 'event')} equal`,
    ...(found.missingCount === 0 ? [] : [`not on JetStream: ${list(found.missing, found.missingCount)}`]),
    ...(found.droppedCount === 0
      ? []
      : [`${formatNumber(found.droppedCount)} dropped by the stream's limits after the copy`]),
    ...(found.differentCount === 0 ? [] : [`different: ${list(found.different, found.differentCount)}`]),
  ].join('; ');
}

function list(first: readonly number[], total: number): string {
  return `${first.join(', ')}${total > first.length ? `, … (${formatNumber(total)} in all)` : ''}`;
}
