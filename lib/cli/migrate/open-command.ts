import { formatCount } from '../../core/util/format.js';
import { finishMove } from '../../migrate/finish-move.js';
import { openStreams } from '../../migrate/open-streams.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine } from '../shared/cli-io.js';
import { printJson } from '../shared/output.js';
import { exitCodes } from '../shared/program.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { withInterruptibleEndpoints } from './endpoint-flags.js';
import { afterFinish } from './format.js';
import type { NextSteps } from './next-steps.js';

export interface FinishFlags extends EndpointFlags {
  readonly leave?: readonly string[];
}

export interface OpenFlags extends FinishFlags {
  readonly channel?: string;
}

/** `migrate open`: lets publishers write to JetStream. */
export async function runOpen(flags: OpenFlags, io: CliIo, steps: NextSteps): Promise<number> {
  const { notForwarding, ...opened } = await withInterruptibleEndpoints(flags, io, (endpoints) =>
    openStreams(endpoints, flags.channel, flags.leave),
  );
  const { channels, isForwarding, isFinished } = opened;
  if (flags.json === true) printJson(io, { ...opened, problem: notForwarding?.message });
  else if (isFinished) printLine(io.stdout, `the move is finished\n${afterFinish(steps)}`);
  else {
    printLine(io.stdout, `${formatCount(channels, 'channel')} open: publishers may write to JetStream`);
    printLine(
      io.stdout,
      notForwarding === undefined
        ? 'new STAN events are forwarded; restart the publishers with driver: jetstream(), in any order\n' +
            `next: ${flags.channel === undefined ? steps.after('migrate finish', 'once all publishers are restarted') : steps.after('migrate status')}`
        : `${notForwarding.message}\nnext: ${steps.after(notForwarding.next ?? 'migrate status')}`,
    );
  }
  return isForwarding || isFinished ? exitCodes.fine : exitCodes.found;
}

/** `migrate finish`: ends the migration. */
export async function runFinish(flags: FinishFlags, io: CliIo, steps: NextSteps): Promise<void> {
  const finished = await withInterruptibleEndpoints(flags, io, (endpoints) => finishMove(endpoints, flags.leave));
  if (flags.json === true) {
    printJson(io, finished);
    return;
  }
  const { channels, events } = finished;
  printLine(
    io.stdout,
    `${formatCount(channels, 'channel')} with ${formatCount(events, 'event')} on JetStream; nothing comes from STAN`,
  );
  printLine(
    io.stdout,
    "the streams do not have their channels' limits of count and size; a limit deletes old events, read or not. " +
      'To set one: nats stream edit STREAM --max-msgs 1000000 --max-bytes 1GB',
  );
  printLine(io.stdout, afterFinish(steps));
}
